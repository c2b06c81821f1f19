# Tests of raft/core.
add_library(raft_core_test_cluster STATIC
  cluster.cc cluster_snapshots.cc member_disk.cc safety.cc scenario.cc)
target_link_libraries(raft_core_test_cluster PUBLIC raft_core GTest::gtest)

coord_test(raft_core_test
  SOURCES claims_test.cc configuration_test.cc election_test.cc flow_model_test.cc
          membership_test.cc old_copies_test.cc quorum_and_log_model_test.cc read_index_test.cc
          removal_test.cc replication_test.cc scenario_test.cc script_test.cc snapshot_test.cc
          transfer_test.cc validation_test.cc
  DEPS raft_core_test_cluster
  LABELS unit property
  SLOW Configuration.DamagedBytes_ QuorumModel.TwoQuorums_ Scenario.HealedCluster_
  TIMEOUT 600)
target_compile_definitions(raft_core_test PRIVATE COORD_SCRIPTS="${CMAKE_CURRENT_SOURCE_DIR}/scripts")

add_subdirectory(exhaustive)
