# Starts real processes on loopback, for all tests and benchmarks in C++.
coord_test_library(test_support SOURCES cluster.cc process.cc proxy.cc tcp.cc DEPS Threads::Threads)
target_compile_definitions(test_support PRIVATE COORD_BINARY_DIR="${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")

coord_python_test(Runner.SelectsAndReportsTests runner_test.py FIRST_TIER)
