coord_library(service_backup
  SOURCES backup_file.cc recover.cc restore.cc
  DEPS service_directory service_state service_store raft_node raft_storage raft_base)
