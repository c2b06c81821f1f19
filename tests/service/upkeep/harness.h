// Members with lease keepers, in virtual time. Each applies the log at its own pace, and the leader
// may propose. The log is a fake: a proposal commits when the test says so.
#pragma once

#include <gtest/gtest.h>
#include <kj/timer.h>

#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "schema/rpc/sync.h"
#include "service/replica/cluster_clock.h"
#include "service/state/command_reader.h"
#include "service/state/lease_time.h"
#include "service/upkeep/lease_keeper.h"

namespace coord::service {

struct Grant {
  LeaseId lease;
  milliseconds ttl{0};
  std::uint64_t attached_keys = 0;
  Stamp stamp = {};
};
using LogEntry = std::variant<Grant, Bytes>;

// The lease part of one member's state.
class LeaseTwin final : public LeaseSource {
 public:
  std::optional<Terms> terms(LeaseId lease) const override {
    const auto found = leases_.find(lease);
    if (found == leases_.end()) return std::nullopt;
    Terms terms = found->second;
    terms.renewed_clock_ms = renewed_clock_ms_.at(lease);
    return terms;
  }
  void each(const Visit& visit) const override {
    for (const auto& [lease, terms] : leases_) visit(lease, terms.ttl, renewed_clock_ms_.at(lease));
  }
  std::uint64_t clock_ms() const override { return clock_ms_; }
  const LeaseTime& lease_time() const override { return time_; }
  std::optional<std::uint64_t> locks_due_ms() const override { return std::nullopt; }
  bool has(std::uint64_t lease) const { return leases_.contains(LeaseId(lease)); }
  std::size_t size() const { return leases_.size(); }

  // As a restore does, and as loading a state below kLeaseTimeLevel does.
  void start_ttls_again() { time_.started_ms = clock_ms_; }

  // `keeper` is null while a restart replays the log.
  CommandResults apply(const LogEntry& entry, LeaseKeeper* keeper) {
    CommandResults results;
    applied_ = applied_.next();
    if (const Grant* grant = std::get_if<Grant>(&entry)) {
      advance({.wall_ms = grant->stamp.wall_ms, .clock_ms = grant->stamp.clock_ms});
      leases_[grant->lease] = {grant->ttl, applied_, grant->attached_keys};
      renewed_clock_ms_[grant->lease] = clock_ms_;
      if (keeper != nullptr) keeper->on_lease_granted(grant->lease, grant->ttl);
      return results;
    }
    CommandReader reader(std::get<Bytes>(entry));
    const auto command = reader.get();
    advance({.wall_ms = command.getStampMs(), .clock_ms = command.getClockMs()});
    if (command.isCompact()) return results;
    if (command.isRenew()) {
      for (const auto id : command.getRenew()) {
        results.renewed.push_back(renew(LeaseId(id), keeper));
      }
    } else {
      EXPECT_TRUE(command.isExpire());
      for (const auto expiry : command.getExpire()) {
        expire(LeaseId(expiry.getLease()), Index(expiry.getRenewedAt()), keeper);
      }
    }
    return results;
  }

 private:
  void advance(LeaseTime::Reading now) {
    if (now.clock_ms < clock_ms_) return;
    clock_ms_ = now.clock_ms;
    time_.advance(now);
  }
  std::optional<milliseconds> renew(LeaseId lease, LeaseKeeper* keeper) {
    const auto found = leases_.find(lease);
    if (found == leases_.end()) return std::nullopt;
    found->second.renewed_at = applied_;
    renewed_clock_ms_[lease] = clock_ms_;
    if (keeper != nullptr) keeper->on_lease_renewed(lease);
    return found->second.ttl;
  }
  void expire(LeaseId lease, Index renewed_at, LeaseKeeper* keeper) {
    const auto found = leases_.find(lease);
    if (found == leases_.end() || found->second.renewed_at != renewed_at) return;
    leases_.erase(found);
    if (keeper != nullptr) keeper->on_lease_ended(lease);
  }

  std::map<LeaseId, Terms> leases_;
  std::map<LeaseId, std::uint64_t> renewed_clock_ms_;
  Index applied_;
  std::uint64_t clock_ms_ = 0;
  LeaseTime time_;
};

// One member: its state, its keeper, and what it has proposed.
class LeaseMember final : private LeaderLog {
 public:
  struct Proposal {
    Bytes command;
    Instant deadline;
    kj::Own<kj::PromiseFulfiller<Result<CommandResults>>> answer;
  };

  explicit LeaseMember(kj::Timer& timer, LeaseKeeperOptions options = {})
      : timer_(timer), options_(options) {
    restart();
  }

  // Restarts the process, keeping its state.
  void restart() {
    proposals.clear();
    keeper = nullptr;
    barriers.clear();
    LeaderLog& log = *this;
    keeper = std::make_unique<LeaseKeeper>(leases, log, timer_, options_);
  }
  CommandResults apply(const LogEntry& entry) { return leases.apply(entry, keeper.get()); }
  void confirm() {
    clock_.restart();
    keeper->on_fact(raft::LeadershipConfirmed{Term(1)});
  }
  Stamp stamp() override {
    const Instant now(nanoseconds((timer_.now() - kj::origin<kj::TimePoint>()) / kj::NANOSECONDS));
    return {.wall_ms = static_cast<std::uint64_t>(now.time_since_epoch() / milliseconds(1)),
            .clock_ms = clock_.read(now, leases.clock_ms()),
            .level = kFeatureLevel};
  }
  // As a proposal does that waits while nothing commits. Lasts until confirm().
  void stall_clock() { clock_.on_proposed(from_kj(timer_.now()), Index(1)); }
  void step_down() { keeper->on_fact(raft::SteppedDown{Term(1), true}); }

  // The oldest proposal becomes an entry, and is applied here.
  void commit_one() {
    ASSERT_FALSE(proposals.empty());
    Proposal proposal = std::move(proposals.front());
    proposals.pop_front();
    proposal.answer->fulfill(apply(proposal.command));
  }
  void refuse_one(ErrorCode code) {
    ASSERT_FALSE(proposals.empty());
    Proposal proposal = std::move(proposals.front());
    proposals.pop_front();
    proposal.answer->fulfill(make_error(code, "refused"));
  }

  LeaseTwin leases;
  std::unique_ptr<LeaseKeeper> keeper;
  std::deque<Proposal> proposals;
  bool commit_at_once = false;
  std::vector<Bytes> committed;
  // Commands that only record the clock bypass `proposals` and `committed`, unless this is false.
  bool record_clock_at_once = true;
  std::size_t clock_commands = 0;
  bool current = true;
  bool refuses = false;
  std::vector<kj::Own<kj::PromiseFulfiller<bool>>> barriers;

 private:
  Result<Appended> append(Bytes command, Instant deadline) override {
    if (refuses) return make_error(ErrorCode::kOverloaded, "refused");
    return Appended{Term(1), commit(std::move(command), deadline)};
  }
  bool is_current() const override { return current; }
  kj::Promise<bool> confirm_leadership(Term) override {
    auto paf = kj::newPromiseAndFulfiller<bool>();
    barriers.push_back(kj::mv(paf.fulfiller));
    return kj::mv(paf.promise);
  }
  kj::Promise<Result<CommandResults>> commit(Bytes command, Instant deadline) override {
    if (record_clock_at_once && CommandReader(command).get().isCompact()) {
      ++clock_commands;
      return Result<CommandResults>(apply(command));
    }
    if (commit_at_once) {
      committed.push_back(command);
      return Result<CommandResults>(apply(command));
    }
    auto paf = kj::newPromiseAndFulfiller<Result<CommandResults>>();
    proposals.push_back({std::move(command), deadline, kj::mv(paf.fulfiller)});
    return kj::mv(paf.promise);
  }

  kj::Timer& timer_;
  LeaseKeeperOptions options_;
  ClusterClock clock_;
};

// Virtual time. A step is one turn of the loop, and never runs long unless the test stalls it.
class VirtualTime {
 public:
  VirtualTime() : scope(loop), timer(kj::origin<kj::TimePoint>() + 100 * kj::SECONDS) {}

  void advance(milliseconds by) {
    const kj::TimePoint end = timer.now() + by.count() * kj::MILLISECONDS;
    scope.poll();
    while (timer.now() < end) {
      kj::TimePoint next = std::min(end, timer.now() + 10 * kj::MILLISECONDS);
      KJ_IF_MAYBE (event, timer.nextEvent()) next = std::min(next, std::max(*event, timer.now()));
      timer.advanceTo(next);
      scope.poll();
    }
  }
  // Simulates a process that was stopped for that long.
  void stall(milliseconds by) {
    timer.advanceTo(timer.now() + by.count() * kj::MILLISECONDS);
    scope.poll();
  }
  Instant now() const {
    return Instant(nanoseconds((timer.now() - kj::origin<kj::TimePoint>()) / kj::NANOSECONDS));
  }

  kj::EventLoop loop;
  kj::WaitScope scope;
  kj::TimerImpl timer;
};

// The result of a renew() call.
class RenewCall {
 public:
  RenewCall(LeaseMember& member, std::vector<std::uint64_t> leases,
            LeaseKeeper::Pace pace = LeaseKeeper::Pace::kBatched)
      : promise_(member.keeper->renew(ids(leases), pace)
                     .then([this](auto&& result) { answer = kj::mv(result); })
                     .eagerlyEvaluate(nullptr)) {}
  RenewCall(const RenewCall&) = delete;

  bool answered() const { return answer.has_value(); }

  std::optional<Result<std::vector<LeaseKeeper::Renewal>>> answer;

 private:
  static std::vector<LeaseId> ids(const std::vector<std::uint64_t>& leases) {
    std::vector<LeaseId> ids;
    for (const std::uint64_t lease : leases) ids.push_back(LeaseId(lease));
    return ids;
  }
  kj::Promise<void> promise_;
};

}  // namespace coord::service
