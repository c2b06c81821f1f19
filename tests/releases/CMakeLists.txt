add_executable(replay-log replay.cc)
target_link_libraries(replay-log PRIVATE test_state capnpc)
coord_compile_quickly(replay-log)

coord_tests_run(replay-log)
coord_python_test(Releases.LogsKeepTheirMeaning pinned_test.py Logs)
coord_python_test(Releases.DirectoriesAndBackupsKeepTheirFormat pinned_test.py Data)
coord_python_test(Releases.JsonKeepsItsFields pinned_test.py Json)
