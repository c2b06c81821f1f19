# The target `static`: coordd and coordctl in the build's folder `static`. They have the same objects as those in
# `bin`, linked against the static libraries that `sysroot` provides.
# The linker warns that getaddrinfo and dlopen need shared libraries; host.cc keeps them from loading any.
set(sysroot ${PROJECT_SOURCE_DIR}/build/sysroot/${CMAKE_SYSTEM_PROCESSOR})
set(libraries ${sysroot}/usr/lib/${CMAKE_SYSTEM_PROCESSOR}-linux-gnu)

add_custom_target(static)
foreach(program coordd coordctl)
  get_target_property(first_objects ${program} SOURCES)
  list(FILTER first_objects INCLUDE REGEX TARGET_OBJECTS)
  get_target_property(dependencies ${program} LINK_LIBRARIES)
  list(FILTER dependencies EXCLUDE REGEX libjemalloc)  # not in the sysroot: releases have mimalloc
  add_executable(${program}_static ${first_objects} $<TARGET_OBJECTS:${program}> host.cc)
  target_link_libraries(${program}_static PRIVATE ${dependencies})
  target_link_options(${program}_static PRIVATE -static-pie --sysroot=${sysroot} -B${libraries} -L${libraries}
                      LINKER:--wrap=X509_get_default_cert_file)
  set_target_properties(${program}_static PROPERTIES
    OUTPUT_NAME ${program}
    COORD_STATIC ON
    RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/static
    CXX_LINKER_LAUNCHER ${CMAKE_CURRENT_SOURCE_DIR}/link
    LINK_DEPENDS ${sysroot}/inputs
    SKIP_BUILD_RPATH ON
    DISABLE_PRECOMPILE_HEADERS ON)
  add_dependencies(static ${program}_static)
endforeach()
