coord_library(service_watch
  SOURCES batch.cc change_ring.cc quorum_monitor.cc key_intervals.cc range_index.cc watch_hub.cc
          watch_outlet.cc watch_service.cc watcher.cc
  DEPS service_state raft_node schema schema_rpc absl::btree)
