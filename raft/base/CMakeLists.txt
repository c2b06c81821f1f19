coord_library(raft_base SOURCES check.cc error.cc hash.cc text.cc DEPS fmt::fmt)
