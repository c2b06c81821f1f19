find_package(CLI11 REQUIRED)

# The part that offline tools need to work on the data directory of a stopped member.
coord_library(service_data_directory
  SOURCES addresses.cc data_directory.cc member_files.cc
  DEPS service_store service_state schema_rpc raft_base)
coord_library(
  service_server
  SOURCES
    checkpoints.cc
    client_port.cc
    config.cc
    disk_space.cc
    first_start.cc
    incarnations.cc
    initial_cluster.cc
    join.cc
    local_membership.cc
    logging.cc
    member.cc
    member_tls.cc
    monitoring.cc
    peer_health.cc
    rebuild.cc
    resource_limits.cc
    server.cc
    settings.cc
    settings_file.cc
    state_snapshots.cc
    storage.cc
    tls_trial.cc
  DEPS
    service_api
    service_data_directory
    service_etcd service_http
    service_metrics
    service_replica
    service_migration
    service_state
    service_store
    service_watch
    raft_node
    raft_storage
    raft_transport
    raft_base
    schema
    schema_rpc
    spdlog::spdlog
    CLI11::CLI11)
target_compile_definitions(service_server PRIVATE COORD_VERSION="${PROJECT_VERSION}")

add_executable(coordd main.cc)
coord_fast_malloc(coordd)
target_link_libraries(coordd PRIVATE service_server)
