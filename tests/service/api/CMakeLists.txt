# A cluster's API in one thread and in virtual time.
coord_test_library(test_api SOURCES cluster.cc secured.cc DEPS service_api test_state GTest::gtest)

coord_test(
  service_api_test
  SOURCES cold_keys_test.cc heavy_requests_test.cc
          scheduling_test.cc compactor_test.cc digest_checker_test.cc etcd_origin_test.cc
          level_gate_test.cc full_disk_test.cc kv_test.cc lease_time_test.cc lock_test.cc
          target_configuration_test.cc membership_test.cc relay_test.cc reload_test.cc
          snapshot_test.cc
          quota_test.cc validate_test.cc watch_test.cc
          activity_test.cc direct_calls_test.cc group_test.cc health_test.cc hold_history_test.cc
          drain_test.cc login_test.cc revocation_test.cc rights_test.cc tree_test.cc
  DEPS test_api
  LABELS unit
  SLOW PastHolds.LossThatIsForgotten_ CompactorTest.LargeBacklog_
       ExpensiveWrites_AreAppliedOneATurn.*/1)
