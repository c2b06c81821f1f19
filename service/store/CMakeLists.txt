coord_library(service_store
  SOURCES checkpoint.cc layers.cc lmdb/lmdb_database.cc lmdb/lmdb_free_list.cc overlay.cc record_file.cc
          shrinking.cc snapshot.cc store.cc stored_tables.cc value_files.cc worker.cc lmdb/fault_guard.cc
          lmdb/lmdb_environment.cc lmdb/lmdb_file.cc scrub.cc state_view.cc survey.cc
  DEPS raft_storage raft_core raft_base PkgConfig::LMDB absl::btree absl::flat_hash_set Threads::Threads)
