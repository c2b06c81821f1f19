# Runs the commands and examples of the README and the manuals: see `run --help`.
set(run ${CMAKE_CURRENT_SOURCE_DIR}/run)
set(pages README.md service/MANUAL.md service/BY_HAND.md service/SECURITY.md service/ETCD.md
          client/MANUAL.md client/HTTP.md)
list(TRANSFORM pages PREPEND ${PROJECT_SOURCE_DIR}/ OUTPUT_VARIABLE page_files)

add_custom_command(
  OUTPUT examples.cc
  COMMAND ${run} generate ${CMAKE_CURRENT_BINARY_DIR}/examples.cc
  DEPENDS ${run} pages.py ${page_files}
  VERBATIM)
add_executable(manual-examples ${CMAKE_CURRENT_BINARY_DIR}/examples.cc)
set_target_properties(manual-examples PROPERTIES UNITY_BUILD OFF)
target_link_libraries(manual-examples PRIVATE coord)
target_compile_options(manual-examples PRIVATE -O0)
set_target_properties(manual-examples PROPERTIES DISABLE_PRECOMPILE_HEADERS ON)  # as a user compiles them
coord_tests_run(coordd coordctl)

function(manual_test name)
  add_test(NAME Manual.${name} COMMAND ${run} ${ARGN} --bin $<TARGET_FILE_DIR:coordd>)
  set_tests_properties(Manual.${name} PROPERTIES LABELS integration TIMEOUT 180 SKIP_RETURN_CODE 77)
endfunction()
manual_test(ReadmeCommands_Work commands README.md)
manual_test(ServiceManualCommands_Work commands service/MANUAL.md)
manual_test(ByHandPageCommands_Work commands service/BY_HAND.md)
manual_test(SecurityPageCommands_Work commands service/SECURITY.md)
manual_test(ClientManualCommands_Work commands client/MANUAL.md)
manual_test(EtcdPageCommands_Work commands service/ETCD.md)
manual_test(HttpPageCommands_Work commands client/HTTP.md)
manual_test(CppExamples_Work examples)
manual_test(HttpExamples_Work http-examples)
manual_test(SettingsErrorCodesAndFlags_MatchTheProduct reference)
