# The simulators: their libraries, the coord-sim tool, and tests over a range of seeds.
coord_library(sim_core
  SOURCES checker.cc clients.cc confirmations.cc coverage.cc damage.cc linearizability.cc liveness.cc
          log.cc member.cc member_interfaces.cc nemesis.cc network.cc plan.cc run.cc snapshots.cc
          state.cc swarm.cc world.cc
  DEPS raft_node raft_transport fault_file_system)

coord_library(sim_cluster
  SOURCES cluster/access.cc cluster/checker.cc cluster/client.cc cluster/disk.cc cluster/etcd_client.cc
          cluster/etcd_keys.cc cluster/etcd_locks.cc cluster/etcd_watches.cc cluster/holders.cc
          cluster/large_requests.cc cluster/member.cc cluster/nemesis.cc cluster/network.cc
          cluster/operator.cc cluster/registers.cc cluster/run.cc cluster/simulation.cc
          cluster/swarm.cc cluster/transactions.cc cluster/truth.cc cluster/watchers.cc
  DEPS sim_core service_server coord memory_database test_grpc_client)

add_executable(coord-sim coord_sim.cc)
coord_fast_malloc(coord-sim)
target_link_libraries(coord-sim PRIVATE sim_cluster sim_core)

coord_test(sim_test
  SOURCES linearizability_test.cc sim_test.cc
  DEPS sim_core
  LABELS sim
  TIMEOUT 600)
target_compile_definitions(sim_test
  PRIVATE COORD_SIM_SEEDS_FILE="${CMAKE_CURRENT_SOURCE_DIR}/seeds.txt")

# Sanitized runs look for other bugs and are several times slower, so they run too few seeds for coverage.
if(COORD_SANITIZE)
  set(seeds 200)
  set(cluster_seeds 6)
else()
  set(seeds 2000)
  set(cluster_seeds 200)
endif()
add_test(NAME coord-sim.${seeds}_seeds_violate_nothing
         COMMAND coord-sim --seeds ${seeds} --seconds 30 --jobs 2)
add_test(NAME coord-sim.${cluster_seeds}_cluster_seeds_violate_nothing
         COMMAND coord-sim --cluster --seeds ${cluster_seeds} --jobs 2)
set_tests_properties(coord-sim.${seeds}_seeds_violate_nothing
                     coord-sim.${cluster_seeds}_cluster_seeds_violate_nothing
                     PROPERTIES LABELS sim TIMEOUT 1800 PROCESSORS 2)
add_dependencies(tests_sim coord-sim)
