// Tries new connections to the peers after the TLS files were replaced.
//
// Open connections outlive the files that they were made with, and only the other side knows what
// it trusts. Without a trial, files that do not match those of a peer would show only at the next
// restart. Loop thread.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "schema/rpc/task.h"

namespace coord::service {

class TlsTrial final {
 public:
  // `network` dials peer ports with the current files.
  TlsTrial(kj::Network& network, kj::Timer& timer) : network_(network), timer_(timer) {}
  TlsTrial(const TlsTrial&) = delete;

  // Call it a few times per second. Starts a trial if `reloads` has changed, and repeats one that
  // has failed. `peers` maps the names of the other members to their addresses.
  void poll(std::uint64_t reloads, std::map<std::string, std::string> peers);

  // Which peer the last trial failed with, and why. Empty if it succeeded. A peer that does not
  // answer is no failure.
  const std::string& failure() const { return failure_; }

 private:
  rpc::Task<void> run(std::map<std::string, std::string> peers);
  rpc::Task<void> connect(std::string address);

  kj::Network& network_;
  kj::Timer& timer_;
  std::uint64_t reloads_ = 0;  // as of the last trial
  std::string failure_;
  bool is_running_ = false;
  std::optional<rpc::Task<void>> running_;
};

}  // namespace coord::service
