find_package(GTest REQUIRED)
find_package(rapidcheck REQUIRED)
include(GoogleTest)
# rapidcheck's templates use std::aligned_storage, which C++23 deprecates. g++ is silent on system headers.
add_compile_options($<$<CXX_COMPILER_ID:Clang>:-Wno-deprecated-declarations>)

# Linking is much of an incremental build, and mold links several times as fast as ld.
find_program(MOLD mold)
if(MOLD)
  add_link_options(-fuse-ld=mold)
endif()

add_subdirectory(support)
add_subdirectory(raft)
add_subdirectory(schema)
add_subdirectory(service)
add_subdirectory(client)
add_subdirectory(sim)
add_subdirectory(integration)
add_subdirectory(http)
add_subdirectory(clients)
add_subdirectory(releases)
add_subdirectory(ageing)
add_subdirectory(etcd)
add_subdirectory(zookeeper)
add_subdirectory(console)
add_subdirectory(monitoring)
add_subdirectory(fuzz)
add_subdirectory(manual)
add_subdirectory(recipes)
add_subdirectory(site)
add_subdirectory(bench)
add_subdirectory(lint)
add_subdirectory(package)
add_subdirectory(containers)

# Names in a group's sources must not collide, as within one program. A `using namespace` reaches all later sources.
# g++ needs about 2 GiB for a group, so start another one rather than let it grow much.
include(together)
coord_compile_together(io_tests schema_rpc_test schema_rpc_threads_test raft_transport_test raft_base_test
                       raft_storage_test raft_storage_threads_test raft_storage_kill_test bench_test)
coord_compile_together(raft_tests raft_core_test raft_node_test raft_node_cluster_test sim_test replica_test)
coord_compile_together(state_tests store_test migration_test state_test)
coord_compile_together(member_tests admission_test health_test metrics_test upkeep_test watch_test service_auth_test)
coord_compile_together(server_tests coordd_test zookeeper_import_test service_server_test service_settings_test
                       service_tls_test service_disk_test service_membership_test backup_test)
coord_compile_together(protocol_tests service_http_test service_etcd_test)
coord_compile_together(api_tests fuzz_mutation_test service_frontend_test service_api_test)
coord_compile_together(client_tests client_test client_threads_test)
coord_compile_together(coordctl_tests coordctl_test coordctl_threads_test coordctl_integration_test)
coord_compile_together(api_fixtures test_api test_http_client client_test_support fuzz_targets fuzz_file_targets
                       fuzz_parser_targets)
