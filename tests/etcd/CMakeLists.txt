coord_python_test(Etcdctl.PrintsWhatItDoesWithEtcd etcdctl_test.py)
coord_python_test(EtcdKv.AnswersAsEtcdDoes kv_test.py)
coord_python_test(EtcdWatch.AnswersAsEtcdDoes watch_test.py)
coord_python_test(EtcdGateway.AnswersAsEtcdDoes gateway_test.py)
coord_python_test(EtcdDatabase.IsRestored restore_test.py)
coord_python_test(EtcdPythonClient.UsesEveryCall python_client_test.py)
coord_python_test(EtcdMove.KeepsRandomHistoriesBothWays moving_test.py)
coord_python_test(EtcdSnapshot.IsGuardedAndRestoresIntoEtcd snapshot_test.py)
coord_python_test(EtcdInPlace.StartsWithEtcdsSettings in_place_test.py)
coord_python_test(EtcdSettings.ProtectOrAreRefused protection_test.py)
coord_python_test(EtcdProcedures.WorkInEtcdsPlace procedures_test.py)

# The scripts that are run by hand. PythonTests.HaveNoFindings covers the tests.
set(config ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg)
set(scripts "e2e e2e_shim.py kubernetes kubernetes_move patroni")
add_test(NAME EtcdScripts.HaveNoFindings
         COMMAND sh -c "mypy --config-file=${config} --cache-dir=/dev/null --scripts-are-modules ${scripts} && \
                        flake8 --config=${config} ${scripts}"
         WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(EtcdScripts.HaveNoFindings PROPERTIES LABELS lint)
