// Cache of range counts, for clients that page. Loop thread.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>

namespace coord::service::etcd {

// The number of keys that follow the last key of recent pages. A response counts its whole range,
// so without these a client that pages through N keys would cost N keys for each page.
class RememberedCounts final {
 public:
  // The keys at one revision, which never change, up to a range_end.
  struct Scope {
    std::uint64_t revision = 0;
    bool skips_reserved = false;
    std::string range_end = {};

    friend bool operator==(const Scope&, const Scope&) = default;
  };

  // `key` exists, and `following` keys come after it.
  void remember(Scope scope, std::string key, std::uint64_t following);
  // The number of keys from `begin` on, if that is a remembered key or its direct successor.
  std::optional<std::uint64_t> count_from(const Scope& scope, std::string_view begin) const;

 private:
  struct Entry {
    Scope scope;
    std::string key;
    std::uint64_t following;
  };
  std::deque<Entry> entries_;  // the newest first
};

}  // namespace coord::service::etcd
