#include "service/state/keys/expiries.h"

#include <utility>

#include "service/state/records.h"

namespace coord::service {

std::string expiry_key(std::uint64_t expires_ms, std::string_view key) {
  std::string entry;
  entry.reserve(kExpiryPrefix.size() + sizeof(expires_ms) + key.size());
  entry.append(kExpiryPrefix).append(number_key(expires_ms)).append(key);
  return entry;
}

void Expiries::add(std::uint64_t expires_ms, std::string_view key) {
  if (expires_ms == 0) return;
  std::string entry = expiry_key(expires_ms, key);
  writer_.put(Table::kLeaseKeys, entry, {});
  if (!front_.empty() && front_ < entry) return;
  front_ = std::move(entry);
  is_exact_ = true;
}

void Expiries::remove(std::uint64_t expires_ms, std::string_view key) {
  if (expires_ms == 0) return;
  const std::string entry = expiry_key(expires_ms, key);
  writer_.erase(Table::kLeaseKeys, entry);
  if (entry == front_) is_exact_ = false;
}

std::optional<Expiries::Entry> Expiries::first() const {
  if (!std::exchange(is_exact_, true)) {
    const auto at = writer_.tables().seek(Table::kLeaseKeys, front_);
    front_ = at->valid() && at->key().starts_with(kExpiryPrefix) ? at->key() : std::string_view();
  }
  if (front_.empty()) return std::nullopt;
  const std::string_view name = holding_name(front_);
  return Entry{number_of_key(name.substr(0, sizeof(std::uint64_t))),
               name.substr(sizeof(std::uint64_t))};
}

}  // namespace coord::service
