# All tests on harness.py, in any folder. Tests need no annotations; the harness has them.
set(config ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg)
add_test(NAME PythonTests.HaveNoFindings
         COMMAND sh -c "mypy --config-file=${config} --cache-dir=/dev/null tests/http/harness.py && \
                        flake8 --config=${config} tests"
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(PythonTests.HaveNoFindings PROPERTIES LABELS lint)
