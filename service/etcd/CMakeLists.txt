# The generated code is a library of its own: it is slow to compile and rarely changes.
set(generated ${CMAKE_CURRENT_BINARY_DIR}/etcd.pb.cc ${CMAKE_CURRENT_BINARY_DIR}/etcd.pb.h)
add_custom_command(
  OUTPUT ${generated}
  COMMAND protobuf::protoc --proto_path=${PROJECT_SOURCE_DIR} --cpp_out=${PROJECT_BINARY_DIR}
          ${CMAKE_CURRENT_SOURCE_DIR}/etcd.proto
  DEPENDS etcd.proto
  VERBATIM)
coord_library(service_etcd_messages SOURCES ${generated} DEPS protobuf::libprotobuf)
target_include_directories(service_etcd_messages SYSTEM PUBLIC ${PROJECT_BINARY_DIR})
target_compile_options(service_etcd_messages PRIVATE -w)

coord_library(service_etcd
  SOURCES batcher.cc range_memory.cc call.cc convert.cc logins.cc status.cc
          kv.cc kv_operations.cc range.cc range_pages.cc txn.cc txn_check.cc txn_read.cc
          grpc_call.cc grpc_framing.cc grpc_load.cc http2_session.cc server.cc
          leases.cc maintenance.cc members.cc
          watch_output.cc watch_requests.cc watch_stream.cc
          gateway.cc gateway_call.cc gateway_printer.cc gateway_reader.cc
          locks.cc locks_events.cc locks_queue.cc
          auth.cc auth_roles.cc
  DEPS service_api service_etcd_messages service_http schema_rpc PkgConfig::NGHTTP2)
