add_executable(replay-log replay.cc)
target_link_libraries(replay-log PRIVATE test_state capnpc)
coord_compile_quickly(replay-log)

coord_tests_run(replay-log)
add_dependencies(first_tier replay-log)
coord_python_test(Releases.LogsKeepTheirMeaning pinned_test.py Logs FIRST_TIER)
coord_python_test(Releases.DirectoriesAndBackupsKeepTheirFormat pinned_test.py Data FIRST_TIER)
coord_python_test(Releases.KilledClustersStart killed_test.py FIRST_TIER)
coord_python_test(Releases.KilledClustersStartAndRebuild killed_test.py)
coord_python_test(Releases.ArchivesReplayAlike pinned_test.py Archives)
# Not in the first tier: `top` covers only the last seconds, and some waits end after one second.
coord_python_test(Releases.JsonKeepsItsFields pinned_test.py Json)
