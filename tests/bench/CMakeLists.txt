# Benchmarks. `tests/run` runs only their unit tests.
add_library(bench_support STATIC measurement.cc options.cc slot.cc)
target_link_libraries(bench_support PUBLIC raft_base coordctl_text)
coord_test(bench_test SOURCES histogram_test.cc etcd/message_test.cc DEPS bench_support LABELS unit)
coord_python_test(Benchmarks.AreSummarized results_test.py)

# Tests run coord-bench. The others are built on request, by `run` or by the target `benchmarks`.
add_executable(coord-bench coord_bench.cc)
add_executable(coord-failover EXCLUDE_FROM_ALL failover.cc)
add_executable(coord-fan-out EXCLUDE_FROM_ALL fan_out.cc)
add_executable(etcd-bench EXCLUDE_FROM_ALL etcd/etcd_bench.cc etcd/connection.cc)
add_executable(scale-bench EXCLUDE_FROM_ALL etcd/scale_bench.cc etcd/connection.cc)
add_executable(zookeeper-bench EXCLUDE_FROM_ALL zookeeper/zookeeper_bench.cc zookeeper/session.cc)
add_custom_target(benchmarks)
add_dependencies(benchmarks coord-bench coord-failover coord-fan-out etcd-bench scale-bench zookeeper-bench)

foreach(system coord etcd zookeeper)
  coord_fast_malloc(${system}-bench)
endforeach()
target_link_libraries(coord-bench PRIVATE coord bench_support)
target_link_libraries(coord-failover PRIVATE coord test_support)
target_link_libraries(coord-fan-out PRIVATE coord bench_support test_support)
target_link_libraries(etcd-bench PRIVATE bench_support PkgConfig::NGHTTP2)
target_link_libraries(scale-bench PRIVATE bench_support PkgConfig::NGHTTP2)
# ZooKeeper's client is linked by name, so that only this target needs it installed.
target_link_libraries(zookeeper-bench PRIVATE bench_support zookeeper_mt Threads::Threads)
# Without THREADED, its header hides the synchronous API.
target_compile_definitions(zookeeper-bench PRIVATE THREADED)
