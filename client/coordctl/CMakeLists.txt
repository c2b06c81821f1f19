# The two libraries hold what can be tested without a cluster.
coord_library(coordctl_text SOURCES arguments.cc console.cc json.cc line_reader.cc password.cc
                                    record.cc suggestions.cc text.cc txn_parser.cc
              DEPS coord raft_base CapnProto::capnp-json nlohmann_json::nlohmann_json)
coord_library(coordctl_child SOURCES child.cc process_tree.cc signal_waiter.cc terminal_loan.cc
                                     watchdog.cc
              DEPS raft_base Threads::Threads)

# The files that include CLI11 come first, so that they share one unity batch.
add_executable(coordctl main.cc cli.cc cli_kv.cc cli_locks.cc cli_members.cc cli_security.cc
                        cli_snapshot.cc completion.cc cert.cc certificate.cc folder.cc
                        backup_io.cc input_file.cc output_file.cc partial_file.cc
                        cluster.cc context.cc kv.cc lease.cc lock_hold.cc
                        lock_inspect.cc member_add.cc members.cc roles.cc snapshot.cc transfer.cc
                        tree.cc txn.cc users.cc watch.cc)
target_link_libraries(coordctl PRIVATE coord coordctl_text coordctl_child service_backup
                                       OpenSSL::Crypto)
target_compile_definitions(coordctl PRIVATE COORD_VERSION="${PROJECT_VERSION}")
