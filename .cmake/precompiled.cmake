# Precompiled headers, which all targets share. Include this after the last target is defined.
# A target opts out with the property DISABLE_PRECOMPILE_HEADERS.
#
# Only g++ gets them: ccache cannot share clang's between checkouts, and so clang still finds missing includes.
if(NOT CMAKE_CXX_COMPILER_ID STREQUAL GNU OR CMAKE_DISABLE_PRECOMPILE_HEADERS)
  return()
endif()

# Only headers that rarely change, because a change to one rebuilds everything.
set(common_headers
  <algorithm> <array> <atomic> <charconv> <chrono> <condition_variable> <coroutine> <deque> <filesystem>
  <fstream> <functional> <future> <list> <map> <memory> <mutex> <optional> <random> <set> <span> <sstream>
  <string> <thread> <unordered_map> <variant> <vector> <fmt/format.h> <fmt/ranges.h>
  <raft/base/format_once.h>
  <kj/async-io.h> <kj/debug.h> <kj/timer.h> <capnp/message.h> <capnp/rpc-twoparty.h> <capnp/serialize.h>
  <schema/coord.capnp.h> <schema/log.capnp.h> <schema/peer.capnp.h> <schema/tree.capnp.h>)

# g++ accepts a precompiled header only with the macros and the kind of code that it was made with.
function(coord_match_precompiled target)
  target_compile_definitions(${target} PRIVATE GTEST_HAS_PTHREAD=1
                             $<TARGET_PROPERTY:fmt::fmt,INTERFACE_COMPILE_DEFINITIONS>)
  target_include_directories(${target} SYSTEM PRIVATE ${PROJECT_BINARY_DIR})
  # -fpch-preprocess is for ccache. The warning is false, and comes from KJ's headers.
  target_compile_options(${target} PRIVATE -fPIC -fpch-preprocess -Wno-array-bounds)
endfunction()

function(coord_precompile name)
  file(CONFIGURE OUTPUT ${name}.cc CONTENT "")
  add_library(${name} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/${name}.cc)
  target_link_libraries(${name} PRIVATE schema)
  target_precompile_headers(${name} PRIVATE ${common_headers} ${ARGN})
  coord_match_precompiled(${name})
endfunction()

function(coord_use_precompiled)
  foreach(target IN LISTS ARGN)
    get_target_property(opted_out ${target} DISABLE_PRECOMPILE_HEADERS)
    get_target_property(options ${target} COMPILE_OPTIONS)
    if(opted_out)
      continue()
    elseif("-O0" IN_LIST options)  # see coord_compile_quickly
      target_precompile_headers(${target} REUSE_FROM test_headers)
    elseif("-Og" IN_LIST options)  # see coord_optimize_little
      target_precompile_headers(${target} REUSE_FROM tool_headers)
    elseif(TARGET api_headers AND target MATCHES "^service_api(_cold)?$")
      target_precompile_headers(${target} REUSE_FROM api_headers)
    else()
      target_precompile_headers(${target} REUSE_FROM product_headers)
    endif()
    coord_match_precompiled(${target})
    # kj/timer.h puts references to this library into every object.
    target_link_libraries(${target} PRIVATE CapnProto::kj-async)
  endforeach()
endfunction()

coord_find_targets(users ${PROJECT_SOURCE_DIR} "STATIC_LIBRARY|OBJECT_LIBRARY|EXECUTABLE")
coord_precompile(product_headers)
coord_precompile(tool_headers)
coord_optimize_little(tool_headers)
# Nearly halves the time after an edit of a handler. These headers change often, but the handlers depend on them anyway.
if(CMAKE_BUILD_TYPE STREQUAL Dev)
  coord_precompile(api_headers <service/api/connection.h>)
  get_target_property(libraries service_api LINK_LIBRARIES)
  target_link_libraries(api_headers PRIVATE ${libraries})
endif()
if(COORD_TESTS)
  coord_precompile(test_headers <gtest/gtest.h> <gmock/gmock.h> <rapidcheck.h>)
  coord_compile_quickly(test_headers)
endif()
# The headers depend on the first two. The next two must not refer to a timer, and the last has no sources.
set_target_properties(raft_base schema raft_core service_state coord_installed
                      PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)
coord_use_precompiled(${users})
