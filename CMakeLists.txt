cmake_minimum_required(VERSION 4.4)
# CapnProto's package file needs the C language enabled.
project(coord VERSION 0.9.0 LANGUAGES C CXX)
list(APPEND CMAKE_MODULE_PATH ${PROJECT_SOURCE_DIR}/.cmake)
include(coord)
if(NOT PROJECT_IS_TOP_LEVEL)
  include(dependency)
  return()
endif()

set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/bin)

option(COORD_WERROR "Treat warnings as errors" OFF)
option(COORD_TESTS "Build the tests" ON)
option(COORD_UNITY "Compile many sources at a time: a full build takes less than half as long" ON)
set(COORD_UNITY_SOURCES 36 CACHE STRING "Sources in a batch. Use a divisor of 36, or names may collide")
set(COORD_SANITIZE "" CACHE STRING "Sanitizers, as in -fsanitize=")

if(NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE RelWithDebInfo CACHE STRING "" FORCE)
endif()
# Our own CHECK is always on. The libraries' assert() is off in this build only: it triples the
# comparisons of a tree lookup and makes each of them read the record.
# Packages are stripped, so line tables are made only on request: -DCMAKE_CXX_FLAGS=-g1.
set(CMAKE_CXX_FLAGS_RELWITHDEBINFO "-O2 -DNDEBUG")
set(CMAKE_CXX_FLAGS_DEBUG "-O0 -g1")
set(CMAKE_CXX_FLAGS_DEV -Og)

find_program(CCACHE ccache)
if(CCACHE)
  set(CMAKE_CXX_COMPILER_LAUNCHER sh ${PROJECT_SOURCE_DIR}/.cmake/cached ${CCACHE})
endif()
# A relative __FILE__ keeps the build's path out of messages, and lets ccache reuse objects from
# another checkout.
add_compile_options(-fmacro-prefix-map=${CMAKE_SOURCE_DIR}/=)

# Members of all architectures must compute the same results: char is signed and a * b + c is rounded twice,
# as on x86-64. -Wpsabi only notes differences from g++ 9.
if(NOT CMAKE_SYSTEM_PROCESSOR STREQUAL x86_64)
  add_compile_options(-fsigned-char -ffp-contract=off -Wno-psabi)
endif()

add_compile_options(-Wall -Wextra -Wpedantic)
# When optimizing, GCC 16 gives false warnings for the empty alternative of kj::Maybe and std::variant.
# The clang build keeps its own form of this warning.
add_compile_options($<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
if(COORD_UNITY)
  set(CMAKE_UNITY_BUILD ON)
  set(CMAKE_UNITY_BUILD_BATCH_SIZE ${COORD_UNITY_SOURCES})
  # g++ treats an anonymous namespace in an included source file as if it were in a header.
  add_compile_options($<$<CXX_COMPILER_ID:GNU>:-Wno-subobject-linkage>)
endif()
if(COORD_WERROR)
  add_compile_options(-Werror)
endif()
if(COORD_SANITIZE)
  add_compile_options(-fsanitize=${COORD_SANITIZE} -fno-omit-frame-pointer)
  # Unoptimized, the store's tests come close to their timeout under ThreadSanitizer.
  if(COORD_FUZZ OR COORD_SANITIZE MATCHES "thread")
    add_compile_options(-O1)
  endif()
  add_link_options(-fsanitize=${COORD_SANITIZE})
  if(COORD_SANITIZE MATCHES "thread")
    # g++ warns that ThreadSanitizer ignores fences. Asio uses some, but along with mutexes.
    add_compile_options($<$<CXX_COMPILER_ID:GNU>:-Wno-tsan>)
  endif()
  if(COORD_SANITIZE MATCHES "undefined")
    add_compile_options(-fno-sanitize-recover=undefined)
    # KJ's and Cap'n Proto's packaged libraries carry no type information for this check.
    add_compile_options(-fno-sanitize=vptr)
  endif()
endif()

include_directories(${CMAKE_SOURCE_DIR})

find_package(Threads REQUIRED)
# Makes the CapnProto package use static libraries. A short operation spends much of its time on
# instruction cache misses, and shared objects add to them.
foreach(name kj kj-async kj-http capnp capnp-rpc)
  find_library(CapnProto_${name}_IMPORTED_LOCATION lib${name}.a)
endforeach()
coord_find_capnp()
# The static kj-http of version 1.x needs zlib, which its package files omit.
find_package(ZLIB REQUIRED)
target_link_libraries(CapnProto::kj-http INTERFACE ZLIB::ZLIB)
find_package(fmt REQUIRED)
find_package(spdlog REQUIRED)
find_package(absl REQUIRED)
# Debian 12's includes <ciso646>, which has a #warning.
target_compile_options(absl::config INTERFACE -Wno-cpp)
find_package(nlohmann_json REQUIRED)
find_package(OpenSSL REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(Protobuf REQUIRED)
pkg_check_modules(ARGON2 REQUIRED IMPORTED_TARGET libargon2)
pkg_check_modules(CJOSE REQUIRED IMPORTED_TARGET cjose jansson)
pkg_check_modules(LMDB REQUIRED IMPORTED_TARGET lmdb)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
pkg_check_modules(XCRYPT REQUIRED IMPORTED_TARGET libxcrypt)
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
find_library(AIO_LIBRARY aio REQUIRED)

add_subdirectory(raft)
add_subdirectory(schema)
add_subdirectory(client)  # before the service, whose small last libraries keep all processors busy
add_subdirectory(service)
add_subdirectory(service/packaging/static EXCLUDE_FROM_ALL)
include(install)
if(COORD_TESTS)
  enable_testing()
  include(tests)
  add_subdirectory(tests)
  add_subdirectory(jepsen)
  coord_define_script_programs()
  # Optimizing makes this build take almost three times as long, so only the code in which the
  # simulators spend their time is optimized.
  if(COORD_SANITIZE MATCHES "address")
    foreach(target raft_base raft_core raft_storage raft_node service_state service_store sim_core
                   fault_file_system raft_core_test_cluster raft_core_exhaustive)
      target_compile_options(${target} PRIVATE -O1)
      set_target_properties(${target} PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
    endforeach()
  endif()
endif()
if(COORD_UNITY AND CMAKE_BUILD_TYPE STREQUAL Dev)
  include(edited)
endif()
include(precompiled)
