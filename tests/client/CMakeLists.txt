# Tests of the client library, against the real services behind scripted faults.
coord_test_library(client_test_support SOURCES cluster.cc faults.cc simulated_client.cc
                   DEPS coord test_api)

coord_test(client_test SOURCES calls_test.cc discovery_test.cc fleet_test.cc membership_test.cc
                              one_cluster_test.cc write_test.cc lock_test.cc login_test.cc services_test.cc
                              break_test.cc job_test.cc renewal_test.cc stay_test.cc watch_test.cc
           DEPS client_test_support coord LABELS unit)

coord_test(client_threads_test SOURCES implied_guard_test.cc threads_test.cc
           DEPS client_test_support coord LABELS threads TIMING WhenItOutlivesTheClient)

# The Go client's tests lie next to its code, where Go expects them.
coord_tests_run(coordd coordctl)
function(go_test name label commands)
  add_test(NAME GoClient.${name} COMMAND sh -c "command -v go || { echo skipped: needs Go; exit 77; }; ${commands}"
           WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}/client/go)
  set_tests_properties(GoClient.${name} PROPERTIES LABELS "${label}" TIMEOUT 300 SKIP_RETURN_CODE 77
                       ENVIRONMENT "COORD_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY};GOPROXY=off;GOFLAGS=;GOWORK=")
endfunction()
set(run "go test -count=1 -timeout=4m -vet=off")
go_test(PassesItsTests integration "COORD_TEST_TIER=first ${run} -parallel=16 .")
go_test(PassesLongTestsWithoutARace "integration;slow" "COORD_TEST_TIER=slow ${run} -parallel=8 -race .")
go_test(KeepsItsDeadlines "integration;timing" "COORD_TEST_TIER=timing ${run} -parallel=8 -race -run=TestTiming_ .")
set_tests_properties(GoClient.PassesItsTests GoClient.PassesLongTestsWithoutARace PROPERTIES COST 30)
set_tests_properties(GoClient.KeepsItsDeadlines PROPERTIES RUN_SERIAL TRUE)
go_test(HasNoFindings lint "go vet clock_other.go")  # .ci/lint vets the files that Linux compiles
go_test(CompilesForMacOsAndWindows "lint;slow"
        "GOOS=darwin GOARCH=arm64 go build . ./coordtest && GOOS=windows go build . ./coordtest")

add_subdirectory(coordctl)
# Asio 1.22 does not detect that clang has coroutines.
target_compile_definitions(client_threads_test PRIVATE ASIO_HAS_CO_AWAIT)

if(NOT COORD_SANITIZE)
  add_executable(sanitized_program sanitized_program.cc)
  target_compile_options(sanitized_program PRIVATE -fsanitize=address)
  set_target_properties(sanitized_program PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
  target_link_options(sanitized_program PRIVATE -fsanitize=address)
  target_link_libraries(sanitized_program PRIVATE coord)
  add_dependencies(first_tier sanitized_program)
  add_test(NAME SanitizedProgram COMMAND sanitized_program)
  set_tests_properties(SanitizedProgram PROPERTIES LABELS unit TIMEOUT 60)
endif()
