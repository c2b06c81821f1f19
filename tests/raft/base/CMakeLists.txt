coord_test(raft_base_test SOURCES base_test.cc bytes_test.cc formats_test.cc text_test.cc
  DEPS raft_base nlohmann_json::nlohmann_json LABELS unit threads)
