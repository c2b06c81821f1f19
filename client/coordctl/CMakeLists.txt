# What needs no cluster, the commands, and the program.
coord_library(coordctl_text SOURCES arguments.cc console.cc json.cc text.cc txn_text.cc
              DEPS coord raft_base CapnProto::capnp-json)
coord_library(coordctl_child SOURCES child.cc interrupts.cc watchdog.cc DEPS raft_base Threads::Threads)
coord_library(coordctl_commands
              SOURCES cli.cc cli_holds.cc cli_keys.cc cli_members.cc cli_parts.cc cli_snapshot.cc
                      cluster.cc completion.cc context.cc hold.cc kv.cc lease.cc locks.cc
                      member_add.cc members.cc snapshot.cc txn.cc watch.cc
              DEPS coord coordctl_text coordctl_child service_backup)
target_compile_definitions(coordctl_commands PRIVATE COORD_VERSION="${PROJECT_VERSION}")

# The headers of libcoord alone make no program.
get_target_property(coord_type coord TYPE)
if(NOT coord_type STREQUAL "INTERFACE_LIBRARY")
  add_executable(coordctl main.cc)
  target_link_libraries(coordctl PRIVATE coordctl_commands)
endif()
