// Members with lease keepers, in virtual time. Each applies the log at its own pace, and the leader
// may propose. The log is a fake: a proposal commits when the test says so.
#pragma once

#include <gtest/gtest.h>
#include <kj/timer.h>

#include <deque>
#include <map>
#include <memory>
#include <vector>

#include "service/replica/lease_keeper.h"
#include "service/state/command_reader.h"

namespace coord::service {

struct Grant {
  LeaseId lease;
  milliseconds ttl{0};
  std::uint64_t attached_keys = 0;
};
using LogEntry = std::variant<Grant, Bytes>;

// The lease part of one member's state.
class LeaseTwin final : public LeaseSource {
 public:
  std::optional<Terms> terms(LeaseId lease) const override {
    const auto found = leases_.find(lease);
    if (found == leases_.end()) return std::nullopt;
    return found->second;
  }
  void each(const std::function<void(LeaseId, milliseconds)>& visit) const override {
    for (const auto& [lease, terms] : leases_) visit(lease, terms.ttl);
  }
  bool has(std::uint64_t lease) const { return leases_.contains(LeaseId(lease)); }
  std::size_t size() const { return leases_.size(); }

  // `keeper` is null while a restart replays the log.
  CommandResults apply(const LogEntry& entry, LeaseKeeper* keeper) {
    CommandResults results;
    applied_ = applied_.next();
    if (const Grant* grant = std::get_if<Grant>(&entry)) {
      leases_[grant->lease] = {grant->ttl, applied_, grant->attached_keys};
      if (keeper != nullptr) keeper->on_lease_granted(grant->lease, grant->ttl);
      return results;
    }
    CommandReader reader(std::get<Bytes>(entry));
    const auto command = reader.get();
    EXPECT_EQ(command.getVersion(), 1);
    EXPECT_EQ(command.getStampMs(), 1234u);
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
  std::optional<milliseconds> renew(LeaseId lease, LeaseKeeper* keeper) {
    const auto found = leases_.find(lease);
    if (found == leases_.end()) return std::nullopt;
    found->second.renewed_at = applied_;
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
  Index applied_;
};

// One member: its state, its keeper, and what it has proposed.
class LeaseMember final : private Committer {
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
    Committer& committer = *this;
    keeper = std::make_unique<LeaseKeeper>(leases, committer, timer_, options_);
  }
  CommandResults apply(const LogEntry& entry) { return leases.apply(entry, keeper.get()); }
  void confirm() { keeper->on_fact(raft::LeadershipConfirmed{Term(1)}); }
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

 private:
  Stamp stamp() override { return {.wall_ms = 1234, .clock_ms = 0}; }
  kj::Promise<Result<CommandResults>> commit(Bytes command, Instant deadline) override {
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
