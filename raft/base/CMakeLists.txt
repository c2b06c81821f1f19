coord_library(raft_base SOURCES date_time.cc encoding.cc error.cc hash.cc json_writer.cc text.cc
  DEPS fmt::fmt)
# At -O2, g++ does not unroll XXH3's inner loop, and keeps its accumulators in memory.
set_source_files_properties(hash.cc PROPERTIES COMPILE_OPTIONS $<$<CONFIG:RelWithDebInfo>:-O3>)
