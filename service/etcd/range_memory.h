// What a member keeps in memory for the range reads of all connections: the responses that are
// being built, and counts for clients that page. Loop thread.
#pragma once

#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/limits.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/etcd/status.h"

namespace coord::service::etcd {

// Bounds the responses that take more than one page. They share a pool. One that does not fit there
// waits to become the single oversized response, which never waits again, so there is no deadlock.
class RangeMemory final {
 public:
  struct Limits {
    std::size_t response_bytes_max = 256 * limits::kMiB;
    std::size_t pool_bytes = 128 * limits::kMiB;
    std::size_t waiting_max = 64;  // each holds a page that is not counted
    seconds wait_max{30};
  };

  // The memory of one response.
  class Share final {
   public:
    explicit Share(RangeMemory& memory) : memory_(memory) {}
    ~Share() { memory_.pooled_bytes_ -= pooled_bytes_; }
    Share(const Share&) = delete;

    // Errors: RESOURCE_EXHAUSTED.
    rpc::Task<CallStatus> resize(std::size_t bytes);
    bool is_empty() const { return pooled_bytes_ == 0 && oversized_ == nullptr; }

   private:
    RangeMemory& memory_;
    std::size_t pooled_bytes_ = 0;
    rpc::FifoMutex::Guard oversized_;
  };

  RangeMemory(Limits given, kj::Timer& timer) : limits_(given), timer_(timer) {}

 private:
  const Limits limits_;
  kj::Timer& timer_;
  std::size_t pooled_bytes_ = 0;  // the sum over all shares
  rpc::FifoMutex oversized_;
};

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
