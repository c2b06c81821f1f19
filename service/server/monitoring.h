// A member's metrics, readiness checks and statistics.
//
// A scrape runs on the loop, so it reads counters: its cost does not grow with keys, leases or
// locks.
#pragma once

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "raft/node/durable_log.h"
#include "raft/transport/transport.h"
#include "service/api/context.h"
#include "service/disk/disk_space.h"
#include "service/disk/scrubber.h"
#include "service/membership/local_membership.h"
#include "service/membership/roster.h"
#include "service/server/client_port.h"
#include "service/server/key_counter.h"
#include "service/server/loop_timing.h"
#include "service/store/store.h"
#include "service/tls/tls_trial.h"

namespace coord::service {

class Monitoring final {
 public:
  struct Dependencies {
    const State& state;
    const Store& store;
    const raft::WriterLog& log;
    const Scrubber& scrubber;
    const DiskSpace& space;
    const raft::Node& node;
    raft::Transport& transport;
    const LocalMembership& membership;
    const Roster* roster;  // null without a cluster file
    const MemberTls& tls;
    const TlsTrial& tls_trial;
    KeyCounter& keys;
    Context& api;
    const ClientPort& clients;
    const http::Server& http;
    const etcd::Server& etcd;
    const zookeeper::Server& zookeeper;
    const frontend::MemoryBudget& client_memory;
    Clock clock;
    std::function<DurationHistogram()> turn_durations;  // see MemberEnvironment
    std::function<bool()> wants_etcd_metrics;
    std::function<milliseconds()> clock_skew;  // see PeerClocks
  };

  explicit Monitoring(Dependencies dependencies) : deps_(std::move(dependencies)) {}

  std::string metrics(const http::PrefixFilter& may_see);
  rpc::Task<std::vector<http::Check>> readiness();
  // These three are as in HostProcess.
  void report(schema::MemberStatus::Builder out) const;
  void report(schema::MemberCondition::Builder out) const;
  std::vector<std::string> warnings() const;
  // Takes the longest loop turn since the previous call, and logs it if it was a stall.
  void record_turn(Duration longest);

 private:
  std::uint64_t uptime_ms() const;

  const Dependencies deps_;
  const Instant started_ = deps_.clock.now();
  StallTracker stalls_;
  std::map<std::string, Instant> elections_;  // when a scrape last saw each with a leader
};

}  // namespace coord::service
