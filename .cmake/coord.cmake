# The compiler's requirements, and functions that define this project's targets.

# conda-forge's newest cross compiler for arm64 is GCC 15.
set(gcc_min 16)
if(CMAKE_CROSSCOMPILING)
  set(gcc_min 15)
endif()
if((CMAKE_CXX_COMPILER_ID STREQUAL GNU AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS gcc_min)
   OR (CMAKE_CXX_COMPILER_ID STREQUAL Clang AND CMAKE_CXX_COMPILER_VERSION VERSION_LESS 22))
  message(FATAL_ERROR "Coord needs GCC ${gcc_min} or clang 22, but ${CMAKE_CXX_COMPILER} has version "
                      "${CMAKE_CXX_COMPILER_VERSION}. Set CXX, and configure an empty build folder.")
endif()
set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)  # there are none, and a scan would rule out unity builds

# Asio's configuration must be the same in the library and in every program that uses it, because both
# define the inline functions of its headers. Asio 1.22 uses std::aligned_alloc only if a standard header
# was included before its own, so a program could allocate one way and free another (AddressSanitizer
# aborts on that). Defining the macro here makes the choice the same everywhere.
set(COORD_ASIO_DEFINITIONS ASIO_STANDALONE ASIO_HAS_STD_ALIGNED_ALLOC)

# Finds Cap'n Proto for the targets of this folder and those below it.
macro(coord_find_capnp)
  find_package(CapnProto REQUIRED)
  if(CapnProto_VERSION VERSION_LESS 1)
    include_directories(BEFORE ${PROJECT_SOURCE_DIR}/.cmake/capnp-0)
  endif()
endmacro()

# coord_find_targets(OUT FOLDER TYPES): the targets in and below the folder whose type matches that regex.
function(coord_find_targets out folder types)
  set(found "")
  get_directory_property(targets DIRECTORY ${folder} BUILDSYSTEM_TARGETS)
  foreach(target IN LISTS targets)
    get_target_property(type ${target} TYPE)
    if(type MATCHES ${types})
      list(APPEND found ${target})
    endif()
  endforeach()
  get_directory_property(children DIRECTORY ${folder} SUBDIRECTORIES)
  foreach(child IN LISTS children)
    coord_find_targets(below ${child} ${types})
    list(APPEND found ${below})
  endforeach()
  set(${out} ${found} PARENT_SCOPE)
endfunction()

# coord_library(NAME SOURCES a.cc ... [COLD b.cc ...] DEPS lib ...): the static library of one subfolder.
# Dependencies are public: what a library may use is decided by the lint test, not hidden here.
# COLD: sources in which frequent requests spend almost no time; see coord_optimize_little.
function(coord_library name)
  cmake_parse_arguments(arg "" "" "SOURCES;COLD;DEPS" ${ARGN})
  if(arg_SOURCES)
    add_library(${name} STATIC ${arg_SOURCES})
    target_link_libraries(${name} PUBLIC ${arg_DEPS})
  else()
    add_library(${name} INTERFACE)
    target_link_libraries(${name} INTERFACE ${arg_DEPS})
  endif()
  if(arg_COLD)
    add_library(${name}_cold OBJECT ${arg_COLD})
    target_link_libraries(${name}_cold PRIVATE ${arg_DEPS})
    target_compile_definitions(${name}_cold PRIVATE $<TARGET_PROPERTY:${name},COMPILE_DEFINITIONS>)
    target_include_directories(${name}_cold PRIVATE $<TARGET_PROPERTY:${name},INCLUDE_DIRECTORIES>)
    coord_optimize_little(${name}_cold)
    target_sources(${name} PRIVATE $<TARGET_OBJECTS:${name}_cold>)
  endif()
endfunction()

# coord_fast_malloc(TARGET): links an allocator suited to many small messages, which makes coordd 10 to
# 20% faster. Call it before linking other libraries: the first malloc wins. Sanitizers bring their own
# allocator. If it is mimalloc, COORD_FAST_MALLOC is defined.
function(coord_fast_malloc target)
  if(COORD_SANITIZE)
    return()
  endif()
  find_package(mimalloc REQUIRED)
  # Debian 13's 3.0.1 hands out blocks that are still in use: coordd crashed in one start of four.
  if(NOT mimalloc_VERSION MATCHES "^3\\.0($|\\.)")
    target_link_libraries(${target} PRIVATE mimalloc)
    target_compile_definitions(${target} PRIVATE COORD_FAST_MALLOC)
  elseif(NOT CMAKE_CROSSCOMPILING)  # the sysroot has no jemalloc
    find_library(JEMALLOC_LIBRARY jemalloc REQUIRED)
    target_link_libraries(${target} PRIVATE ${JEMALLOC_LIBRARY})
  endif()
endfunction()

# coord_optimize_little(TARGET...): for code that mostly waits. It compiles in about half the time.
function(coord_optimize_little)
  if(CMAKE_BUILD_TYPE STREQUAL RelWithDebInfo)
    set_property(TARGET ${ARGN} APPEND PROPERTY COMPILE_OPTIONS -Og)
  endif()
endfunction()

# coord_compile_quickly(TARGET): for test code, which takes far longer to optimize than to run. The libraries
# that it tests stay optimized, and keep the sanitizer's checks of each pointer, a third of the compile time.
function(coord_compile_quickly target)
  target_compile_options(${target} PRIVATE -O0 $<$<NOT:$<CONFIG:Debug>>:-g0>)
  if(COORD_SANITIZE MATCHES "undefined")
    target_compile_options(${target} PRIVATE -fno-sanitize=null,alignment,pointer-overflow)
  endif()
endfunction()
