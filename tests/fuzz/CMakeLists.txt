option(COORD_FUZZ "Build the libFuzzer programs; needs clang, see tests/fuzz/run" OFF)

# Each is NAME_target.cc, and with COORD_FUZZ the program fuzz_NAME.
set(names rpc tls login http http2 grpc messages zookeeper)
list(TRANSFORM names APPEND _target.cc OUTPUT_VARIABLE sources)
coord_library(fuzz_targets SOURCES etcd_member.cc ${sources}
  DEPS service_etcd service_zookeeper test_api test_grpc_client)
# These need no server, so their programs build sooner.
coord_library(fuzz_file_targets SOURCES snapshot_target.cc import_target.cc
  DEPS service_etcd_snapshot service_zookeeper_import test_state)
coord_test(fuzz_mutation_test SOURCES mutation_test.cc DEPS fuzz_targets fuzz_file_targets LABELS property)

if(NOT COORD_FUZZ)
  coord_compile_quickly(fuzz_targets)
  coord_compile_quickly(fuzz_file_targets)
  # Gives clang-tidy the flags for this source.
  add_library(fuzz_entry OBJECT EXCLUDE_FROM_ALL libfuzzer_entry.cc)
  target_compile_definitions(fuzz_entry PRIVATE COORD_FUZZ_TARGET=rpc_target)
  return()
endif()
foreach(name IN LISTS names ITEMS snapshot import)
  add_executable(fuzz_${name} libfuzzer_entry.cc)
  target_compile_definitions(fuzz_${name} PRIVATE COORD_FUZZ_TARGET=${name}_target)
  target_link_libraries(fuzz_${name} PRIVATE
    $<IF:$<OR:$<STREQUAL:${name},snapshot>,$<STREQUAL:${name},import>>,fuzz_file_targets,fuzz_targets>)
  target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
endforeach()
