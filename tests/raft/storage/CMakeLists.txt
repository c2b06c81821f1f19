coord_library(fault_file_system
  SOURCES fault_file_system.cc fault_file_system_crash.cc
  DEPS raft_storage)
coord_test(raft_storage_test
           SOURCES fault_file_system_test.cc log_crash_test.cc log_recovery_test.cc log_test.cc
                   log_tail_test.cc
           DEPS fault_file_system LABELS unit property SLOW InterruptWritesOftenEnough)
coord_test(raft_storage_threads_test
           SOURCES log_writer_test.cc posix_file_system_test.cc spare_segments_test.cc
           DEPS fault_file_system LABELS threads)
coord_test(raft_storage_kill_test SOURCES log_kill_test.cc DEPS raft_storage LABELS integration)
