// What the calls of all connections share. Loop thread.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "service/api/api.h"
#include "service/etcd/range_memory.h"

namespace coord::service::etcd {

// The version of etcd that Coord reports. Clients parse it, and enable features by it:
// kube-apiserver needs 3.5.13 to serve consistent reads from its cache.
inline constexpr std::string_view kEtcdVersion = "3.5.21";

struct Options {
  RequestLimits limits;  // as for_etcd() returns them
  std::string peer_scheme = "http";
  // This member's, for clients that may not list the members, and for a list that lacks its URL.
  std::string name = {};
  std::string client_url = {};
  RangeMemory::Limits range_memory = {};
};

struct Dependencies {
  Clock clock;
  // The bootstrap capability for one login.
  std::function<schema::Coord::Client(ClientPeer)> connect;
  // Whether this member knows a leader.
  std::function<bool()> has_leader;
  // Fails while this member's state is below kEtcdLevel.
  std::function<Status()> check_level = [] { return Status::success(); };
};

// Must be destroyed before the services that `connect` returns.
class Shared final : private kj::TaskSet::ErrorHandler {
 public:
  Shared(Options given, Dependencies provided)
      : options(std::move(given)), dependencies(std::move(provided)), tasks_(*this) {}
  ~Shared() noexcept {}

  kj::Timer& timer() const { return dependencies.clock.timer; }
  // For work that must go on after its call has been cancelled. Its failure is ignored.
  void detach(kj::Promise<void> task) { tasks_.add(kj::mv(task)); }

  const Options options;
  const Dependencies dependencies;
  // The newest revision of a write that was acknowledged here, but that this member may not have
  // applied yet, or 0: see await_own_writes().
  std::uint64_t unapplied_revision = 0;
  // When MemberList stops waiting for the members' URLs: see await_urls().
  std::optional<Instant> urls_due;
  RangeMemory range_memory{options.range_memory, timer()};
  RememberedCounts range_counts;

 private:
  void taskFailed(kj::Exception&&) override {}

  kj::TaskSet tasks_;
};

}  // namespace coord::service::etcd
