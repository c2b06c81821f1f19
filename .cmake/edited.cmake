# Compiles recently edited sources outside their unity batches. Include this after the last target is defined.
#
# An edit of a source in a batch makes the build configure again, which takes that source out. A commit does not put
# it back, because that would compile the batch again.

# Gives the target the batches that CMake would, but as named groups: then no source shifts when another leaves.
# Appends the sources that are not generated to the list `written`.
function(coord_name_batches target)
  get_target_property(folder ${target} SOURCE_DIR)
  get_target_property(sources ${target} SOURCES)
  list(FILTER sources INCLUDE REGEX "\\.(cc|c\\+\\+)$")
  set(position 0)
  foreach(source IN LISTS sources)
    cmake_path(ABSOLUTE_PATH source BASE_DIRECTORY ${folder} NORMALIZE)
    math(EXPR batch "${position} / ${COORD_UNITY_SOURCES}")
    math(EXPR position "${position} + 1")
    set_source_files_properties(${source} TARGET_DIRECTORY ${target} PROPERTIES UNITY_GROUP ${batch})
    cmake_path(IS_PREFIX PROJECT_BINARY_DIR ${source} is_generated)
    if(NOT is_generated)
      list(APPEND written ${source})
    endif()
  endforeach()
  set_target_properties(${target} PROPERTIES UNITY_BUILD_MODE GROUP)
  return(PROPAGATE written)
endfunction()

block()
  coord_find_targets(targets ${PROJECT_SOURCE_DIR} "STATIC_LIBRARY|OBJECT_LIBRARY|EXECUTABLE")
  set(written "")
  foreach(target IN LISTS targets)
    coord_name_batches(${target})
  endforeach()

  set(record ${PROJECT_BINARY_DIR}/edited_sources)  # the newest first; its time is that of the last configuration
  if(NOT EXISTS ${record})
    file(TOUCH ${record})
  endif()
  file(READ ${record} alone)
  set(edited "")
  foreach(source IN LISTS written)
    if(NOT source IN_LIST alone AND NOT ${record} IS_NEWER_THAN ${source})
      list(APPEND edited ${source})
    endif()
  endforeach()
  list(LENGTH edited count)
  if(count LESS_EQUAL 4)  # more are a pull or a sweep, which batches compile sooner
    list(PREPEND alone ${edited})
    list(SUBLIST alone 0 16 alone)  # each of them adds to the time after an edit of a header
  endif()
  file(WRITE ${record} "${alone}")

  set_source_files_properties(${alone} TARGET_DIRECTORY ${targets} PROPERTIES SKIP_UNITY_BUILD_INCLUSION ON)
  list(REMOVE_ITEM written ${alone})
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${written})
endblock()
