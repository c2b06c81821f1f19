# zookeeper-bench: only for tests/bench/compare, from ZooKeeper's own C client as Debian packages it.
find_path(ZOOKEEPER_INCLUDE_DIR zookeeper/zookeeper.h REQUIRED)
find_library(ZOOKEEPER_LIBRARY zookeeper_mt REQUIRED)

add_executable(zookeeper-bench zookeeper_bench.cc session.cc)
coord_fast_malloc(zookeeper-bench)  # the same allocator as coord-bench
target_include_directories(zookeeper-bench SYSTEM PRIVATE ${ZOOKEEPER_INCLUDE_DIR})
# Without THREADED, the header hides the synchronous API.
target_compile_definitions(zookeeper-bench PRIVATE THREADED)
target_link_libraries(zookeeper-bench PRIVATE bench_support ${ZOOKEEPER_LIBRARY} Threads::Threads)
