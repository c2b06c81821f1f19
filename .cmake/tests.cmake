# Functions that define tests. A test with the label `slow` or `timing` is in the second tier, and every other
# one in the first (tests/README.md).

# What tests/run builds. Add a program to it if a script of the first tier runs that program.
add_custom_target(first_tier)
add_dependencies(first_tier coordd coordctl)

# coord_test(NAME SOURCES a.cc ... DEPS lib ... LABELS unit|property|sim|integration|threads|slow ...
#            [TIMEOUT seconds] [SLOW regex ...] [ALONE regex ...] [TIMING regex ...] [OPTIMIZED])
# One GoogleTest program, usually for a whole folder. Each of its tests is registered with ctest by name.
# SLOW: the tests whose names match get the label `slow`.
# ALONE: the same, and they run alone, because they need the processors. Unlike TIMING, sanitized runs have them.
# TIMING: the tests whose names match measure time, so they get the label `timing` and run alone.
function(coord_test name)
  cmake_parse_arguments(arg "OPTIMIZED" "TIMEOUT" "SOURCES;DEPS;LABELS;SLOW;ALONE;TIMING" ${ARGN})
  add_executable(${name} ${arg_SOURCES})
  set_property(GLOBAL APPEND PROPERTY coord_test_programs ${name})
  target_link_libraries(${name} PRIVATE ${arg_DEPS} GTest::gtest_main GTest::gmock rapidcheck
                                        rapidcheck_gtest)
  if(NOT arg_OPTIMIZED)
    coord_compile_quickly(${name})
  endif()
  if(NOT arg_TIMEOUT)
    set(arg_TIMEOUT 300)
  endif()
  # Under AddressSanitizer these tests take two parts of .ci/run.
  if(arg_LABELS MATCHES "unit|property")
    if(CMAKE_CURRENT_SOURCE_DIR MATCHES "/tests/service/")
      list(APPEND arg_LABELS asan-service)
    else()
      list(APPEND arg_LABELS asan-libraries)
    endif()
  endif()
  set(slots 2)  # see tests/support/ctest
  if("integration" IN_LIST arg_LABELS)
    set(slots 1)
  endif()
  gtest_discover_tests(${name} DISCOVERY_MODE PRE_TEST DISCOVERY_TIMEOUT 60 NO_PRETTY_VALUES
                       PROPERTIES TIMEOUT ${arg_TIMEOUT} PROCESSORS ${slots})
  # Not among the properties above: a list is flattened there, and only its first label survives.
  configure_file(${CMAKE_CURRENT_FUNCTION_LIST_DIR}/labels.cmake.in ${name}_labels.cmake @ONLY)
  set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES "${CMAKE_CURRENT_BINARY_DIR}/${name}_labels.cmake")
  if(NOT "slow" IN_LIST arg_LABELS)
    add_dependencies(first_tier ${name})
  endif()
  foreach(label IN LISTS arg_LABELS)
    if(NOT TARGET tests_${label})
      add_custom_target(tests_${label})  # builds all tests of a label, and nothing else
    endif()
    add_dependencies(tests_${label} ${name})
  endforeach()
endfunction()

# coord_test_library(NAME SOURCES a.cc ... DEPS lib ...): fixtures, which are not worth optimizing.
function(coord_test_library name)
  coord_library(${name} ${ARGN})
  coord_compile_quickly(${name})
endfunction()

# coord_tests_run(TARGET...): this folder's tests run these programs, so building the folder builds them.
function(coord_tests_run)
  file(RELATIVE_PATH folder ${PROJECT_SOURCE_DIR} ${CMAKE_CURRENT_SOURCE_DIR})
  string(MAKE_C_IDENTIFIER ${folder}_programs programs)
  if(NOT TARGET ${programs})
    add_custom_target(${programs} ALL)
  endif()
  add_dependencies(${programs} ${ARGN})
endfunction()

# The target `script_programs`, which tests/run -R builds for a script. Scripts share modules, and do not declare all
# that they start. So it has the whole default build, except for the programs that are tests themselves.
function(coord_define_script_programs)
  add_custom_target(script_programs)
  add_dependencies(script_programs installable)
  coord_find_targets(programs ${PROJECT_SOURCE_DIR} "EXECUTABLE|MODULE_LIBRARY")
  get_property(tests GLOBAL PROPERTY coord_test_programs)
  list(REMOVE_ITEM programs ${tests} coord-sim coord-exhaust)
  foreach(program IN LISTS programs)
    get_target_property(excluded ${program} EXCLUDE_FROM_ALL)
    get_target_property(folder ${program} SOURCE_DIR)
    get_directory_property(folder_excluded DIRECTORY ${folder} EXCLUDE_FROM_ALL)
    if(NOT excluded AND NOT folder_excluded)
      add_dependencies(script_programs ${program})
    endif()
  endforeach()
endfunction()

# coord_python_test(NAME SCRIPT [ARGUMENT...] [FIRST_TIER | TIMING]): an integration test on tests/support/harness.py,
# run by Debian's Python because it may need Debian's modules. Without a keyword it gets the label `slow`.
# It counts as skipped if any part of it was (`skip` in the harness).
function(coord_python_test name script)
  cmake_parse_arguments(arg "FIRST_TIER;TIMING" "" "" ${ARGN})
  coord_tests_run(coordd coordctl)
  add_test(NAME ${name} COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/${script} ${arg_UNPARSED_ARGUMENTS})
  if(arg_FIRST_TIER)
    set(tier first)
    set_tests_properties(${name} PROPERTIES LABELS integration COST 10)  # starts before the short tests
  elseif(arg_TIMING)
    set(tier timing)
    set_tests_properties(${name} PROPERTIES LABELS "integration;timing" RUN_SERIAL TRUE)
  else()
    set(tier slow)
    set_tests_properties(${name} PROPERTIES LABELS "integration;slow" COST 30)
  endif()
  set(variables COORD_BIN=${CMAKE_RUNTIME_OUTPUT_DIRECTORY} COORD_TEST_TIER=${tier}
                PYTHONPATH=${PROJECT_SOURCE_DIR}/tests/support)
  set_tests_properties(${name} PROPERTIES TIMEOUT 300 SKIP_RETURN_CODE 77 ENVIRONMENT "${variables}"
                       SKIP_REGULAR_EXPRESSION "\nOK [(]skipped=[0-9]+[)]")
endfunction()
