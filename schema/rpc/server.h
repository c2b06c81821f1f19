// Accepts connections and serves a bootstrap capability on each, with limits on connections,
// message size and outstanding calls (acceptor.h, message_stream.h, connection.h). Closes a
// connection that does not complete its handshake in time, or sends invalid Cap'n Proto. A failure
// of one connection affects neither the others nor the listener.
//
// Destroying the server drops every connection. A call that is running then, or whose client
// disconnects, runs to completion unless its server is a CancellableServer (kj_compat.h). Every
// server whose calls may wait indefinitely must be one. Loop thread only.
#pragma once

#include <capnp/capability.h>
#include <kj/async-io.h>
#include <kj/async.h>
#include <kj/timer.h>

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "schema/rpc/connection.h"
#include "schema/rpc/net/acceptor.h"
#include "schema/rpc/task.h"

namespace coord::rpc {

struct ServerOptions {
  std::size_t connections_max = 10'000;
  // Time allowed until the first byte, and from then until the handshake completes; zero:
  // unlimited.
  Duration handshake_timeout = seconds(5);
  ConnectionOptions connection{
      .messages = {.unadmitted_bytes_max = 64 * limits::kKiB, .hold_reads = true}};
  AcceptorTls tls = {};
};

class Server final {
 public:
  // A handle to a connection, for the code that serves it. May be copied and kept; its calls do
  // nothing once the connection is closed.
  class Peer {
   public:
    // See MessageStream for the times.
    struct Traffic {
      kj::TimePoint last_received = kj::origin<kj::TimePoint>();
      std::optional<kj::TimePoint> incomplete_since;
      std::uint64_t sent_bytes = 0;
    };

    // The handshake (or login) succeeded: cancels the handshake timeout.
    void handshake_done() const;
    // Closes the connection in a later turn.
    void drop() const;
    // See MessageStream::backlog().
    kj::Maybe<kj::Promise<void>> backlog() const;
    // Empty unless the connection runs over an rpc::Stream.
    Traffic traffic() const;
    // Sends a message without effect, which shows the other side that the connection works.
    void ping() const;
    const Remote& remote() const;

   private:
    friend class Server;
    struct State;
    std::shared_ptr<State> state_;
  };
  // Creates the bootstrap capability of a new connection.
  using Bootstrap = std::function<capnp::Capability::Client(Peer)>;

  Server(kj::Timer& timer, Bootstrap bootstrap, ServerOptions options = {});
  ~Server() noexcept;
  Server(const Server&) = delete;

  // Accepts until the promise is dropped, or accepting fails permanently.
  kj::Promise<void> listen(kj::Own<kj::ConnectionReceiver> receiver);
  // Serves a connection of the caller's own Acceptor until it closes, or the promise is dropped.
  // `bootstrap`, if set, replaces the server's, and is called before this returns.
  Task<void> serve(Arrival arrival, Bootstrap bootstrap = {});

  // The connections of listen().
  std::size_t connections() const { return acceptor_.connections(); }

 private:
  kj::Timer& timer_;
  Bootstrap bootstrap_;
  ServerOptions options_;
  Acceptor acceptor_;
};

}  // namespace coord::rpc
