coord_tests_run(jepsen-client)
coord_python_test(Clients.TellAHolderBeforeTheNextOneStarts contract_test.py Losses)
coord_python_test(Clients.LoseNothingInTenKillsOfTheLeader contract_test.py Failovers)
coord_python_test(PythonClient.ServesKeysWatchesAndLocks python_test.py)
coord_python_test(PythonClient.ConnectsSecurelyToOneCluster python_connect_test.py)
coord_python_test(PythonClient.InstallsFromAWheelAndFromGit python_install_test.py)

set(config ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg)
add_test(NAME PythonClient.HasNoFindings
         COMMAND sh -c "mypy --strict --cache-dir=/dev/null client/python/coord jepsen/python_client/main.py && \
                        flake8 --config=${config} client/python/coord"
         WORKING_DIRECTORY ${PROJECT_SOURCE_DIR})
set_tests_properties(PythonClient.HasNoFindings PROPERTIES LABELS lint)
