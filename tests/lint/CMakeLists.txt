coord_test(lint_test SOURCES lint_test.cc rules.cc LABELS lint)
add_dependencies(lint_test raft_core service_state)
target_compile_definitions(lint_test PRIVATE
  COORD_SOURCE_DIR="${CMAKE_SOURCE_DIR}"
  COORD_RAFT_CORE_LIBRARY="${CMAKE_BINARY_DIR}/raft/core/libraft_core.a"
  COORD_SERVICE_STATE_LIBRARY="${CMAKE_BINARY_DIR}/service/state/libservice_state.a")

add_test(NAME Workflows.PassActionlint COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/workflows)
set_tests_properties(Workflows.PassActionlint PROPERTIES LABELS lint SKIP_RETURN_CODE 77)
