# Runs the commands and examples of the README and the manuals: see `run --help`.
set(run ${CMAKE_CURRENT_SOURCE_DIR}/run)
file(GLOB page_files CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/README.md ${PROJECT_SOURCE_DIR}/*/docs/*.md)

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
manual_test(ReadmeCommands_Work commands readme)
manual_test(OperatorsCommands_Work commands operating)
manual_test(ByHandPageCommands_Work commands by-hand)
manual_test(SecuredCluster_ReplacesADisk_AndIsRestored commands secured)
manual_test(ClientManualCommands_Work commands coordctl)
manual_test(HttpPageCommands_Work commands http)
manual_test(CppExamples_Work examples)
manual_test(HttpExamples_Work http-examples)
manual_test(SettingsErrorCodesAndFlags_MatchTheProduct reference)
