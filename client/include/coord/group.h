// Groups: workers that share a fixed number of shards, each of which has one owner at a time. A
// shard is held and lost like a lock (lock.h). Client::join() makes a worker, and Client::group()
// finds the owners.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "coord/session.h"
#include "coord/view.h"

namespace coord {

namespace internal {
class ShardState;
}

class Shard;

// Under join(), `on_joined` and `on_retry` run on its caller's thread, which also starts the work.
// So while one blocks, new shards wait, and only its last call is kept. Under async_join() they run
// on the client's I/O thread, and must not block. They must never throw.
struct JoinOptions {
  // At most 4,096, and the same for all workers (kLockModeMismatch). Zero: a service registry.
  std::uint32_t shards = 0;
  milliseconds ttl{0};        // of the worker's own session; zero: ClientOptions::session_ttl
  milliseconds delay{0};      // for each shard, as in LockOptions
  std::stop_token stop = {};  // makes the worker leave
  // Gets the session each time that the cluster accepts the worker.
  std::function<void(LeaseId)> on_joined = {};
  // Gets each error that the worker outlasts, such as that of an outage.
  std::function<void(const Error&)> on_retry = {};
  // Keeps a failure in its shard: join() calls this on the shard's thread, and runs the work again
  // after growing pauses. An exception arrives as kInternal. If this throws, the worker leaves.
  // It also gets a temporary error that the work keeps returning.
  std::function<void(const Shard&, const Error&)> on_error = {};
  // Identifies the worker across restarts, as in a StatefulSet; at most 256 bytes. The
  // workers with one id have one share, and only one of them works.
  std::string worker_id = {};
  // How long its shards wait for the next worker with its id; at most 1 h.
  milliseconds return_within{0};
  bool unguarded = false;  // as in LockOptions
};

// One grant of a shard. Destroying it declares that its work has ended. The shard is released when
// that has happened and stop has been requested.
class [[nodiscard]] Shard {
 public:
  // Holds nothing.
  Shard() = default;
  Shard(Shard&&) noexcept = default;
  Shard& operator=(Shard&&) noexcept = default;

  std::uint32_t number() const;
  // The fencing token: greater than that of every earlier owner of this shard.
  LockToken token() const;
  Guard guard() const;
  Session session() const;

  // A shard that is wanted back is still held, so its work can save a last checkpoint.
  bool held() const;
  // Stop is requested when the shard is wanted back or lost, or the worker leaves.
  std::stop_token stop_token() const;

  // For async_join(). Shows the shard as failing, and returns the pause before its work should run
  // again. The mark ends 10 s after that pause, unless the work fails again. A shard that keeps
  // failing is wanted back, for another worker.
  milliseconds report_failure(std::string_view reason) const;

 private:
  friend struct internal::Access;
  explicit Shard(std::shared_ptr<internal::ShardState> state) : state_(std::move(state)) {}
  std::shared_ptr<internal::ShardState> state_;
};

// The key's CRC-32 modulo `shards`, which must not be zero. All clients compute the same.
std::uint32_t shard_of(std::string_view key, std::uint32_t shards);

struct GroupWorker {
  LeaseId session = {};
  std::string value = {};
};
struct ShardOwner {
  std::uint32_t shard = 0;
  LockToken token = {};
  LeaseId session = {};
  std::string value = {};
};

// A local copy of a group's workers and owners. Thread-safe; its lookups send no request.
class [[nodiscard]] Group {
 public:
  Group() = default;

  // kLockNotFound: the group is empty, or the key's shard has no owner at the moment.
  Result<ShardOwner> owner_of(std::string_view key) const;
  Result<std::vector<GroupWorker>> workers() const;
  // For current(), next() and cancel().
  View& view() { return view_; }

 private:
  friend struct internal::Access;
  explicit Group(std::string name) : name_(std::move(name)) {}
  std::string name_;
  View view_;
};

struct BreakShardOptions {
  bool skip_delay = false;  // as Client::lock_break_now()
  milliseconds timeout{0};
};

}  // namespace coord
