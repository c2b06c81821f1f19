coord_library(service_health
  SOURCES cluster_space.cc events/event.cc events/event_log.cc events/leader_changes.cc
          fitness.cc fitness_monitor.cc level_gate.cc peer_clocks.cc peer_table.cc succession.cc
  DEPS service_replica)
