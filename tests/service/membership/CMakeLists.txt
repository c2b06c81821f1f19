coord_test(
  service_membership_test
  SOURCES first_start_test.cc incarnations_test.cc local_membership_test.cc peer_health_test.cc
          roster_test.cc
  DEPS service_membership test_state
  LABELS unit threads)
