option(COORD_FUZZ "Build the libFuzzer programs; needs clang, see tests/fuzz/run" OFF)

# coord_fuzz_target(NAME DEPENDENCY...): NAME_target.cc, as a library and as the program fuzz_NAME.
function(coord_fuzz_target name)
  coord_library(fuzz_${name}_target SOURCES ${name}_target.cc DEPS ${ARGN})
  target_link_libraries(fuzz_mutation_test PRIVATE fuzz_${name}_target)
  if(COORD_FUZZ)
    add_executable(fuzz_${name} libfuzzer_entry.cc)
    target_compile_definitions(fuzz_${name} PRIVATE COORD_FUZZ_TARGET=${name}_target)
    target_link_libraries(fuzz_${name} PRIVATE fuzz_${name}_target)
    target_link_options(fuzz_${name} PRIVATE -fsanitize=fuzzer)
  endif()
endfunction()

coord_test(fuzz_mutation_test SOURCES mutation_test.cc DEPS schema_rpc LABELS property)
coord_fuzz_target(rpc schema_rpc)
coord_fuzz_target(tls schema_rpc)
coord_fuzz_target(login test_api)

coord_library(fuzz_etcd_member SOURCES etcd_member.cc DEPS service_etcd test_api test_grpc_client)
coord_fuzz_target(http fuzz_etcd_member)
coord_fuzz_target(http2 fuzz_etcd_member)
coord_fuzz_target(grpc fuzz_etcd_member)
coord_fuzz_target(messages fuzz_etcd_member)
