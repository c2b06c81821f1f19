// The index of the keys that have a TTL of their own, in the order of KeyRecord::expires_ms.
//
// Such a key has no lease, and so no owner and nothing that could outlive it. Only the position of
// the first entry is in memory: a restart or a new leader costs the same however many there are.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "service/state/digest.h"

namespace coord::service {

// The entries are in Table::kLeaseKeys, as holdings of lease zero: kind 255, deadline u64, key
// rest.
inline constexpr std::string_view kExpiryPrefix{"\0\0\0\0\0\0\0\0\xff", 9};
std::string expiry_key(std::uint64_t expires_ms, std::string_view key);

class Expiries {
 public:
  struct Entry {
    std::uint64_t expires_ms = 0;
    std::string_view key;  // valid until the next call
  };

  explicit Expiries(TableWriter& writer) : writer_(writer) {}

  // No effect for a deadline of zero.
  void add(std::uint64_t expires_ms, std::string_view key);
  void remove(std::uint64_t expires_ms, std::string_view key);
  std::optional<Entry> first() const;

 private:
  TableWriter& writer_;
  // No entry precedes `front_`. A seek from the prefix would walk over all erased entries.
  mutable std::string front_{kExpiryPrefix};
  mutable bool is_exact_ = false;  // `front_` is the first entry, or empty if there is none
};

}  // namespace coord::service
