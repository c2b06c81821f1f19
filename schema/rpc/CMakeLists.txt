coord_library(schema_rpc
  SOURCES connection.cc framing.cc happy_eyeballs.cc loop.cc mailbox.cc message_stream.cc network.cc
          receiver.cc resolver.cc server.cc socket_address.cc stream.cc vat_network.cc
  DEPS raft_base CapnProto::kj-async CapnProto::capnp-rpc Threads::Threads)
target_compile_definitions(schema_rpc PUBLIC ${COORD_ASIO_DEFINITIONS} ASIO_NO_DEPRECATED)
