coord_library(memory_database SOURCES memory_database.cc DEPS service_store fault_file_system)
coord_test(store_test
  SOURCES damage_test.cc overlay_test.cc record_file_test.cc snapshot_test.cc space_test.cc store_crash_test.cc
          scrub_test.cc store_property_test.cc store_test.cc stored_state_test.cc value_files_test.cc
          lmdb_file_test.cc
  DEPS service_store raft_storage memory_database test_state
  LABELS unit property threads
  SLOW MatchesTheStateOnAMap_WhenLarge WithPagesOf32KiB)
