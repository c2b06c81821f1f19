// One client's byte stream, with deadlines and bounded buffers. Loop thread.
//
// A read is pending nearly all the time, so that the end of the stream is noticed while a request
// waits. Deadlines are checked by the server once a second: a request needs no timer of its own.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <cstddef>
#include <list>
#include <optional>
#include <string>
#include <string_view>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/frontend/memory_budget.h"

namespace coord::rpc {
class Stream;
}

namespace coord::frontend {

// A client that takes no output for this long is disconnected.
inline constexpr kj::Duration kWriteTimeout = 30 * kj::SECONDS;
// A writer goes on once no more than this is unsent.
inline constexpr std::size_t kUnsentBytesMax = 16 * limits::kKiB;

// Writes the pieces, and returns what the writer must await before it writes more, if anything.
// Awaiting even a resolved promise would put it behind all other connections, and out of the cache.
// `socket` is the same stream, or null; then the pieces must outlive the promise. For `urgent`, see
// rpc::Stream::post().
std::optional<kj::Promise<void>> start_write(
    kj::AsyncIoStream& stream, rpc::Stream* socket,
    kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces, bool urgent = true);

// The open connections of one server. Calls their check_deadlines() once a second.
template <class Open>
class ConnectionSet final {
 public:
  explicit ConnectionSet(kj::Timer& timer) : checking_(check(timer)) {}
  ~ConnectionSet() noexcept {}

  // Adds a connection until the result is destroyed.
  [[nodiscard]] auto add(Open& connection) {
    return kj::defer([this, place = all_.insert(all_.end(), &connection)] { all_.erase(place); });
  }
  const std::list<Open*>& all() const { return all_; }

 private:
  rpc::Task<void> check(kj::Timer& timer) {
    while (true) {
      co_await rpc::tick(timer, 1 * kj::SECONDS);
      for (Open* connection : all_) connection->check_deadlines();
    }
  }

  std::list<Open*> all_;
  rpc::Task<void> checking_;
};

class Connection final {
 public:
  Connection(kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer, MemoryBudget& budget,
             const service::PoolHolderPtr& holder);
  ~Connection() noexcept {}

  // What has been received but not consumed. Valid until the next co_await or consume().
  std::string_view input() const { return std::string_view(input_).substr(consumed_); }
  void consume(std::size_t bytes);
  // Resolves when there is more input, the input has ended, or the deadline has passed.
  kj::Promise<void> await_input(std::optional<kj::TimePoint> deadline = std::nullopt);
  // Whether a stall of this member may be hiding input, or has just delayed it.
  bool is_input_late() const;
  // Whether the client has missed that deadline through its own fault.
  bool has_missed(kj::TimePoint deadline) const {
    return timer_.now() >= deadline && !is_input_late();
  }
  bool input_ended() const { return input_ended_; }
  // Whether reading waits until input is consumed. Meanwhile, its end goes unnoticed.
  bool is_input_paused() const;
  // Resolves when the client has closed its side. It may still be reading.
  kj::Promise<void> when_input_ends();
  // Whether it has done so, even behind input that the socket still holds.
  bool has_client_closed() const;

  // Resolves when little output is left unsent. Throws if the client is gone. One write at a time.
  rpc::Task<void> write(std::string_view head, std::string_view body = {});
  // Sends what is left, and waits a while for the client to close: closing with unread input resets
  // the connection, which can destroy the last response.
  rpc::Task<void> close();

  // What the current request holds.
  MemoryBudget::Share& request_memory() { return request_memory_; }
  // For the turns of this connection's requests.
  RequestQueue::Sender make_sender(std::string_view protocol, rpc::Signal& granted) {
    return {requests_, protocol, holder_, granted, [this] { aborted_.notify(); }};
  }
  // Records what is held for later writes. write() accounts for its own body.
  void set_pending(std::size_t bytes);

  // Resolves when the connection must be dropped: it was evicted, or a write timed out.
  kj::Promise<void> when_aborted() { return aborted_.wait(); }
  void check_deadlines();

  // Until when a request is in progress or expected, for a drain to wait.
  kj::TimePoint in_use_until = kj::origin<kj::TimePoint>();

 private:
  rpc::Task<void> receive();

  kj::Own<kj::AsyncIoStream> stream_;
  rpc::Stream* const socket_;  // the same stream, if it is one that queues its output
  kj::Timer& timer_;
  RequestQueue& requests_;
  const service::PoolHolderPtr holder_;
  std::string input_;
  std::size_t consumed_ = 0;
  std::size_t writing_bytes_ = 0;
  std::size_t pending_bytes_ = 0;
  bool input_wanted_ = false;  // the buffered input is not enough, however much it is
  bool input_ended_ = false;
  std::optional<kj::TimePoint> input_deadline_;
  std::optional<kj::TimePoint> write_deadline_;
  rpc::Signal arrived_;
  rpc::Signal ended_;
  rpc::Signal room_;
  rpc::Signal aborted_;
  MemoryBudget::Share request_memory_;
  MemoryBudget::Share response_memory_;
  rpc::Task<void> receiving_;  // last, because it uses the others
};

}  // namespace coord::frontend
