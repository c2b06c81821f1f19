coord_library(raft_transport SOURCES codec.cc door.cc identify.cc link.cc transport.cc
              DEPS raft_core raft_base schema schema_rpc)
