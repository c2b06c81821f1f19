// The leader's part of PrefixQuotas: what a write would add, and whether that fits.
#include <algorithm>
#include <bit>
#include <utility>

#include "raft/base/printable.h"
#include "schema/tree.h"
#include "service/admission/prefix_quotas.h"
#include "service/state/command_reader.h"
#include "service/state/groups/groups.h"
#include "service/state/tree/acl.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

// The length of a sequential node's number.
constexpr std::size_t kNodeNumberDigits = 10;

// A successor's value may be a little longer. Rounding twice adds no more than rounding once.
std::int64_t with_leeway(std::int64_t bytes) {
  return static_cast<std::int64_t>(
      std::bit_ceil(std::max<std::uint64_t>(static_cast<std::uint64_t>(bytes), limits::kKiB)));
}

Error unknown_usage(const QuotaUsage& quota, bool counted) {
  return make_overload(
      ErrorCause::kPrefixUsage, milliseconds(counted ? 10 : 100),
      "the usage of {} is not known yet ({}): {}", printable(quota.prefix), quota.name,
      counted ? "writes in flight may take the rest of its quota" : "it is being counted");
}

}  // namespace

// The growth of one write in each quota that it touches.
class PrefixQuotas::Demand {
 public:
  struct Part {
    QuotaPtr quota;
    std::int64_t growth = 0;
    bool succeeds = true;   // it only takes over what an exceeded quota holds
    bool has_place = true;  // within ClaimDemand::successors
  };

  Demand(const PrefixQuotas& quotas, schema::Origin::Reader origin)
      : quotas_(quotas), state_(quotas.state_), origin_(origin) {}

  void add(const Addition& addition, schema::Write::Reader write);
  void add(schema::TreeOperation::Reader operation);

  std::map<std::uint64_t, Part> parts;   // by Quota::number
  std::vector<std::uint64_t> succeeded;  // by name_id()

 private:
  void add_locks(schema::Write::Reader write);
  void add_job(const LockName& lock, LeaseId lease);
  void add_key(std::string_view key, std::size_t value_bytes);
  void add_lock(const LockName& name, LeaseId lease, std::size_t value_bytes);
  void add_claim(std::string_view space, std::string_view name,
                 const std::function<ClaimDemand()>& measure);
  void grow(const std::vector<QuotaPtr>& quotas, Footprint growth);

  const PrefixQuotas& quotas_;
  const State& state_;
  const schema::Origin::Reader origin_;
  // For each open transaction: the parts before it, and later those of its first branch.
  std::vector<std::map<std::uint64_t, Part>> branches_;
};

void PrefixQuotas::Demand::add(const Addition& addition, schema::Write::Reader write) {
  if (addition.kind == Addition::kLease ? !quotas_.charges(Table::kLeases)
                                        : !quotas_.has_prefixes())
    return;
  switch (addition.kind) {
    case Addition::kKey:
      return add_key(addition.name, addition.value_bytes);
    case Addition::kNumberedKey: {
      const std::string key = std::string(addition.name).append(kNumberDigits, '0');
      return grow(quotas_.covering(key), key_size(key, addition.value_bytes));
    }
    case Addition::kLease: {
      if (state_.lease_without_locks(addition.lease)) return;
      const Charge lease{.name = std::string(to_view(origin_.getUser()))};
      return grow(quotas_.covering(Table::kLeases, lease), {.keys = 1});
    }
    case Addition::kElection:
      return add_lock({true, std::string(addition.name)}, addition.lease, addition.value_bytes);
    case Addition::kJob:
      return add_job({false, std::string(addition.name)}, addition.lease);
    case Addition::kLocks:
      return add_locks(write);
    case Addition::kWorker:
      return add_claim(kGroupMirrorPrefix, addition.name,
                       [&] { return group_demand(state_, write.getGroup()); });
    case Addition::kNodes:
      for (const auto operation : write.getTree()) add(operation);
      return;
    case Addition::kThen:
      return branches_.push_back(parts);
    case Addition::kElse:
      return parts.swap(branches_.back());
    case Addition::kEndOfBranches:
      // The larger branch counts. Its deletes are not credited, because they may find nothing.
      for (const auto& [number, part] : branches_.back()) {
        if (part.growth > parts[number].growth) parts[number] = part;
      }
      return branches_.pop_back();
  }
}

void PrefixQuotas::Demand::add_locks(schema::Write::Reader write) {
  const auto request = to_lock_request(write);
  if (!request) return;
  // A try for a taken mutex fails, or replaces a holder that has just left.
  const bool tries =
      !request->wait && request->permits == 1 && request->terms.mode == LockMode::kExclusive;
  for (const LockName& name : request->names) {
    if (tries && !name.election && state_.tables().get(Table::kLocks, lock_key(name))) continue;
    add_lock(name, request->lease, request->value.size());
  }
}

void PrefixQuotas::Demand::add_job(const LockName& lock, LeaseId lease) {
  const Footprint growth = job_growth(state_, lock.name);
  grow(quotas_.covering(lock.name), growth);
  add_claim(kLockMirrorPrefix, lock.name, [&] {
    ClaimDemand claim = lock_demand(state_, lock, lease, 0);
    if (growth.keys == 0) claim.base_now = claim.base;  // a job is in use between its runs too
    return claim;
  });
}

void PrefixQuotas::Demand::add(schema::TreeOperation::Reader operation) {
  using Kind = schema::TreeOperation::Kind;
  const Kind kind = operation.getKind();
  const std::string_view path = to_view(operation.getPath());
  std::string key = node_key(path);
  const bool numbered = kind == Kind::CREATE && is_sequential(operation.getFlags());
  if (numbered) key.append(kNodeNumberDigits, '0');
  const std::vector<QuotaPtr> quotas = quotas_.covering(key);
  if (quotas.empty() || !path.starts_with('/')) return;
  const auto node = numbered ? std::nullopt : state_.nodes().find(path);
  Footprint growth;
  if (kind == Kind::CREATE || kind == Kind::SET_DATA) {
    growth = {kind == Kind::CREATE && !node,
              key_size(key, operation.getData().size()).bytes -
                  (node ? key_size(key, node->data_bytes).bytes : 0)};
  }
  if (kind == Kind::CREATE || kind == Kind::SET_ACL) {
    growth.bytes += charged_acl_bytes(acl_bytes_max(operation.getAcl(), origin_.getIds())) -
                    charged_acl_bytes(node ? node->acl.size() : 0);
  }
  grow(quotas, growth);
}

void PrefixQuotas::Demand::add_key(std::string_view key, std::size_t value_bytes) {
  const std::vector<QuotaPtr> quotas = quotas_.covering(key);
  if (quotas.empty()) return;
  const Footprint size = key_size(key, value_bytes);
  const auto found = state_.range({.range = {.begin = key}, .keys_only = true});
  if (!found.ok() || found->items.empty()) return grow(quotas, size);
  grow(quotas, {.bytes = size.bytes - key_size(key, found->value_bytes).bytes});
}

void PrefixQuotas::Demand::add_lock(const LockName& name, LeaseId lease, std::size_t value_bytes) {
  add_claim(name.election ? kElectionMirrorPrefix : kLockMirrorPrefix, name.name,
            [&] { return lock_demand(state_, name, lease, value_bytes); });
}

void PrefixQuotas::Demand::add_claim(std::string_view space, std::string_view name,
                                     const std::function<ClaimDemand()>& measure) {
  const std::vector<QuotaPtr> quotas = quotas_.covering(name, space);
  if (quotas.empty()) return;
  const ClaimDemand claim = measure();
  const std::uint64_t id = name_id(space, name);
  const auto value_in = [id](const auto& map) { return map.contains(id) ? map.at(id) : 0; };
  for (const QuotaPtr& quota : quotas) {
    if (quota->of(claim.growth) == 0) continue;
    Part& part = parts.try_emplace(quota->number, Part{quota}).first->second;
    part.growth += quota->of(claim.growth);
    const std::int64_t held = std::max(quota->of(claim.base_now), value_in(quota->kept));
    part.succeeds &= quota->passes_on() && held > 0 &&
                     quota->of(claim.base) <= (quota->unit == kBytes ? with_leeway(held) : held);
    part.has_place &= claim.successors > value_in(*quotas_.in_flight_);
  }
  if (std::ranges::any_of(quotas, &Quota::passes_on)) succeeded.push_back(id);
}

void PrefixQuotas::Demand::grow(const std::vector<QuotaPtr>& quotas, Footprint growth) {
  for (const QuotaPtr& quota : quotas) {
    if (quota->of(growth) <= 0) continue;
    Part& part = parts[quota->number];
    part = {.quota = quota, .growth = part.growth + quota->of(growth), .succeeds = false};
  }
}

Result<PrefixQuotas::Reservation> PrefixQuotas::reserve(std::span<const Addition> additions,
                                                        schema::Write::Reader write,
                                                        schema::Origin::Reader origin) {
  Demand demand(*this, origin);
  for (const Addition& addition : additions) demand.add(addition, write);
  if (demand.parts.empty()) return Reservation();
  for (const auto& [number, part] : demand.parts) {
    if (part.succeeds && part.has_place) continue;
    Quota& quota = *part.quota;
    const std::int64_t room = quota.limit() - (part.succeeds ? quota.further : quota.used);
    if (quota.counted && part.growth > room) return refuse(quota, part.growth);
    if (!quota.counted || quota.reserved + part.growth > room) {
      return unknown_usage(quota.shown, quota.counted);
    }
  }
  for (const auto& [number, part] : demand.parts) {
    part.quota->reserved += part.growth;
    if (!part.succeeds) part.quota->kept.clear();
  }
  for (const std::uint64_t id : demand.succeeded) ++(*in_flight_)[id];
  return Reservation(this, [parts = std::move(demand.parts), ids = std::move(demand.succeeded),
                            in_flight = in_flight_](void*) {
    for (const auto& [number, part] : parts) part.quota->reserved -= part.growth;
    for (const std::uint64_t id : ids) {
      if (--in_flight->at(id) == 0) in_flight->erase(id);
    }
  });
}

std::uint32_t PrefixQuotas::first_beyond(
    capnp::List<schema::TreeOperation>::Reader operations) const {
  Demand demand(*this, {});
  for (std::uint32_t position = 0; position < operations.size(); ++position) {
    demand.add(operations[position]);
    for (const auto& [number, part] : demand.parts) {
      if (part.quota->used + part.growth > part.quota->limit()) return position;
    }
  }
  return 0;
}

Error PrefixQuotas::refuse(Quota& quota, std::int64_t growth) {
  constexpr std::array kUnits = {"keys", "bytes", "leases and sessions"};
  ++quota.shown.refused;
  Error error = make_error(
      ErrorCode::kQuotaExceeded,
      "{} holds {} of at most {} {} ({}), and this write would add {}; retry after {}, or raise "
      "the limit",
      printable(quota.shown.prefix), quota.used, quota.limit(), kUnits[quota.unit],
      quota.shown.name, growth,
      quota.unit == kLeases ? "revoking some"
                            : "deleting keys there (locks, elections, groups and jobs count too)");
  if (quota.shown.limits_all_bytes()) error.cause = ErrorCause::kQuotaOnAllBytes;
  if (clock_.now() >= quota.next_warning) {
    quota.next_warning = clock_.now() + std::chrono::minutes(1);
    warn_("a quota refuses writes: " + error.message);
  }
  return error;
}

}  // namespace coord::service
