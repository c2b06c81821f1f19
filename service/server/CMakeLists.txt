coord_library(service_server
  SOURCES client_port.cc
  COLD    applicant.cc etcd_metrics.cc event_recorder.cc first_admin.cc lifecycle.cc member.cc
          monitoring.cc preflight.cc server.cc zookeeper_monitoring.cc
          log/crash_handler.cc log/log_queue.cc log/logging.cc
  DEPS service_disk service_membership service_settings service_tls service_etcd service_http
       service_metrics service_zookeeper service_zookeeper_words spdlog::spdlog)

add_executable(coordd main.cc)
coord_optimize_little(coordd)
# The linker keeps the first copy of an inline function, so the optimized code comes first.
foreach(library raft_core raft_node raft_storage raft_transport schema_rpc service_api service_auth service_etcd
                service_frontend service_http service_upkeep service_state service_store service_watch
                service_zookeeper service_admission service_replica)
  target_sources(coordd PRIVATE $<TARGET_OBJECTS:${library}>)
endforeach()
coord_fast_malloc(coordd)
target_link_options(coordd PRIVATE LINKER:--gc-sections)
target_link_libraries(coordd PRIVATE service_server)
