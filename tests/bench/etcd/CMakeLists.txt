# etcd-bench: only for tests/bench/compare.
add_executable(etcd-bench etcd_bench.cc connection.cc)
coord_fast_malloc(etcd-bench)  # the same allocator as coord-bench
target_link_libraries(etcd-bench PRIVATE bench_support PkgConfig::NGHTTP2)
