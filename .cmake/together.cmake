# Groups of test programs or fixture libraries that are compiled as one object, which each of them then contains.
# Half of a small test's compile time goes into headers and templates that its neighbours need too.
# A program still lists and runs only its own tests (tests/support/main.cc).
#
# Only builds with full batches have groups. In the presets for editing, a target builds only what it needs.

# coord_compile_together(NAME TARGET...): one group, whose sources are in the order of the targets.
function(coord_compile_together name)
  if(NOT COORD_UNITY OR COORD_UNITY_SOURCES LESS 36 OR COORD_SANITIZE OR COORD_FUZZ)
    return()
  endif()
  add_library(${name} OBJECT EXCLUDE_FROM_ALL)
  set_target_properties(${name} PROPERTIES UNITY_BUILD_BATCH_SIZE 0)
  coord_compile_quickly(${name})
  foreach(target IN LISTS ARGN)
    coord_move_sources(${target} ${name})
    target_compile_definitions(${name} PRIVATE $<TARGET_PROPERTY:${target},COMPILE_DEFINITIONS>)
    target_compile_options(${name} PRIVATE $<FILTER:$<TARGET_PROPERTY:${target},COMPILE_OPTIONS>,INCLUDE,^-Wno->)
    get_target_property(own ${target} LINK_LIBRARIES)
    list(APPEND libraries ${own})
  endforeach()
  list(REMOVE_ITEM libraries ${ARGN})
  list(REMOVE_DUPLICATES libraries)
  foreach(target ${name} ${ARGN})
    target_link_libraries(${target} PRIVATE ${libraries})
  endforeach()
endfunction()

function(coord_move_sources target object)
  get_target_property(folder ${target} SOURCE_DIR)
  get_target_property(sources ${target} SOURCES)
  list(TRANSFORM sources PREPEND ${folder}/)
  target_sources(${object} PRIVATE ${sources})
  set_target_properties(${target} PROPERTIES SOURCES $<TARGET_OBJECTS:${object}>)
  get_target_property(type ${target} TYPE)
  if(type STREQUAL EXECUTABLE)
    target_sources(${target} PRIVATE $<TARGET_OBJECTS:test_main>)
    string(REPLACE ${PROJECT_SOURCE_DIR}/ "" sources "${sources}")
    list(TRANSFORM sources REPLACE ".+" "\"${target}:\\0\"")
    set_property(TARGET test_main APPEND PROPERTY OWNERS ${sources})
  endif()
endfunction()
