coord_library(service_directory
  SOURCES backup_label.cc data_directory.cc member_files.cc
  DEPS service_store service_state raft_base)
