coord_library(schema_rpc
  SOURCES net/acceptor.cc net/happy_eyeballs.cc net/network.cc net/receiver.cc net/resolver.cc
          net/poller.cc net/socket_address.cc net/stream.cc net/stream_relay.cc
          net/stream_tls.cc threads/io_threads.cc threads/relayed_sockets.cc
          tls/certificate.cc tls/handshake_workers.cc tls/tls_chain.cc tls/tls_context.cc
          tls/tls_network.cc tls/tls_revocation.cc tls/tls_session.cc
          connection.cc framing.cc loop.cc mailbox.cc message_stream.cc server.cc sync.cc
          vat_network.cc line_reader.cc
  DEPS raft_base CapnProto::kj-async CapnProto::capnp-rpc OpenSSL::SSL OpenSSL::Crypto
       Threads::Threads)
target_compile_definitions(schema_rpc PUBLIC ${COORD_ASIO_DEFINITIONS} ASIO_NO_DEPRECATED)
