// The limit on the memory that a member holds for all clients of all protocols: unsent responses
// and events, requests, and large responses that are being built. Loop thread.
//
//   in use     what happens
//   above 1/8  sockets are read in small pieces
//   above 3/8  stalled holders are evicted, the largest first
//   above 1/2  has_room() is false: large reads wait
//   above 5/8  requests over 1 KiB take turns, as large ones always do (request_queue.h)
//   above all  holders are evicted at once, those of the largest client first (admission/pools.h)
//
// Responses to writes and watch events cannot be refused, so the upper half is left to them and to
// one large range. A read that waits for room holds no response, and does not wait for the memory
// of requests that wait themselves, so waiters cannot deadlock.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string_view>
#include <vector>

#include "raft/base/limits.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/admission/pools.h"
#include "service/frontend/request_queue.h"

namespace coord::frontend {

class MemoryBudget final {
 public:
  // A request or response up to this size needs no room.
  static constexpr std::size_t kSmallBytes = 64 * limits::kKiB;
  // The limits on connections and calls bound the shares up to this size.
  static constexpr std::size_t kUncountedBytes = 1 * limits::kKiB;
  // A holder is stalled if its transfer has not advanced by step_bytes() in this time.
  static constexpr kj::Duration kStallTime = 2 * kj::SECONDS;
  // The same for a large holder that waits for the member, as a campaign may do for days.
  static constexpr kj::Duration kMemberStallTime = 30 * kj::SECONDS;

  // 1/64 of what is held, and at least 16 KiB.
  static std::size_t step_bytes(std::size_t held);

  // The side that a holder waits for: the client, to send or read, or the member, to respond.
  enum class WaitsFor : std::uint8_t { kClient, kMember };

  // The memory of one connection or call. Must not outlive the budget.
  class Share final {
   public:
    // `evict` must end the connection or call, after which the share counts no more. It is never
    // called from within hold(). Without it, the owner must respect has_room(). Without a
    // `holder`, the share counts as a connection of its own.
    explicit Share(MemoryBudget& budget, std::function<void()> evict = {},
                   const service::PoolHolderPtr& holder = {});
    ~Share() { hold(0); }
    Share(const Share&) = delete;
    Share& operator=(const Share&) = delete;

    // Records what the owner holds now.
    void hold(std::size_t bytes, WaitsFor waits_for = WaitsFor::kClient) {
      if (bytes > kUncountedBytes || bytes_ > 0) update(bytes, waits_for);
    }
    // Records that the client has sent or read this many bytes.
    void advance(std::size_t bytes);
    std::size_t bytes() const { return bytes_; }

   private:
    friend class MemoryBudget;
    void update(std::size_t bytes, WaitsFor waits_for);
    bool is_stalled() const;
    void drop();

    MemoryBudget& budget_;
    const std::function<void()> evict_;
    service::PoolClaim claim_;
    std::size_t bytes_ = 0;
    bool evicted_ = false;
    // The rest is valid while bytes_ > 0.
    WaitsFor waits_for_ = WaitsFor::kClient;
    std::size_t index_ = 0;  // in holders_
    kj::TimePoint step_began_ = kj::origin<kj::TimePoint>();
    std::size_t step_bytes_ = 0;  // transferred since then
  };

  MemoryBudget(kj::Timer& timer, std::size_t bytes_max);
  ~MemoryBudget() noexcept {}

  // Adds a connection from HOST:PORT to the holders of all pools.
  service::PoolHolderPtr add_connection(std::string_view address);
  // Charges a client's socket for its buffers, and for the Cap'n Proto calls that arrive on it.
  void charge(kj::AsyncIoStream& stream, const service::PoolHolderPtr& holder);
  RequestQueue& requests() { return requests_; }

  // Whether there is room, not counting the caller's `own_bytes`.
  bool has_room(std::size_t own_bytes = 0) const { return bytes_ - own_bytes <= bytes_max_ / 2; }
  // Null if a large read may start, else a promise for when one could: another may have since.
  kj::Maybe<kj::Promise<void>> room();

  std::size_t bytes() const { return bytes_; }
  std::size_t bytes_max() const { return bytes_max_; }
  const RequestQueue& requests() const { return requests_; }
  std::uint64_t evictions() const { return evictions_ + requests_.evictions(); }

 private:
  // Below the limit of has_room(): a refused request frees its memory, and must not thereby save
  // the stalled holders that are in its way.
  std::size_t stalled_bytes_max() const { return bytes_max_ / 8 * 3; }
  // Without room, an eighth is left to reads, or queued ones could wait for their own memory.
  bool may_read() const { return has_room() || bytes_ - member_bytes_ <= bytes_max_ / 8; }
  rpc::Task<void> reclaim();
  void evict_stalled();

  kj::Timer& timer_;
  const std::size_t bytes_max_;
  std::size_t bytes_ = 0;         // the sum over holders_
  std::size_t member_bytes_ = 0;  // over those that wait for the member
  std::vector<Share*> holders_;   // the shares with bytes, in no order
  const service::PoolHolderPtr clients_ = std::make_shared<service::PoolHolder>();
  std::uint64_t evictions_ = 0;
  rpc::Signal filling_;   // above stalled_bytes_max()
  rpc::Signal exceeded_;  // above bytes_max_
  rpc::Broadcast room_;
  RequestQueue requests_{timer_, *this};
  rpc::Task<void> reclaiming_;  // last, because it uses the others
};

}  // namespace coord::frontend
