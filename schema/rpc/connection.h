// One Cap'n Proto RPC connection, client or server side; Server (server.h) creates the accepted
// ones. Destroying it fails all outstanding calls and closes the stream. Loop thread only. It must
// not be destroyed from within a call that it is serving: release it in a separate task.
#pragma once

#include <capnp/rpc-twoparty.h>
#include <kj/async-io.h>
#include <kj/timer.h>

#include "schema/rpc/message_stream.h"
#include "schema/rpc/vat_network.h"

namespace coord::rpc {

struct ConnectionOptions {
  MessageStreamOptions messages;
  // Reading pauses while the parameters of unanswered calls exceed this many bytes.
  std::size_t calls_bytes_max = 64 * limits::kMiB;
};

class Connection {
 public:
  // Creates the client side over `stream`.
  static kj::Own<Connection> client(kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer,
                                    ConnectionOptions options = {});
  // Serves `bootstrap` over `stream`.
  static kj::Own<Connection> server(kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer,
                                    capnp::Capability::Client bootstrap,
                                    ConnectionOptions options = {});

  Connection(kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer, capnp::rpc::twoparty::Side side,
             kj::Maybe<capnp::Capability::Client> bootstrap, ConnectionOptions options);
  ~Connection() noexcept;
  Connection(const Connection&) = delete;

  // The other side's bootstrap capability. Calls may be made on it at once; they fail as
  // DISCONNECTED when the connection does.
  capnp::Capability::Client bootstrap();

  // Resolves when the connection is closed for any reason: closed or reset by the other side, or
  // broken by invalid input. May be called more than once.
  kj::Promise<void> on_disconnect() { return network_.on_disconnect(); }

  // Sends pending calls now instead of at the end of this turn.
  void flush() { messages_.flush(); }

  // See MessageStreamOptions::unadmitted_bytes_max.
  void admit() { messages_.admit(); }

  // See MessageStream::backlog().
  kj::Maybe<kj::Promise<void>> backlog() { return messages_.backlog(); }

  // See MessageStream::last_received().
  kj::TimePoint last_received() const { return messages_.last_received(); }
  // See MessageStream::incomplete_since().
  std::optional<kj::TimePoint> incomplete_since() const { return messages_.incomplete_since(); }

  kj::AsyncIoStream& stream() { return *stream_; }

 private:
  kj::Own<kj::AsyncIoStream> stream_;
  capnp::rpc::twoparty::Side side_;
  MessageStream messages_;
  VatNetwork network_;
  capnp::RpcSystem<capnp::rpc::twoparty::VatId> rpc_;
};

}  // namespace coord::rpc
