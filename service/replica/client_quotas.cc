#include "service/replica/client_quotas.h"

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

constexpr Duration kBurst = seconds(1);
// Nothing predicts when another client closes a connection or a watch.
constexpr milliseconds kSlotRetryDelay{1000};
constexpr std::string_view kRateSetting = "max-client-rate";

Error quota_refusal(Error error, milliseconds retry_after) {
  error.retry_after = retry_after;
  return error;
}

}  // namespace

// The slots of one client, which all point here. The last one erases it.
struct ClientQuotas::Count {
  std::shared_ptr<Slots> slots;
  std::string client;
  std::uint64_t used = 0;
};

struct ClientQuotas::Slots {
  std::string_view what;
  QuotaUsage total;
  QuotaUsage each;
  std::map<std::string, Count> by_client = {};
};

void ClientQuotas::Release::operator()(Count* count) const {
  const std::shared_ptr<Slots> slots = count->slots;
  --slots->total.used;
  if (--count->used == 0) slots->by_client.erase(slots->by_client.find(count->client));
}

ClientQuotas::ClientQuotas(const ClientLimits& limits, std::function<Instant()> now)
    : connections_(std::make_shared<Slots>(
          Slots{"connections",
                {.name = "max-connections", .limit = limits.connections},
                {.name = "max-client-connections", .limit = limits.client_connections}})),
      watches_(std::make_shared<Slots>(
          Slots{"watches",
                {.name = "max-watches", .limit = limits.watches},
                {.name = "max-client-watches", .limit = limits.client_watches}})),
      rate_(limits.client_operations_per_second),
      now_(std::move(now)) {}

Result<ClientQuotas::Slot> ClientQuotas::add_connection(const std::string& client) {
  auto slot = add(connections_, client);
  if (!slot) return slot.error();
  return Slot(std::move(*slot));
}

Result<ClientQuotas::UniqueSlot> ClientQuotas::add_watch(const std::string& client) {
  return add(watches_, client);
}

Result<ClientQuotas::UniqueSlot> ClientQuotas::add(const std::shared_ptr<Slots>& slots,
                                                   const std::string& client) {
  const auto own = slots->by_client.find(client);
  if (slots->each.limit != 0 && own != slots->by_client.end() &&
      own->second.used >= slots->each.limit) {
    ++slots->each.refused;
    return quota_refusal(
        make_error(ErrorCode::kOverloaded, "{} has reached its limit of {} {} to this member ({})",
                   client, slots->each.limit, slots->what, slots->each.name),
        kSlotRetryDelay);
  }
  if (slots->total.limit != 0 && slots->total.used >= slots->total.limit) {
    ++slots->total.refused;
    return quota_refusal(
        make_error(ErrorCode::kOverloaded, "this member has reached its limit of {} {} ({})",
                   slots->total.limit, slots->what, slots->total.name),
        kSlotRetryDelay);
  }
  ++slots->total.used;
  Count& count = slots->by_client.try_emplace(client, Count{slots, client}).first->second;
  ++count.used;
  return UniqueSlot(&count);
}

Status ClientQuotas::take_operations(const std::string& client, std::size_t operations) {
  if (rate_ == 0) return Status::success();
  const Instant now = now_();
  forget_idle_clients(now);
  const Duration each = Duration(seconds(1)) / static_cast<std::int64_t>(rate_);
  Instant& full_at = full_at_.try_emplace(client, now).first->second;
  full_at = std::max(full_at, now);
  if (const Duration wait = full_at + each - kBurst - now; wait > Duration::zero()) {
    ++rate_refusals_;
    return quota_refusal(make_error(ErrorCode::kOverloaded,
                                    "{} has exceeded its limit of {} operations per second ({})",
                                    client, rate_, kRateSetting),
                         std::chrono::ceil<milliseconds>(wait));
  }
  full_at += each * static_cast<std::int64_t>(operations);
  return Status::success();
}

// Runs whenever the table has doubled, so its cost per call is constant on average.
void ClientQuotas::forget_idle_clients(Instant now) {
  if (full_at_.size() < forget_at_size_) return;
  std::erase_if(full_at_, [now](const auto& client) { return client.second <= now; });
  forget_at_size_ = 2 * full_at_.size() + 64;
}

std::vector<QuotaUsage> ClientQuotas::usage() const {
  std::vector<QuotaUsage> all;
  for (const Slots* slots : {connections_.get(), watches_.get()}) {
    if (slots->total.limit != 0) all.push_back(slots->total);
    if (slots->each.limit == 0) continue;
    QuotaUsage& each = all.emplace_back(slots->each);
    for (const auto& [client, count] : slots->by_client)
      each.used = std::max(each.used, count.used);
  }
  if (rate_ == 0) return all;
  const Instant now = now_();
  Duration drained{0};
  for (const auto& [client, full_at] : full_at_) drained = std::max(drained, full_at - now);
  const double used = std::chrono::duration<double>(drained).count() * static_cast<double>(rate_);
  all.push_back({.name = kRateSetting,
                 .limit = rate_,
                 .used = static_cast<std::uint64_t>(used + 0.5),
                 .refused = rate_refusals_});
  return all;
}

}  // namespace coord::service
