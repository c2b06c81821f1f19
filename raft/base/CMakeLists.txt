coord_library(raft_base SOURCES date_time.cc encoding.cc error.cc hash.cc json_writer.cc text.cc
  DEPS fmt::fmt)
