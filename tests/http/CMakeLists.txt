coord_python_test(HttpApi.MatchesItsOpenApiDocument api_test.py)
coord_python_test(HttpApi.EnforcesAccessRules access_test.py)
coord_python_test(HttpApi.RefusesWhatExceedsItsLimits limits_test.py)
coord_python_test(HttpExamples.LoseNoEvent examples_test.py)
coord_python_test(HttpExamples.StopBeforeAnybodyElseLeads holders_test.py)

# All tests on harness.py, in any folder. Tests need no annotations; the harness has them.
set(config ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg)
set(scripts "tests/bench/listings tests/bench/members tests/bench/python-locks tests/bench/scale tests/integration/rolling_upgrade \
             tests/integration/rolling_restart tests/service/migration/make_directories")
set(untyped_scripts "tests/releases/pin tests/releases/upgrade")
add_test(NAME PythonTests.HaveNoFindings
         COMMAND sh -c "MYPYPATH=jepsen mypy --config-file=${config} --cache-dir=/dev/null --scripts-are-modules ${scripts} \
                             tests/support/*.py tests/etcd/reference.py tests/etcd/transcript.py && \
                        flake8 --config=${config} tests ${scripts} ${untyped_scripts}"
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(PythonTests.HaveNoFindings PROPERTIES LABELS lint)
