# Through pkg-config: the library's CMake package also requires its HTTP server and client.
find_package(PkgConfig REQUIRED)
pkg_check_modules(PROMETHEUS REQUIRED IMPORTED_TARGET GLOBAL prometheus-cpp-core)

coord_library(service_metrics
  SOURCES exposition.cc process.cc
  DEPS raft_base PkgConfig::PROMETHEUS)
