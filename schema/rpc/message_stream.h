// Cap'n Proto messages over a stream, with limits that the library's own framing lacks.
//
// - An oversized message is rejected by its announced size, and memory is allocated only as bytes
//   arrive, so a header alone cannot make us allocate.
// - With `hold_reads`, reading pauses while the peer is not reading our output. A client that sends
//   requests and ignores the responses stalls instead of filling our memory. For the accepting side
//   only: if both sides did this, they could deadlock.
// - On a measured stream, a message may wait for its turn (net/meter.h). The peer's probes lie
//   behind that message, so it is pinged meanwhile.
// - If pending output makes no progress for `stall_timeout`, the connection breaks. A slow reader
//   is fine.
// - A buffered message is returned without waiting, and a written one goes straight to the stream.
// - A Finish, which acknowledges a response, is briefly delayed to share a write. Finishes are a
//   third of all messages, and nothing waits for them.
//
// Owned by a Connection. Loop thread only.
#pragma once

#include <capnp/message.h>
#include <kj/async-io.h>
#include <kj/timer.h>

#include <functional>
#include <optional>
#include <utility>

#include "schema/rpc/net/stream.h"
#include "schema/rpc/task.h"

namespace coord::rpc {

class MessageAssembler;

struct MessageStreamOptions {
  std::size_t message_bytes_max = 4 * limits::kMiB;
  // A larger message that is not already buffered waits for admit(), which limits the memory that a
  // connection can use before its handshake.
  std::size_t unadmitted_bytes_max = SIZE_MAX;
  bool hold_reads = false;
  Duration stall_timeout = seconds(30);
};

class MessageStream : private kj::TaskSet::ErrorHandler {
 public:
  // Null at the end of the stream.
  using Received = kj::Maybe<kj::Own<capnp::MessageReader>>;
  using Segments = kj::ArrayPtr<const kj::ArrayPtr<const capnp::word>>;

  // Works over any stream, with a fast path for rpc::Stream. `stream` and `timer` must outlive it.
  MessageStream(kj::AsyncIoStream& stream, kj::Timer& timer, MessageStreamOptions options);

  // The handshake is complete: lifts `unadmitted_bytes_max`.
  void admit();
  // `ping` must send a message without effect.
  void set_ping(std::function<void()> ping) { ping_ = std::move(ping); }

  // Receives the next message. One call at a time.
  kj::Promise<Received> receive(const capnp::ReaderOptions& options);
  // Sends or copies the message. If writing has failed, reading breaks too.
  void write(Segments message);
  // Sends buffered output now instead of at the end of this turn.
  void flush();
  // Null if the write backlog is small; otherwise a promise that resolves when it is.
  kj::Maybe<kj::Promise<void>> backlog();
  // When bytes last arrived, even of an incomplete message. Initially the time of construction.
  kj::TimePoint last_received() const { return last_received_; }
  // When the first bytes of the message that is now incomplete arrived, if there is one.
  std::optional<kj::TimePoint> incomplete_since() const { return incomplete_since_; }
  // See Stream::meter().
  Meter* meter() { return ours_ == nullptr ? nullptr : ours_->meter(); }
  // Shuts down writing. Resolves when all output is sent, except what the stream itself buffers.
  kj::Promise<void> end();

 private:
  Received take_buffered(const capnp::ReaderOptions& options);
  Task<Received> receive_from_ours(capnp::ReaderOptions options);
  Task<Received> receive_from_other(capnp::ReaderOptions options);
  Task<void> await_turn(const MessageAssembler& message);
  void ping_if_due();
  Task<void> until_written();
  bool blocked() const;

  void write_to_other(Segments message);
  void start_stall_watch();
  Task<void> watch_for_stall();
  void break_off(const kj::Exception& why);
  void throw_if_broken() const;
  void taskFailed(kj::Exception&& exception) override { break_off(exception); }

  kj::AsyncIoStream& stream_;
  Stream* ours_;  // stream_ if it is an rpc::Stream, else null
  kj::Timer& timer_;
  MessageStreamOptions options_;
  kj::Maybe<kj::Exception> broken_;
  kj::Maybe<kj::Own<kj::PromiseFulfiller<void>>> admitted_;  // a read waits for it
  kj::TimePoint last_received_;
  std::optional<kj::TimePoint> incomplete_since_;
  std::function<void()> ping_ = [] {};
  std::optional<kj::TimePoint> next_ping_;  // set if the current message has waited
  bool watching_for_stall_ = false;
  // For other stream types, which allow one write at a time.
  kj::Canceler other_reads_;
  std::size_t other_writes_ = 0;
  kj::ForkedPromise<void> other_written_ = nullptr;
  kj::TaskSet tasks_;
};

}  // namespace coord::rpc
