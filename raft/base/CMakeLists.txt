coord_library(raft_base SOURCES date_time.cc encoding.cc error.cc hash.cc hash_avx2.cc json_writer.cc
  printable.cc text.cc DEPS fmt::fmt OpenSSL::Crypto stdc++exp)  # the last has std::stacktrace
# At -O2, g++ does not unroll XXH3's inner loop, and keeps its accumulators in memory.
set_source_files_properties(hash.cc hash_avx2.cc PROPERTIES COMPILE_OPTIONS $<$<CONFIG:RelWithDebInfo>:-O3>)
if(CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  set_source_files_properties(hash_avx2.cc PROPERTIES COMPILE_FLAGS -mavx2 SKIP_PRECOMPILE_HEADERS ON)
endif()
