# Real processes on loopback. The library is shared with tests/bench.
add_library(integration_support STATIC process.cc cluster.cc tcp.cc)
target_link_libraries(integration_support PUBLIC Threads::Threads)
add_library(integration_load STATIC stall_monitor.cc peer_network.cc write_load.cc)
target_link_libraries(integration_load PUBLIC integration_support coord)
target_compile_definitions(integration_support PRIVATE
                           COORD_BINARY_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")

add_executable(cas_counter cas_counter.cc)
target_link_libraries(cas_counter PRIVATE coord)

add_library(slow_disk MODULE slow_disk.cc)
set_target_properties(slow_disk PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY
                                                     "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")

foreach(test availability backup busy_poll disks exactly_once full_disk lock limits hostile identity membership partition slow_disk
             large_requests start upgrade)
  coord_test(integration_${test}_test SOURCES ${test}_test.cc DEPS integration_support integration_load coord
             LABELS integration TIMEOUT 300)
  add_dependencies(integration_${test}_test coordd coordctl cas_counter slow_disk)
endforeach()
add_dependencies(integration_limits_test coord-bench)
target_compile_definitions(integration_upgrade_test PRIVATE
                           COORD_MIGRATION_DATA="${CMAKE_SOURCE_DIR}/tests/service/migration")

coord_python_test(Tls.WorksWithRealMembers tls_test.py)
coord_python_test(Grpc.WithstandsBadClients grpc_test.py)
set(config ${PROJECT_SOURCE_DIR}/jepsen/setup.cfg)
add_test(NAME Grpc.PythonFile_HasNoFindings
         COMMAND sh -c "mypy --config-file=${config} --cache-dir=/dev/null grpc_test.py && \
                        flake8 --config=${config} grpc_test.py"
         WORKING_DIRECTORY ${CMAKE_CURRENT_SOURCE_DIR})
set_tests_properties(Grpc.PythonFile_HasNoFindings PROPERTIES
                     LABELS lint ENVIRONMENT MYPYPATH=${PROJECT_SOURCE_DIR}/tests/http)
