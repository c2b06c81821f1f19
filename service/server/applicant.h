// Runs in place of a Member that has a cluster file and no usable data, until applicant_step.h lets
// it found or join a cluster. Meanwhile it identifies itself on the peer port, is live but not
// ready, and refuses clients. It stores nothing before that step, and never votes.
//
// Loop thread.
#pragma once

#include <kj/async-io.h>

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "raft/base/result.h"
#include "schema/rpc/task.h"
#include "service/server/member.h"

namespace coord::service {

class Applicant final {
 public:
  // What the simulation does on disks of its own. All of it runs on a worker thread.
  struct Storage {
    // Both return the backup's id.
    std::function<Result<std::uint64_t>(const std::filesystem::path&)> verify_backup = {};
    std::function<Result<std::uint64_t>(const std::filesystem::path&, std::uint64_t attempt,
                                        const std::filesystem::path& state_directory)>
        restore = {};
    // Called when the files in the data directory have been deleted.
    std::function<void()> erase = [] {};
  };

  struct Parts {
    // Borrowed, so that the Member can take them over.
    kj::ConnectionReceiver* clients = nullptr;
    kj::ConnectionReceiver* peers = nullptr;
    std::span<ExtraPort> extra_ports = {};
    std::shared_ptr<MemberTls> tls = {};  // null if the configuration has no TLS
    std::optional<Error> unusable = {};   // why the data directory cannot be opened
    // From stamp_member_files(), before the files were judged. By default, as run() finds them.
    std::optional<std::string> stamp = {};
    Storage storage = {};
  };

  // Whether a member that has ended or failed to start with this error may become an applicant.
  static bool can_replace(const Error& error);
  // Restores real backups.
  static Storage real_storage(OpenDatabase open);

  Applicant(MemberEnvironment environment, const ServerConfig& config, Parts parts);
  ~Applicant();

  // Completes when the data directory has a new identity. The task must be dropped first. Errors:
  // kCancelled (the directory, or settings from the file, have changed: start again), kCorrupt (the
  // data's cluster is unknown), and those of the directory.
  rpc::Task<Status> run();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service
