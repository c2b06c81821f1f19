coord_library(schema_rpc
  SOURCES acceptor.cc certificate.cc connection.cc framing.cc happy_eyeballs.cc loop.cc mailbox.cc
          message_stream.cc network.cc receiver.cc resolver.cc server.cc socket_address.cc stream.cc
          stream_tls.cc tls_chain.cc tls_context.cc tls_network.cc tls_session.cc vat_network.cc
  DEPS raft_base CapnProto::kj-async CapnProto::capnp-rpc OpenSSL::SSL OpenSSL::Crypto
       Threads::Threads)
target_compile_definitions(schema_rpc PUBLIC ${COORD_ASIO_DEFINITIONS} ASIO_NO_DEPRECATED)
