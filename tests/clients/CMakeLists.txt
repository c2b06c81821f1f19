add_executable(contract-driver contract/drivers/driver.cc)
target_link_libraries(contract-driver PRIVATE coord)
coord_optimize_little(contract-driver)
coord_tests_run(jepsen-client contract-driver)
coord_python_test(Contract.CoversEveryPairAndNoticesWrongHistories contract_test.py)
# Twice the usual TTL doubles every limit, for a machine that runs other tests too.
coord_python_test(Clients.TellAHolderBeforeTheNextOneStarts contract/run --ttl 20
                  direct/silence direct/pause direct/break)
coord_python_test(Clients.KeepTheContractInASampleOfSituations contract/run --ttl 20 --sample 3)
set_tests_properties(Clients.TellAHolderBeforeTheNextOneStarts Clients.KeepTheContractInASampleOfSituations
                     PROPERTIES PROCESSORS 2)
coord_python_test(Clients.LoseNothingInTenKillsOfTheLeader failover_test.py)
coord_python_test(PythonClient.ServesKeysWatchesAndLocks python_test.py)
coord_python_test(PythonClient.SharesLocksBetweenThreadsTasksAndGreenlets python_holds_test.py)
coord_python_test(PythonClient.LeadsViewsAndJoins python_services_test.py)
coord_python_test(PythonClient.OutlastsTenOutagesWithoutGrowth python_outages_test.py)
coord_python_test(PythonClient.ServesAnApplicationsTests python_testing_test.py)
coord_python_test(PythonClient.ConnectsSecurelyToOneCluster python_connect_test.py)
coord_python_test(PythonClient.InstallsFromAWheelAndFromGit python_install_test.py)
