# Coord as a part of another project (FetchContent, add_subdirectory): the library alone, as one target,
# coord::coord. Nothing else of that project changes: none of its options, flags, folders or targets.

if(NOT CMAKE_SYSTEM_NAME MATCHES "Linux|Android")
  message(FATAL_ERROR "libcoord needs Linux. On ${CMAKE_SYSTEM_NAME}, use Coord's HTTP API.")
endif()

set(CMAKE_POSITION_INDEPENDENT_CODE ON)  # the parent project may build a shared library
# A target that links the library needs its dependencies too, and sees only global targets.
set(CMAKE_FIND_PACKAGE_TARGETS_GLOBAL ON)
find_package(Threads REQUIRED)
coord_find_capnp()
find_package(fmt REQUIRED)
find_package(OpenSSL 3 REQUIRED)

set(CAPNPC_SRC_PREFIX ${PROJECT_SOURCE_DIR})
set(CAPNPC_OUTPUT_DIR ${PROJECT_BINARY_DIR})
capnp_generate_cpp(schema_sources schema_headers schema/coord.capnp schema/tree.capnp)
file(GLOB_RECURSE sources CONFIGURE_DEPENDS client/lib/*.cc schema/rpc/*.cc raft/base/*.cc)
add_library(coord STATIC ${sources} ${schema_sources})
add_library(coord::coord ALIAS coord)

set_target_properties(coord PROPERTIES UNITY_BUILD ON UNITY_BUILD_BATCH_SIZE 12)
target_compile_features(coord PUBLIC cxx_std_23)
target_compile_definitions(coord PUBLIC ${COORD_ASIO_DEFINITIONS})
target_link_libraries(coord PUBLIC CapnProto::capnp-rpc fmt::fmt OpenSSL::SSL OpenSSL::Crypto
                                   Threads::Threads stdc++exp)
# The parent project's warning flags do not apply to our sources.
target_compile_options(coord PRIVATE -w)
# The public headers use two headers of schema and some of raft/base, and nothing else of this tree.
file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/include/raft ${PROJECT_BINARY_DIR}/include/schema)
file(CREATE_LINK ${PROJECT_SOURCE_DIR}/schema/records.h ${PROJECT_BINARY_DIR}/include/schema/records.h SYMBOLIC)
file(CREATE_LINK ${PROJECT_SOURCE_DIR}/schema/jobs.h ${PROJECT_BINARY_DIR}/include/schema/jobs.h SYMBOLIC)
file(CREATE_LINK ${PROJECT_SOURCE_DIR}/raft/base ${PROJECT_BINARY_DIR}/include/raft/base SYMBOLIC)
target_include_directories(coord SYSTEM PUBLIC ${PROJECT_SOURCE_DIR}/client/include
                                               ${PROJECT_BINARY_DIR}/include)
target_include_directories(coord PRIVATE ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR})

# Asio and xxHash have no package files. Only a warning, because the parent project may add its own copies to the target.
function(coord_use_header variable header scope)
  get_directory_property(inherited INCLUDE_DIRECTORIES)
  find_path(${variable} ${header} HINTS ${inherited} ${CMAKE_CXX_IMPLICIT_INCLUDE_DIRECTORIES})
  if(${variable})
    target_include_directories(coord SYSTEM ${scope} ${${variable}})
  else()
    message(WARNING "libcoord needs ${header}: install its library, or set ${variable} to its folder")
  endif()
endfunction()
coord_use_header(COORD_ASIO_INCLUDE_DIR asio.hpp PUBLIC)
coord_use_header(COORD_XXHASH_INCLUDE_DIR xxhash.h PRIVATE)
