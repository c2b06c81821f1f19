# Benchmarks. `tests/run` runs their unit tests, and a small fleet.
add_library(bench_support STATIC measurement.cc options.cc slot.cc)
target_link_libraries(bench_support PUBLIC raft_base coordctl_text)
coord_test(bench_test SOURCES histogram_test.cc etcd/message_test.cc DEPS bench_support LABELS unit)
coord_python_test(Benchmarks.AreSummarized results_test.py FIRST_TIER)
coord_python_test(Clients.OutlastAKillAsASecuredFleet fleet_test.py TIMING)

# Tests run coord-bench and fleet-driver. The others are built on request, by `run` or by the target `benchmarks`.
add_executable(coord-bench coord_bench.cc)
add_executable(coord-failover EXCLUDE_FROM_ALL failover.cc)
add_executable(coord-groups EXCLUDE_FROM_ALL groups.cc)
add_library(bench_network STATIC EXCLUDE_FROM_ALL socket.cc tls.cc etcd/connection.cc)
add_executable(load-bench EXCLUDE_FROM_ALL load/dialer.cc load/etcd_link.cc load/http_link.cc
               load/load_bench.cc load/native_link.cc load/zookeeper_link.cc)
add_executable(scale-bench EXCLUDE_FROM_ALL etcd/scale_bench.cc)
add_executable(fleet-driver fleet/driver.cc)
coord_tests_run(fleet-driver)
add_custom_target(benchmarks)
add_dependencies(benchmarks coord-bench coord-failover coord-groups fleet-driver load-bench scale-bench)

coord_fast_malloc(coord-bench)
coord_fast_malloc(load-bench)
target_link_libraries(coord-bench PRIVATE coord bench_support)
target_link_libraries(coord-failover PRIVATE coord test_support)
target_link_libraries(coord-groups PRIVATE coord test_support)
target_link_libraries(fleet-driver PRIVATE coord)
target_link_libraries(bench_network PUBLIC bench_support OpenSSL::SSL PkgConfig::NGHTTP2)
target_link_libraries(load-bench PRIVATE bench_network schema)
target_link_libraries(scale-bench PRIVATE bench_network)
