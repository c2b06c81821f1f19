coord_library(service_disk
  SOURCES checkpoints.cc scrubber.cc state_snapshots.cc storage.cc
  COLD    ballast.cc disk_policy.cc disk_space.cc full_follower.cc
  DEPS service_api service_backup service_directory service_etcd_snapshot service_migration
       service_store raft_node raft_storage spdlog::spdlog)
