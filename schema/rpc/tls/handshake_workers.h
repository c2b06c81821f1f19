// Runs the steps of a port's TLS handshakes on worker threads, and decides when a handshake may
// begin. The threads have a lower priority than the loop, so established connections go first.
//
// Work that has begun is finished: a new handshake waits until the threads have caught up, and
// while too many others are incomplete. Of those that wait, the newest begins first, because under
// overload the clients of the oldest have given up.
//
// Owned by an Acceptor. Loop thread only, except for the steps.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <asio/thread_pool.hpp>
#include <cstddef>
#include <functional>
#include <list>
#include <memory>
#include <optional>

#include "raft/base/types.h"
#include "schema/rpc/loop.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "schema/rpc/tls/tls.h"

namespace coord::rpc {

class HandshakeWorkers final {
 public:
  // At HandshakeLimits::begun_max, a handshake that began this long ago is evicted for a new one.
  // Strangers who stall can thus limit the rate, but only to about that of the threads.
  static constexpr Duration kStalledAfter = seconds(1);
  // Enough to keep a thread busy during a long turn of the loop.
  static constexpr std::size_t kStepsPerThread = 16;

  HandshakeWorkers(kj::Timer& timer, const HandshakeLimits& limits);
  // Waits for the steps that are running, so the loop must outlive this.
  ~HandshakeWorkers() noexcept;

  // One handshake, which must not outlive the workers. Destroying it drops a step that has not
  // started.
  class Handshake final {
   public:
    // `evict` must cause this object's destruction, but not before it returns.
    Handshake(HandshakeWorkers& workers, Loop::Impl& loop, std::function<void()> evict);
    ~Handshake() noexcept;
    Handshake(const Handshake&) = delete;

    // Resolves when the first step may run.
    kj::Promise<void> begin();
    // Resolves when a worker has run the step, which must own all that it uses and not throw.
    kj::Promise<void> run(std::function<void()> step);
    // Call it between two steps. A handshake that is not answered yet has cost nearly nothing, and
    // may be evicted at once.
    enum class Answered : bool { kNotYet, kYes };
    void await_client(Answered answered);

   private:
    friend class HandshakeWorkers;
    void move_to(std::list<Handshake*>* list);
    void set_busy(bool busy);

    HandshakeWorkers& workers_;
    Loop::Impl& loop_;
    const std::function<void()> evict_;
    std::list<Handshake*>* list_ = nullptr;  // null before begin(), and after an eviction
    std::list<Handshake*>::iterator place_;
    Instant began_;
    bool is_busy_ = false;  // from the end of begin() or from run(), until await_client()
    Signal ready_;
    const std::shared_ptr<Handshake*> self_ = std::make_shared<Handshake*>(this);  // for weak_ptr
  };

 private:
  void begin_waiting();
  bool make_room();
  Task<void> check_stalls();

  kj::Timer& timer_;
  const HandshakeLimits limits_;
  std::size_t busy_ = 0;
  // Each with the oldest first.
  std::list<Handshake*> waiting_;
  std::list<Handshake*> begun_;
  std::list<Handshake*> unanswered_;  // begun, and waiting for the rest of the first message
  std::optional<Task<void>> stall_check_;
  asio::thread_pool threads_;
};

}  // namespace coord::rpc
