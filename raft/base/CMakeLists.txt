coord_library(raft_base SOURCES error.cc hash.cc text.cc DEPS fmt::fmt)
