coord_library(raft_transport SOURCES codec.cc identify.cc inbound.cc link.cc transport.cc
              DEPS raft_core raft_base schema schema_rpc)
