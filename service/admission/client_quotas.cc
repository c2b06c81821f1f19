#include "service/admission/client_quotas.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "schema/rpc/net/socket_address.h"

namespace coord::service {

namespace {

constexpr Duration kBurst = seconds(1);
// Nothing predicts when another client closes a connection or a watch.
constexpr milliseconds kSlotRetryDelay{1000};

Duration cost_of(const QuotaUsage& rate) {
  return rate.limit == 0 ? Duration(0)
                         : Duration(seconds(1)) / static_cast<std::int64_t>(rate.limit);
}

// Succeeds if the bucket holds at least one operation.
Status check_rate(QuotaUsage& rate, std::string_view client, Instant& full_at, Instant now,
                  ClientQuotas::WhenUsedUp when_used_up) {
  full_at = std::max(full_at, now);
  const Duration wait = full_at + cost_of(rate) - kBurst - now;
  if (wait <= Duration::zero() || when_used_up == ClientQuotas::WhenUsedUp::kOwe)
    return Status::success();
  ++rate.refused;
  return make_overload(ErrorCause::kRate, std::chrono::ceil<milliseconds>(wait),
                       "{} has exceeded its limit of {} operations per second ({})", client,
                       rate.limit, rate.name);
}

std::uint64_t rate_used(const QuotaUsage& rate, Duration drained) {
  const double elapsed = std::chrono::duration<double>(std::max(drained, Duration(0))).count();
  return static_cast<std::uint64_t>(elapsed * static_cast<double>(rate.limit) + 0.5);
}

}  // namespace

// The slots of one client, which all point here. The last one erases it.
struct ClientQuotas::Count {
  std::shared_ptr<Slots> slots;
  std::string client;
  std::uint64_t used = 0;
};

struct ClientQuotas::Slots {
  Pool pool;
  ErrorCause cause;
  QuotaUsage total;
  QuotaUsage each;
  std::map<std::string, Count> by_client = {};
};

void ClientQuotas::Release::operator()(Count* count) const {
  --count->slots->total.used;
  ReleaseOwn()(count);
}

void ClientQuotas::ReleaseOwn::operator()(Count* count) const {
  const std::shared_ptr<Slots> slots = count->slots;
  if (--count->used == 0) slots->by_client.erase(slots->by_client.find(count->client));
}

ClientQuotas::ClientQuotas(const ClientLimits& limits, std::function<Instant()> now)
    : connections_(std::make_shared<Slots>(Slots{Pool::kConnections,
                                                 ErrorCause::kConnections,
                                                 {.name = "max-connections"},
                                                 {.name = "max-client-connections"}})),
      watches_(std::make_shared<Slots>(Slots{Pool::kWatches,
                                             ErrorCause::kWatches,
                                             {.name = "max-watches"},
                                             {.name = "max-client-watches"}})),
      now_(std::move(now)) {
  set_limits(limits);
  change({kUserRateQuota, {}, limits.user_rates});
  change({kHostRateQuota, {}, limits.host_rates});
}

void ClientQuotas::set_limits(const ClientLimits& limits) {
  connections_->total.limit = limits.connections;
  connections_->each.limit = limits.client_connections;
  watches_->total.limit = limits.watches;
  watches_->each.limit = limits.client_watches;
  // A debt is kept as a time, which means nothing at another rate.
  if (std::exchange(rate_.limit, limits.client_operations_per_second) != rate_.limit) {
    full_at_.clear();
  }
}

void ClientQuotas::change(const QuotaChange& change) {
  if (change.setting != kUserRateQuota && change.setting != kHostRateQuota) return;
  const std::string kind = change.setting == kUserRateQuota ? "user " : "";
  for (const auto& [name, rate] : change.before) {
    const auto next = change.after.find(name);
    if (next == change.after.end() || next->second != rate) own_rates_.erase(kind + name);
  }
  for (const auto& [name, rate] : change.after) {
    own_rates_.try_emplace(
        kind + name, OwnRate{{.name = change.setting, .prefix = name, .limit = rate}, now_()});
  }
}

std::uint64_t ClientQuotas::own_rate(std::string_view client) const {
  const auto found = own_rates_.find(client);
  return found == own_rates_.end() ? 0 : found->second.shown.limit;
}

Result<ClientQuotas::OwnSlot> ClientQuotas::add_own(const std::shared_ptr<Slots>& slots,
                                                    const std::string& client,
                                                    std::uint64_t factor) {
  const auto own = slots->by_client.find(client);
  if (slots->each.limit != 0 && own != slots->by_client.end() &&
      own->second.used / factor >= slots->each.limit) {
    ++slots->each.refused;
    return make_overload(slots->cause, kSlotRetryDelay,
                         "{} has reached its limit of {} {} to this member ({})", client,
                         slots->each.limit, overload_name(slots->cause), slots->each.name);
  }
  Count& count = own != slots->by_client.end()
                     ? own->second
                     : slots->by_client.emplace(client, Count{slots, client}).first->second;
  ++count.used;
  return OwnSlot(&count);
}

Result<ClientQuotas::UniqueSlot> ClientQuotas::add(const std::shared_ptr<Slots>& slots,
                                                   const std::string& client, PoolHolder* holder) {
  auto own = add_own(slots, client);
  if (!own) return own.error();
  if (slots->total.limit != 0 && slots->total.used >= slots->total.limit &&
      (holder == nullptr || !holder->make_room(slots->pool))) {
    ++slots->total.refused;
    return make_overload(slots->cause, kSlotRetryDelay,
                         "this member has reached its limit of {} {} ({})", slots->total.limit,
                         overload_name(slots->cause), slots->total.name);
  }
  ++slots->total.used;
  return UniqueSlot(own->release());
}

Status ClientQuotas::take_operations(const std::string& client, std::size_t operations,
                                     std::string_view address, std::string_view program,
                                     WhenUsedUp when_used_up) {
  if (rate_.limit == 0 && own_rates_.empty()) return Status::success();
  const Instant now = now_();
  const auto count = static_cast<std::int64_t>(operations);
  const auto own = own_rates_.find(client);
  const std::string_view host = rpc::split_port(address).host;
  fmt::memory_buffer at_host;
  fmt::format_to(fmt::appender(at_host), "{}@{}", program, host);
  std::array places = {own_rates_.find(address),
                       own_rates_.find(std::string_view(at_host.data(), at_host.size())),
                       own_rates_.find(host)};
  std::ranges::replace(places, own, own_rates_.end());
  for (const auto place : places) {
    if (place == own_rates_.end()) continue;
    Status status =
        check_rate(place->second.shown, place->first, place->second.full_at, now, when_used_up);
    if (!status.ok()) return status;
  }
  if (const bool has_own = own != own_rates_.end(); has_own || rate_.limit != 0) {
    forget_idle_clients(now);
    QuotaUsage& rate = has_own ? own->second.shown : rate_;
    Instant& full_at =
        has_own ? own->second.full_at : full_at_.try_emplace(client, now).first->second;
    if (Status status = check_rate(rate, client, full_at, now, when_used_up); !status.ok())
      return status;
    full_at += cost_of(rate) * count;
  }
  // Only now, so that a refused user does not use up the rate of the host's other users.
  for (const auto place : places) {
    if (place != own_rates_.end()) place->second.full_at += cost_of(place->second.shown) * count;
  }
  return Status::success();
}

bool ClientQuotas::take_exemption(std::uint64_t bucket, Duration debt_max, Duration cost) {
  const Instant now = now_();
  forget_idle_clients(now);
  Instant& full_at = exemptions_.try_emplace(bucket, now).first->second;
  if (full_at > now + debt_max) return false;
  full_at = std::max(full_at, now) + cost;
  return true;
}

// Runs whenever the tables have doubled, so its cost per call is constant on average.
void ClientQuotas::forget_idle_clients(Instant now) {
  if (full_at_.size() + exemptions_.size() < forget_at_size_) return;
  const auto is_full = [now](const auto& bucket) { return bucket.second <= now; };
  std::erase_if(full_at_, is_full);
  std::erase_if(exemptions_, is_full);
  forget_at_size_ = 2 * (full_at_.size() + exemptions_.size()) + 64;
}

std::vector<QuotaUsage> ClientQuotas::usage(const QuotaScope* scope) const {
  std::vector<QuotaUsage> all;
  for (const Slots* slots : {connections_.get(), watches_.get()}) {
    if (slots->total.limit != 0) all.push_back(slots->total);
    if (slots->each.limit == 0) continue;
    QuotaUsage& each = all.emplace_back(slots->each);
    for (const auto& [client, count] : slots->by_client)
      each.used = std::max(each.used, count.used);
  }
  const Instant now = now_();
  Duration drained{0};
  for (const auto& [client, full_at] : full_at_) drained = std::max(drained, full_at - now);
  if (rate_.limit != 0) all.emplace_back(rate_).used = rate_used(rate_, drained);
  std::vector<ListedQuota> hosts;
  std::vector<ListedQuota> users;
  const auto [first, end] = scope == nullptr ? std::pair(own_rates_.begin(), own_rates_.end())
                                             : own_rates_.equal_range("user " + scope->user);
  for (auto at = first; at != end; ++at) {
    const auto& [shown, full_at] = at->second;
    if (shown.limit == 0) continue;
    (shown.name == kUserRateQuota ? users : hosts)
        .push_back({&shown, rate_used(shown, full_at - now)});
  }
  append_fullest(hosts, all);
  append_fullest(users, all);
  return all;
}

}  // namespace coord::service
