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
  SOURCES remembered_counts.cc call.cc convert.cc status.cc
          handlers/kv.cc handlers/kv_operations.cc handlers/range.cc handlers/range_pages.cc
          handlers/txn.cc handlers/txn_check.cc handlers/txn_read.cc handlers/leases.cc
          handlers/item_parts.cc handlers/range_stream.cc handlers/watch_output.cc
          handlers/watch_requests.cc handlers/watch_stream.cc handlers/locks.cc
          handlers/locks_events.cc handlers/locks_queue.cc
          grpc/grpc_call.cc grpc/grpc_framing.cc grpc/grpc_load.cc grpc/http2_session.cc
          grpc/server.cc
          gateway/gateway.cc gateway/gateway_call.cc gateway/gateway_printer.cc
          gateway/gateway_reader.cc
  COLD    handlers/maintenance.cc handlers/members.cc handlers/auth.cc handlers/auth_roles.cc
          handlers/snapshot.cc command/command.cc command/flags.cc
  DEPS service_frontend service_etcd_messages service_http schema_rpc PkgConfig::NGHTTP2
       PkgConfig::YAML ZLIB::ZLIB)
