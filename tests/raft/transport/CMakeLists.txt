coord_test(raft_transport_test SOURCES codec_test.cc transport_test.cc DEPS raft_transport
           LABELS unit property SLOW TransportTest.RandomBytes_)
