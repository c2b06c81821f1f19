option(COORD_FUZZ "Build the libFuzzer programs; needs clang, see tests/fuzz/run" OFF)

# A library of targets. Each of NAMES is NAME_target.cc, and with COORD_FUZZ the program fuzz_NAME.
function(coord_fuzz_library library)
  cmake_parse_arguments(arg "" "" "NAMES;SOURCES;DEPS" ${ARGN})
  list(TRANSFORM arg_NAMES APPEND _target.cc OUTPUT_VARIABLE sources)
  coord_library(${library} SOURCES ${arg_SOURCES} ${sources} DEPS ${arg_DEPS})
  if(NOT COORD_FUZZ)
    coord_compile_quickly(${library})
    return()
  endif()
  foreach(name IN LISTS arg_NAMES)
    add_executable(fuzz_${name} libfuzzer_entry.cc)
    target_compile_definitions(fuzz_${name} PRIVATE COORD_FUZZ_TARGET=${name}_target)
    target_link_libraries(fuzz_${name} PRIVATE ${library})
    target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
  endforeach()
endfunction()

coord_fuzz_library(fuzz_targets NAMES rpc native tls login http http2 grpc messages zookeeper
  SOURCES etcd_member.cc DEPS service_etcd service_zookeeper test_api test_grpc_client)
# These need no server, so their programs build sooner.
coord_fuzz_library(fuzz_file_targets NAMES snapshot import
  DEPS service_etcd_snapshot service_zookeeper_import test_state)
coord_fuzz_library(fuzz_parser_targets NAMES formats jwt sasl settings coordctl
  DEPS service_server service_archive service_auth coordctl_rights fault_file_system)
coord_test(fuzz_mutation_test SOURCES mutation_test.cc
  DEPS fuzz_targets fuzz_file_targets fuzz_parser_targets LABELS property)

if(NOT COORD_FUZZ)
  # Gives clang-tidy the flags for this source.
  add_library(fuzz_entry OBJECT EXCLUDE_FROM_ALL libfuzzer_entry.cc)
  target_compile_definitions(fuzz_entry PRIVATE COORD_FUZZ_TARGET=rpc_target)
endif()
