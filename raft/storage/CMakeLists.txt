coord_library(raft_storage
  SOURCES background_write.cc file_in_use.cc files.cc format.cc log_tail.cc log_writer.cc
          posix_file_system.cc segment.cc
          segmented_log.cc segmented_log_recovery.cc spare_segments.cc
  DEPS raft_core raft_base ${AIO_LIBRARY} Threads::Threads)
