coord_test(schema_rpc_test
           SOURCES crowd_test.cc happy_eyeballs_test.cc rpc_test.cc sync_test.cc task_test.cc tls_context_test.cc
           DEPS schema schema_rpc LABELS unit)
coord_test(schema_rpc_threads_test
           SOURCES busy_poll_test.cc handshake_workers_test.cc io_threads_test.cc loop_test.cc mailbox_test.cc
                   resolver_test.cc stream_test.cc tls_test.cc
           DEPS schema_rpc LABELS unit threads
           TIMING Loop_Polls_WhenEnabled TimerDroppedShortly NameWhoseFirstAddressIsSilent)

add_library(bad_names MODULE bad_names.cc)
target_link_libraries(bad_names PRIVATE ${CMAKE_DL_LIBS})
set_target_properties(bad_names PROPERTIES PREFIX "" LIBRARY_OUTPUT_DIRECTORY
                                                      "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")
coord_test(schema_rpc_integration_test SOURCES names_test.cc rpc_speed_test.cc
           DEPS test_support schema schema_rpc LABELS integration slow TIMING ^RpcSpeed OPTIMIZED)
add_dependencies(schema_rpc_integration_test coordd coordctl bad_names)
