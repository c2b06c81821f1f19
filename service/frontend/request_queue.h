// Backpressure for the large requests of all protocols. Owned by the MemoryBudget. Loop thread.
//
// A request needs a turn before the bulk of it is read, and keeps the turn until it is answered.
// Meanwhile flow control keeps it with the client. Two limits apply to the turns together:
//
//   memory  A request counts whole from the start, or half-read ones could fill the budget.
//   window  Requests that are being served, or soon will be. It follows the member's write
//           window, so that a request's deadline does not run while it waits. Slow senders do not
//           count.
//
// Requests wait in lanes, by protocol and size. The lane that holds least goes first, and each may
// have one turn beyond the limits, so slow and stalled senders block no other lane. Within a
// lane, clients take turns as in the write window.
#pragma once

#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <string_view>
#include <utility>

#include "raft/base/fair_queue.h"
#include "raft/base/limits.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/admission/pools.h"

namespace coord::frontend {

class MemoryBudget;

class RequestQueue final {
  struct Request;

 public:
  // Ends when it is destroyed or reset. May outlive the queue.
  using Turn = std::shared_ptr<void>;

  struct Progress {
    std::size_t bytes;  // of the whole request, or the most that it may have
    std::size_t received;
  };

  // A connection or call, which receives one request at a time. Must not outlive the queue.
  class Sender final {
   public:
    // `protocol` is a literal. `evict` must end a sender that stalls during its turn.
    Sender(RequestQueue& queue, std::string_view protocol, service::PoolHolderPtr holder,
           rpc::Signal& granted, std::function<void()> evict)
        : queue_(queue),
          protocol_(protocol),
          holder_(std::move(holder)),
          granted_(granted),
          evict_(std::move(evict)) {}
    Sender(const Sender&) = delete;

    // Call it before each read. If false, wait for `granted` and call it again. The start of one
    // waiting request is part of a connection's fixed cost: do not charge it to the budget.
    bool admit(Progress progress);
    // The request is complete or abandoned. Keep the result until it is answered.
    Turn finish() { return request_ == nullptr ? nullptr : queue_.serve(std::move(request_)); }

    bool is_waiting() const;
    bool has_turn() const { return request_ != nullptr && !is_waiting(); }
    // For how long it has waited while no request of its lane arrived whole.
    kj::Duration blocked_for() const;

   private:
    friend class RequestQueue;
    RequestQueue& queue_;
    const std::string_view protocol_;
    const service::PoolHolderPtr holder_;  // may be null
    rpc::Signal& granted_;
    const std::function<void()> evict_;
    std::shared_ptr<Request> request_;
  };

  RequestQueue(kj::Timer& timer, const MemoryBudget& budget);
  ~RequestQueue() noexcept;

  struct Member {
    std::function<std::size_t()> write_window = [] { return limits::kUncommittedBytesMax; };
    std::function<void(Duration waited)> left_unserved = [](Duration) {};
  };
  void follow(Member member) { member_ = std::move(member); }

  bool needs_turn(std::size_t bytes) const;
  std::size_t waiting() const { return waiting_; }
  std::uint64_t evictions() const { return evictions_; }

 private:
  enum class Stage : std::uint8_t { kNone, kWaiting, kArriving, kArrivingSlowly, kServed };
  struct Lane {
    FairQueue<Request*> waiting;
    std::size_t bytes = 0;  // of its turns
    kj::TimePoint last_arrival = kj::origin<kj::TimePoint>();
    // Senders tend to stall together, so after a stall new requests overtake the others.
    kj::TimePoint newest_first_until = kj::origin<kj::TimePoint>();
    // The last turn that went to the oldest, until it ends. Of several turns one always does, or
    // repeated stalls would starve the oldest.
    const Request* in_order = nullptr;
  };

  std::shared_ptr<Request> enqueue(Sender& sender, std::size_t bytes);
  Turn serve(std::shared_ptr<Request> request);
  void set_stage(Request& request, Stage stage);
  std::size_t window_bytes_max() const;
  void grant();
  rpc::Task<void> check_turns();
  void check(Request& request);

  kj::Timer& timer_;
  const MemoryBudget& budget_;
  std::map<std::pair<std::string_view, int>, Lane> lanes_;
  Member member_;
  std::list<Request*> turns_;
  std::size_t waiting_ = 0;       // requests, in all lanes
  std::size_t bytes_ = 0;         // of turns_
  std::size_t window_bytes_ = 0;  // of those that do not arrive slowly
  std::uint64_t evictions_ = 0;
  rpc::Signal has_turns_;
  rpc::Task<void> checking_;  // last, because it uses the others
};

}  // namespace coord::frontend
