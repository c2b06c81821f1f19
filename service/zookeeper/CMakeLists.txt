coord_library(service_zookeeper
  SOURCES conversation.cc replies.cc requests.cc server.cc session.cc
  DEPS service_frontend schema_rpc OpenSSL::Crypto)

add_subdirectory(words)
