// What the main loop and an I/O thread exchange: see io_threads.h. They share nothing else.
//
// A message owns its bytes, and names its connection by a number that is never reused. So a message
// for a connection that has gone is simply dropped.
#pragma once

#include <kj/exception.h>
#include <kj/io.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/limits.h"
#include "schema/rpc/tls/tls_session.h"

namespace coord::rpc::relay {

using Id = std::uint64_t;  // zero: the thread itself
using Buffer = std::vector<std::byte>;

// A thread pauses reading a connection once it has relayed this much without new credit. One read
// may exceed that by a TLS record, so that a medium request needs no round trip.
inline constexpr std::size_t kUnaskedBytes = 4 * limits::kKiB;
// The output of one connection that a thread holds. The rest waits on the main loop.
inline constexpr std::size_t kOutputBytesMax = 512 * limits::kKiB;

struct Socket {
  kj::AutoCloseFd descriptor;
  TlsSession::Released tls;
};

// ---- Orders, from the main loop

struct Adopt {
  std::unique_ptr<Socket> socket;
};
struct Output {
  Buffer bytes;
};
// Replaces the connection's credit. What the next read leaves of it is cut to kUnaskedBytes.
struct Credit {
  std::size_t bytes;
};
struct Shutdown {};  // of writing, behind the output
struct Abort {};     // drops the output and stops reading
// The last order: sends what the kernel takes, and closes the socket.
struct Close {
  bool is_cut_short;  // the main loop has dropped output, so TLS must not announce a clean end
};
struct Mark {};
using Order = std::variant<Adopt, Output, Credit, Shutdown, Abort, Close, Mark>;

// ---- Reports, from the thread

struct Input {
  Buffer bytes;
  bool is_paused;               // until the next Credit
  std::uint32_t waiting_bytes;  // in the kernel, if it is paused
};
struct InputEnded {
  std::unique_ptr<kj::Exception> error;  // null: a clean end
};
struct Sent {
  std::size_t bytes;  // of the output, which the kernel has taken since the last report
  bool is_blocked;    // it takes no more for now
};
struct WriteFailed {
  std::unique_ptr<kj::Exception> error;
};
// Overtakes the input that the socket still holds.
struct HungUp {
  std::uint32_t events;  // epoll's flags
};
struct Closed {};  // the descriptor is free
// Follows the input that a poll of the sockets found after the Mark had arrived.
struct Marked {};
using Report = std::variant<Input, InputEnded, Sent, WriteFailed, HungUp, Closed, Marked>;

// Gathers one direction's messages, so that they share a lock and a wake-up. The sender's thread
// only, which flushes it at the end of each turn.
template <class Message>
class Outbox final {
 public:
  using Batch = std::vector<std::pair<Id, Message>>;
  // Posts a batch to the other thread. It is shared only because posted work must be copyable.
  using Post = std::function<void(std::shared_ptr<Batch>)>;

  explicit Outbox(Post post) : post_(std::move(post)) {}

  void push(Id id, Message message) {
    if (batch_ == nullptr) (batch_ = std::make_shared<Batch>())->reserve(kBatchMax);
    batch_->emplace_back(id, std::move(message));
    if (batch_->size() == kBatchMax) flush();
  }
  void flush() {
    if (batch_ != nullptr) post_(std::exchange(batch_, nullptr));
  }

 private:
  // The other thread starts on these while this one continues its turn.
  static constexpr std::size_t kBatchMax = 32;

  const Post post_;
  std::shared_ptr<Batch> batch_;
};

}  // namespace coord::rpc::relay
