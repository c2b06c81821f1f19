coord_library(service_directory
  SOURCES data_directory.cc member_files.cc
  DEPS service_store service_state raft_base)
