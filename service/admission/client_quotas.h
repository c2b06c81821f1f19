// Quotas on the clients of one member: connections, watches, and operations per second. A
// client is a user or, without a login, a host address.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/hash.h"
#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/base/types.h"
#include "service/admission/pools.h"
#include "service/admission/quota_lists.h"
#include "service/admission/request_limits.h"

namespace coord::service {

// All refusals are kOverloaded, with a time to retry.
class ClientQuotas final {
  struct Count;
  struct Release {
    void operator()(Count* count) const;
  };
  struct ReleaseOwn {
    void operator()(Count* count) const;
  };

 public:
  // Counts as one connection or watch until it is destroyed. May outlive the quotas.
  using UniqueSlot = std::unique_ptr<Count, Release>;
  using Slot = std::shared_ptr<void>;
  // Counts only for its client, not towards the member's total.
  using OwnSlot = std::unique_ptr<Count, ReleaseOwn>;

  ClientQuotas(const ClientLimits& limits, std::function<Instant()> now);
  // Connections and watches beyond a new limit stay open. Ignores the lists of rates.
  void set_limits(const ClientLimits& limits);
  // Ignores other settings than those lists.
  void change(const QuotaChange& change);
  // The rate that they give to "user NAME" or to an address. Zero: none.
  std::uint64_t own_rate(std::string_view client) const;

  // At the member's limit, these succeed if `holder` can make room. The caller makes the PoolClaim.
  Result<UniqueSlot> add_connection(const std::string& client, PoolHolder* holder) {
    return add(connections_, client, holder);
  }
  Result<UniqueSlot> add_watch(const std::string& client, PoolHolder* holder = nullptr) {
    return add(watches_, client, holder);
  }
  // Admits `factor` times the limit.
  Result<OwnSlot> add_own_watch(const std::string& client, std::uint64_t factor) {
    return add_own(watches_, client, factor);
  }
  // A client may burst one second's worth of operations. A call is admitted whole if at least one
  // operation is left, and the client then waits until the debt is paid, so that no batch is too
  // large. `address` is the client's HOST:PORT.
  enum class WhenUsedUp : std::uint8_t { kRefuse, kOwe };
  Status take_operations(const std::string& client, std::size_t operations,
                         std::string_view address = {}, std::string_view program = {},
                         WhenUsedUp when_used_up = WhenUsedUp::kRefuse);
  // For releases beyond the rates (api/writes/releases.h). Each hold has one pass in 10 s. Releases
  // without one share their client's spare allowance of one a second, with a burst of four.
  bool take_pass(std::uint64_t hold) { return take_exemption(hold, {}, seconds(10)); }
  bool take_spare(std::string_view client, std::size_t operations) {
    return take_exemption(hash64(client), seconds(3), seconds(operations));
  }

  // Null: of all users and hosts.
  std::vector<QuotaUsage> usage(const QuotaScope* scope = nullptr) const;

 private:
  struct Slots;
  static Result<UniqueSlot> add(const std::shared_ptr<Slots>& slots, const std::string& client,
                                PoolHolder* holder);
  static Result<OwnSlot> add_own(const std::shared_ptr<Slots>& slots, const std::string& client,
                                 std::uint64_t factor = 1);
  // The quota of one user, host, connection, or program at a host.
  struct OwnRate {
    QuotaUsage shown;  // without `used`
    Instant full_at{};
  };
  bool take_exemption(std::uint64_t bucket, Duration debt_max, Duration cost);
  void forget_idle_clients(Instant now);

  const std::shared_ptr<Slots> connections_;
  const std::shared_ptr<Slots> watches_;
  QuotaUsage rate_{.name = "max-client-rate"};             // without `used`
  std::map<std::string, OwnRate, std::less<>> own_rates_;  // by client
  const std::function<Instant()> now_;
  // A token bucket, stored as the time at which the client's bucket is full again.
  std::map<std::string, Instant> full_at_;
  std::map<std::uint64_t, Instant> exemptions_;  // likewise, by the hash of a hold or client
  std::size_t forget_at_size_ = 0;
};

}  // namespace coord::service
