coord_library(service_directory
  SOURCES anchor.cc backup_label.cc data_directory.cc member_files.cc member_list.cc
  DEPS raft_storage service_state schema_rpc raft_base)
