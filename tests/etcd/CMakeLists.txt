coord_python_test(EtcdWatch.RespondsAsEtcdDoes watch_test.py)

add_test(NAME Kubernetes.PythonFiles_HaveNoFindings
         COMMAND sh -c "mypy --config-file=$0 --cache-dir=/dev/null kubernetes && flake8 --config=$0 kubernetes"
                 ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg
         WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(Kubernetes.PythonFiles_HaveNoFindings PROPERTIES
                     LABELS lint ENVIRONMENT MYPYPATH=${PROJECT_SOURCE_DIR}/tests/http)
coord_python_test(EtcdKv.AnswersLikeEtcd kv_test.py)
coord_python_test(EtcdGateway.AnswersAsEtcdDoes gateway_test.py)
add_test(NAME Patroni.Script_HasNoFindings
         COMMAND sh -c "mypy --config-file=$0 --cache-dir=/dev/null patroni && flake8 --config=$0 patroni"
                 ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg
         WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(Patroni.Script_HasNoFindings PROPERTIES
                     LABELS lint ENVIRONMENT MYPYPATH=${PROJECT_SOURCE_DIR}/tests/http)
coord_python_test(EtcdPythonClient.UsesEveryCall python_client_test.py)

set(config ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg)
add_test(NAME EtcdEndToEnd.PythonFiles_HaveNoFindings
         COMMAND sh -c "mypy --config-file=${config} --cache-dir=/dev/null --scripts-are-modules e2e e2e_shim.py \
                        && flake8 --config=${config} e2e e2e_shim.py"
         WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(EtcdEndToEnd.PythonFiles_HaveNoFindings PROPERTIES LABELS lint)
