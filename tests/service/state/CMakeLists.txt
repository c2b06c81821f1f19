# What tests of the state machine are written with.
coord_library(test_state
  SOURCES auth_commands.cc commands.cc machine.cc map_tables.cc model.cc random_commands.cc
  DEPS service_state)
coord_optimize_little(test_state)

coord_test(state_test
  SOURCES access_control_test.cc accounts_test.cc etcd_fields_test.cc golden_log_test.cc
          history_test.cc keys_test.cc large_state_test.cc lease_test.cc lock_terms_test.cc lock_test.cc
          members_test.cc records_test.cc reload_test.cc removal_test.cc session_test.cc txn_test.cc
          identities_test.cc cut_off_test.cc unknown_command_test.cc expiry_test.cc
          access_property_test.cc state_property_test.cc tree_test.cc
          assignment_property_test.cc group_test.cc job_test.cc break_test.cc
  DEPS test_state LABELS unit property
  SLOW InLaterEntries_WhenOverTheLimit)
target_compile_definitions(state_test PRIVATE
  COORD_GOLDEN_LOG="${CMAKE_CURRENT_SOURCE_DIR}/golden.log")
