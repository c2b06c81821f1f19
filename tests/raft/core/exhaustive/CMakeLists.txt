# Exhaustive search of the states of small clusters of real cores.
add_library(raft_core_exhaustive STATIC checker.cc member.cc scenarios.cc search.cc)
target_link_libraries(raft_core_exhaustive PUBLIC raft_core_test_cluster)

add_executable(coord-exhaust coord_exhaust.cc)
target_link_libraries(coord-exhaust PRIVATE raft_core_exhaustive)

coord_test(exhaustive_test
  SOURCES exhaustive_test.cc
  DEPS raft_core_exhaustive
  LABELS sim slow
  TIMEOUT 600)
