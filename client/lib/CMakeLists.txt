coord_library(coord SOURCES
  callbacks.cc
  routing/calls.cc
  client.cc
  routing/connection.cc
  routing/convert.cc
  core.cc
  routing/directory.cc
  engine.cc
  handles.cc
  holds/implied_guards.cc
  live_watch.cc
  locks.cc
  loops/view.cc
  perform/keys.cc
  perform/locks.cc
  pipeline.cc
  reads.cc
  sessions.cc
  start.cc
  values.cc
  watches.cc
  write_codec.cc
  writes.cc
  COLD
  holds/deadline_watchdog.cc
  loops/group.cc
  loops/work.cc
  loops/worker.cc
  routing/directory_cluster_check.cc
  routing/directory_discovery.cc
  routing/directory_login_file.cc
  routing/directory_logins.cc
  routing/directory_redial.cc
  routing/directory_spares.cc
  routing/directory_stay.cc
  routing/login_file.cc
  routing/logins.cc
  routing/rivals.cc
  perform/auth.cc
  perform/cluster.cc
  perform/jobs.cc
  perform/membership.cc
  renewals.cc
  DEPS schema schema_rpc raft_base Threads::Threads)
add_library(coord::coord ALIAS coord)
target_include_directories(coord PUBLIC $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/client/include>)
target_compile_definitions(coord PUBLIC ${COORD_ASIO_DEFINITIONS})

# Installs one archive with the library and its internal dependencies, the headers, and the files
# for find_package(coord) and pkg-config.
include(CMakePackageConfigHelpers)
include(GNUInstallDirs)

add_library(coord_installed STATIC $<TARGET_OBJECTS:coord> $<TARGET_OBJECTS:coord_cold> $<TARGET_OBJECTS:schema>
                                   $<TARGET_OBJECTS:schema_rpc> $<TARGET_OBJECTS:raft_base>)
set_target_properties(coord_installed PROPERTIES
  OUTPUT_NAME coord EXPORT_NAME coord LINKER_LANGUAGE CXX
  ARCHIVE_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/installed)
target_link_libraries(coord_installed INTERFACE
  CapnProto::capnp-rpc fmt::fmt OpenSSL::SSL OpenSSL::Crypto Threads::Threads stdc++exp)
target_compile_definitions(coord_installed INTERFACE ${COORD_ASIO_DEFINITIONS})
target_compile_features(coord_installed INTERFACE cxx_std_23)
# Types that the public headers share with the server are installed under coord/base.
target_include_directories(coord_installed INTERFACE
  $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>
  $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}/coord/base>)

install(TARGETS coord_installed EXPORT coord-targets
        ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR} COMPONENT dev)
install(DIRECTORY ${PROJECT_SOURCE_DIR}/client/include/coord
        DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT dev)
foreach(header check error result strong types)
  install(FILES ${PROJECT_SOURCE_DIR}/raft/base/${header}.h
          DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/coord/base/raft/base COMPONENT dev)
endforeach()
install(FILES ${PROJECT_SOURCE_DIR}/schema/records.h ${PROJECT_SOURCE_DIR}/schema/jobs.h
        DESTINATION ${CMAKE_INSTALL_INCLUDEDIR}/coord/base/schema COMPONENT dev)

set(package_dir ${CMAKE_INSTALL_LIBDIR}/cmake/coord)
configure_package_config_file(install/coord-config.cmake.in coord-config.cmake
                              INSTALL_DESTINATION ${package_dir})
write_basic_package_version_file(coord-config-version.cmake COMPATIBILITY SameMajorVersion)
install(EXPORT coord-targets NAMESPACE coord:: DESTINATION ${package_dir} COMPONENT dev)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/coord-config.cmake
              ${CMAKE_CURRENT_BINARY_DIR}/coord-config-version.cmake
        DESTINATION ${package_dir} COMPONENT dev)

# The prefix is relative to the .pc file, so that the installation is relocatable.
set(prefix_from_pc /prefix)
cmake_path(RELATIVE_PATH prefix_from_pc BASE_DIRECTORY /prefix/${CMAKE_INSTALL_LIBDIR}/pkgconfig)
list(TRANSFORM COORD_ASIO_DEFINITIONS PREPEND -D OUTPUT_VARIABLE definitions)
list(JOIN definitions " " definitions)
configure_file(install/coord.pc.in coord.pc @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/coord.pc
        DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig COMPONENT dev)
