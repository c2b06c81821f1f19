# Reading needs less than restoring, which keeps the build of a fuzz target small.
coord_library(service_backup_reading
  SOURCES backup_file.cc import.cc
  DEPS service_directory service_state service_store raft_base)
coord_library(service_backup
  SOURCES recover.cc restore.cc salvage.cc scratch_state.cc stopped_state.cc
  DEPS service_backup_reading raft_node raft_storage)

add_subdirectory(archive)
add_subdirectory(etcd_snapshot)
add_subdirectory(zookeeper_import)
