# The simulators: their libraries, the coord-sim tool, and tests over a range of seeds.
coord_library(sim_core
  SOURCES checker.cc clients.cc confirmations.cc coverage.cc damage.cc linearizability.cc liveness.cc
          log.cc member.cc member_interfaces.cc nemesis.cc network.cc plan.cc run.cc snapshots.cc
          state.cc swarm.cc world.cc
  DEPS raft_node raft_transport fault_file_system)

coord_library(sim_cluster
  SOURCES cluster/access.cc cluster/checker.cc cluster/client.cc cluster/disk.cc cluster/etcd_client.cc
          cluster/etcd_keys.cc cluster/etcd_locks.cc cluster/etcd_watches.cc cluster/holders.cc
          cluster/large_requests.cc cluster/leases.cc cluster/member.cc cluster/nemesis.cc cluster/network.cc
          cluster/operator.cc cluster/registers.cc cluster/run.cc cluster/simulation.cc
          cluster/swarm.cc cluster/transactions.cc cluster/truth.cc cluster/watchers.cc
          cluster/lost_disks.cc cluster/lock_terms.cc cluster/deployment.cc cluster/scenarios.cc
          cluster/zookeeper_client.cc cluster/groups.cc cluster/ailments.cc cluster/majority.cc
          cluster/jobs.cc cluster/renewal_checker.cc cluster/renewal_trials.cc cluster/renewer.cc
          cluster/foreign_renewers.cc cluster/rise.cc
  DEPS sim_core service_server coord memory_database test_grpc_client)
coord_optimize_little(sim_cluster)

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

# simulation_test(NAME LABELS FIRST-SEED ARGUMENTS). Each value of tests/run --seed has 10,000 seeds of its own.
function(simulation_test name labels first arguments)
  set(first "$((${first} + (\${COORD_TEST_SEED:-1} - 1) * 10000))")
  add_test(NAME coord-sim.${name} COMMAND sh -c "exec \"$0\" --first ${first} ${arguments}" $<TARGET_FILE:coord-sim>)
  set_tests_properties(coord-sim.${name} PROPERTIES LABELS "${labels}" TIMEOUT 1800 PROCESSORS 2 COST 20)
endfunction()

if(COORD_SANITIZE)
  # These runs look for other bugs and are several times slower.
  simulation_test(200_seeds_violate_nothing sim 1 "--seeds 200 --seconds 30")
  simulation_test(6_cluster_seeds_violate_nothing sim 1 "--cluster --seeds 6")
  simulation_test(13_scenarios_violate_nothing sim 1 "--scenario each --seeds 13")
  simulation_test(2_zookeeper_seeds_violate_nothing sim 1 "--scenario zookeeper --seeds 2")
  simulation_test(2_group_seeds_violate_nothing sim 1 "--scenario groups --seeds 2")
  simulation_test(8_renewal_trials_violate_nothing sim 1 "--scenario renewals --seeds 8")
  simulation_test(10_majorities_serve sim 1 "--scenario majority --seeds 10")
else()
  simulation_test(100_seeds_violate_nothing sim 2301 "--seeds 100 --seconds 30")
  simulation_test(8_cluster_seeds_violate_nothing sim 231 "--cluster --seeds 8")
  simulation_test(3_zookeeper_seeds_violate_nothing sim 16 "--scenario zookeeper --seeds 3")
  simulation_test(3_group_seeds_violate_nothing sim 16 "--scenario groups --seeds 3")
  simulation_test(24_renewal_trials_violate_nothing sim 201 "--scenario renewals --seeds 24")
  simulation_test(30_majorities_serve sim 1 "--scenario majority --seeds 30")
  simulation_test(blank_founders_listen_first sim 35 "--scenario founders-lost --seed 35")
  simulation_test(unlisted_leader_keeps_its_address sim 73 "--scenario random --seed 73")

  simulation_test(300_seeds_violate_nothing "sim;slow" 2001 "--seeds 300 --seconds 30")
  simulation_test(30_cluster_seeds_violate_nothing "sim;slow" 201 "--cluster --seeds 30")
  simulation_test(26_scenarios_violate_nothing "sim;slow" 1 "--scenario each --seeds 26")
  simulation_test(15_zookeeper_seeds_violate_nothing "sim;slow" 1 "--scenario zookeeper --seeds 15")
  simulation_test(15_group_seeds_violate_nothing "sim;slow" 1 "--scenario groups --seeds 15")
  simulation_test(8_job_seeds_violate_nothing "sim;slow" 1 "--scenario jobs --seeds 8")
  simulation_test(200_ticks_of_jobs "sim;slow" 3 "--scenario jobs --seeds 2 --seconds 206")
  simulation_test(200_majorities_serve "sim;slow" 101 "--scenario majority --seeds 200")
  # Only these run enough seeds to require that every situation is reached.
  simulation_test(2000_seeds_violate_nothing "sim;slow;slow-seeds" 1 "--seeds 2000 --seconds 30")
  simulation_test(200_cluster_seeds_violate_nothing "sim;slow;slow-seeds" 1 "--cluster --seeds 200")
  simulation_test(200_renewal_trials_violate_nothing "sim;slow;slow-seeds" 1 "--scenario renewals --seeds 200")
  simulation_test(100_random_scenarios_violate_nothing "sim;slow;slow-seeds" 1 "--scenario random --seeds 100")
  simulation_test(30_random_roles_violate_nothing "sim;slow;slow-seeds" 1 "--scenario random-roles --seeds 30")
endif()
add_dependencies(tests_sim coord-sim)
add_dependencies(first_tier coord-sim)

add_test(NAME Mutants.PatchesStillApply COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/mutants/run --check)
set_tests_properties(Mutants.PatchesStillApply PROPERTIES LABELS lint)
