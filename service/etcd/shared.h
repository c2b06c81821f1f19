// What the calls of all connections share. Loop thread.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "schema/model.h"
#include "service/api/endpoint.h"
#include "service/etcd/range_memory.h"

namespace coord::service::etcd {

// The version of etcd that Coord reports. Clients parse it, and enable features by it:
// kube-apiserver needs 3.5.13 to serve consistent reads from its cache.
inline constexpr std::string_view kEtcdVersion = "3.5.21";

inline constexpr ProtocolProfile kProfile{.name = kExtendedProtocol,
                                          .feature_level = kExtendedLevel,
                                          .extended = true,
                                          .keeps_certificate_name = true,
                                          .password_only_gets_token = true,
                                          .ignores_invalid_token = true,
                                          .watch_waits_for_leader = true,
                                          .serial_watches = true};

struct Options {
  RequestLimits limits;  // as extended_limits() returns them
  std::string peer_scheme = "http";
  // This member's, for clients that may not list the members, and for a list that lacks its URL.
  std::string name = {};
  std::string client_url = {};
  RangeMemory::Limits range_memory = {};
};

// Must be destroyed before the services that `connect` returns.
class Shared final : private kj::TaskSet::ErrorHandler {
 public:
  Shared(Options given, Endpoint provided)
      : options(std::move(given)), endpoint(std::move(provided)), tasks_(*this) {}
  ~Shared() noexcept {}

  kj::Timer& timer() const { return endpoint.clock.timer; }
  // For work that must go on after its call has been cancelled. Its failure is ignored.
  void detach(kj::Promise<void> task) { tasks_.add(kj::mv(task)); }

  const Options options;
  const Endpoint endpoint;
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
