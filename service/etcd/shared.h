// What the calls of all connections share. Loop thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "schema/model.h"
#include "service/api/endpoint.h"
#include "service/etcd/remembered_counts.h"
#include "service/etcd/version.h"
#include "service/frontend/context.h"
#include "service/frontend/event_cache.h"
#include "service/frontend/memory_budget.h"

namespace coord::service::etcd {

inline constexpr ProtocolProfile kProfile{.etcd = true,
                                          .keeps_certificate_name = true,
                                          .password_only_gets_token = true,
                                          .ignores_invalid_token = true,
                                          .watch_waits_for_leader = true,
                                          .serial_watches = true,
                                          .direct_watches = true,
                                          .resumes_quiet_watches = true,
                                          .watch_omits_compacted_previous = true,
                                          .snapshot_format = SnapshotFormat::kEtcd};

struct Options {
  RequestLimits limits;  // as etcd_limits() returns them
  std::string peer_scheme = "http";
  // This member's, for clients that may not list the members, and for a list that lacks its URL.
  std::string name = {};
  std::string client_url = {};
  std::function<bool()> is_learner = [] { return false; };
  std::uint32_t streams_max = UINT32_MAX;  // on one connection, if below the transport's own limit
  Version version = kEtcdVersion;
};

class Shared final : public frontend::Context {
 public:
  Shared(Options given, Endpoint& provided, frontend::MemoryBudget& budget)
      : Context(provided, given.limits), options(std::move(given)), memory(budget) {}
  ~Shared() noexcept override { cancel_detached(); }

  void set_limits(const RequestLimits& limits) { request_limits = options.limits = limits; }

  Options options;
  frontend::MemoryBudget& memory;
  frontend::EventCache events{timer(), memory};
  // When MemberList stops waiting for the members' URLs: see await_urls().
  std::optional<Instant> urls_due;
  rpc::FifoMutex range_turn;  // see RangeReader
  RememberedCounts range_counts;
  std::size_t withdrawals = 0;  // keys of failed lock waits that are yet to be removed
  bool was_called = false;      // by any client
};

}  // namespace coord::service::etcd
