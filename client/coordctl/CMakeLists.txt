# The libraries hold what can be tested without a cluster.
coord_library(coordctl_text
  SOURCES cli/arguments.cc cli/suggestions.cc commands/txn_parser.cc
          io/console.cc io/password.cc io/record.cc io/text.cc
  DEPS coord raft_base service_store nlohmann_json::nlohmann_json)
coord_library(coordctl_rights
  SOURCES rights/file_printer.cc rights/file_reader.cc rights/plan.cc rights/rights.cc
          rights/yaml_tree.cc
  DEPS coordctl_text service_state PkgConfig::YAML)
coord_library(coordctl_child
  SOURCES process/child.cc process/enclosing_hold.cc process/process_tree.cc
          process/signal_waiter.cc process/terminal_loan.cc process/watchdog.cc
  DEPS raft_base CapnProto::kj Threads::Threads)

# The files that include CLI11 come first, so that they share one unity batch.
add_executable(coordctl
  main.cc cli/cli.cc cli/cli_kv.cc cli/cli_locks.cc cli/cli_members.cc cli/cli_security.cc
  cli/cli_snapshot.cc cli/cli_activity.cc cli/cli_jobs.cc cli/completion.cc
  certificates/authority.cc certificates/cert.cc certificates/certificate.cc certificates/init.cc
  certificates/user_login.cc io/new_files.cc
  io/folder.cc io/backup_folder.cc io/backup_io.cc io/input_file.cc io/output_file.cc
  io/partial_file.cc io/temporary_folder.cc context.cc
  commands/cluster.cc commands/config.cc commands/kv.cc commands/lease.cc commands/listing.cc
  commands/lock_hold.cc commands/group_inspect.cc commands/group_join.cc commands/job_inspect.cc
  commands/lock_inspect.cc commands/member_add.cc commands/members.cc commands/roles.cc
  commands/snapshot.cc commands/transfer.cc commands/tree.cc commands/txn.cc commands/users.cc
  commands/logins.cc commands/activity.cc commands/events.cc commands/watch.cc
  commands/archive.cc commands/follow.cc
  commands/etcd_password.cc commands/zookeeper_files.cc rights/auth_file.cc)
target_link_libraries(coordctl PRIVATE coord coordctl_text coordctl_child service_archive service_etcd_snapshot
                      coordctl_rights service_settings_file service_zookeeper_import OpenSSL::Crypto)
target_link_options(coordctl PRIVATE LINKER:--gc-sections)
target_compile_definitions(coordctl PRIVATE COORD_VERSION="${PROJECT_VERSION}")
