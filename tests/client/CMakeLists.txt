# Tests of the client library, against the real services behind scripted faults.
coord_test_library(client_test_support SOURCES cluster.cc faults.cc simulated_client.cc
                   DEPS coord test_api)

coord_test(client_test SOURCES calls_test.cc discovery_test.cc membership_test.cc one_cluster_test.cc
                              write_test.cc lock_test.cc login_test.cc watch_test.cc
           DEPS client_test_support coord LABELS unit)

coord_test(client_threads_test SOURCES released_test.cc threads_test.cc
           DEPS client_test_support coord LABELS threads)

add_subdirectory(coordctl)
# g++ 12 wrongly reports a mismatched operator new for Asio's coroutine frames.
set_source_files_properties(threads_test.cc PROPERTIES COMPILE_OPTIONS -Wno-mismatched-new-delete)

if(NOT COORD_SANITIZE)
  add_executable(sanitized_program sanitized_program.cc)
  target_compile_options(sanitized_program PRIVATE -fsanitize=address)
  target_link_options(sanitized_program PRIVATE -fsanitize=address)
  target_link_libraries(sanitized_program PRIVATE coord)
  add_test(NAME SanitizedProgram COMMAND sanitized_program)
  set_tests_properties(SanitizedProgram PROPERTIES LABELS unit TIMEOUT 60)
endif()
