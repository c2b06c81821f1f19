# Benchmarks. `tests/run` runs only their unit tests.
option(COORD_COMPARE "Build what only tests/bench/compare needs (nghttp2, ZooKeeper's client)" OFF)

add_library(bench_support STATIC measurement.cc options.cc slot.cc)
target_link_libraries(bench_support PUBLIC raft_base coordctl_text)
coord_test(bench_test SOURCES histogram_test.cc medians_test.cc etcd/message_test.cc
           DEPS bench_support LABELS unit)
target_compile_definitions(bench_test PRIVATE COORD_SOURCE_DIR="${CMAKE_SOURCE_DIR}")

add_executable(coord-bench coord_bench.cc)
coord_fast_malloc(coord-bench)
target_link_libraries(coord-bench PRIVATE coord bench_support)
add_executable(coord-failover failover.cc)
target_link_libraries(coord-failover PRIVATE coord test_support)
add_executable(coord-fan-out fan_out.cc)
target_link_libraries(coord-fan-out PRIVATE coord bench_support test_support)
add_executable(scale-bench etcd/scale_bench.cc etcd/connection.cc)
target_link_libraries(scale-bench PRIVATE bench_support PkgConfig::NGHTTP2)

if(COORD_COMPARE)
  add_subdirectory(etcd)
  add_subdirectory(zookeeper)
endif()
