// Accepts connections, and brings each to the point where its protocol is known: waits for its
// first bytes, and if they start TLS, completes the handshake and waits for the first decrypted
// bytes.
//
// Until then a connection holds no buffers. At the limit, the oldest connection that is not yet
// admitted makes room for a new one, so strangers who connect and stall cannot lock anyone out.
// When connections arrive faster than they are served, their hosts take turns.
//
// Destroying the acceptor drops every connection. Loop thread only.
#pragma once

#include <kj/async-io.h>
#include <kj/async.h>
#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "raft/base/fair_queue.h"
#include "raft/base/types.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "schema/rpc/tls/tls.h"
#include "schema/rpc/tls/tls_session.h"

namespace coord::rpc {

class HandshakeWorkers;
class Stream;

// What is known about the other side of an accepted connection.
struct Remote {
  std::string address = {};  // HOST:PORT
  bool encrypted = false;
  std::optional<Certificate> certificate = {};  // verified
  bool may_be_plain = false;                    // its port is exempt from a demand for TLS
  bool is_exposed = false;                      // its port must not serve just anybody
  bool single_protocol = false;                 // its port does not detect the protocol
};

// A connection whose first bytes have arrived.
struct Arrival {
  static constexpr std::size_t kStartBytesMax = 4;

  // An rpc::Stream if it was accepted as one. The first bytes are still to be read.
  kj::Own<kj::AsyncIoStream> stream;
  // At least one of them, and as many as AcceptorOptions::needs_more asks for, unless the stream
  // ended.
  std::string start = {};
  Remote remote = {};
  // Keeps the connection from being closed to make room. May outlive the connection.
  std::function<void()> admit = [] {};
};

struct AcceptorTls {
  std::shared_ptr<TlsContext> context = {};  // null: TLS is refused
  ClientCertificates client_certificates = ClientCertificates::kIgnored;
  HandshakeLimits handshakes = {};
  // Called for each failed handshake, so it should limit what it logs.
  std::function<void(const std::string& address, const std::string& reason)> failed = {};
};

struct AcceptorOptions {
  std::size_t connections_max = 10'000;
  // Time allowed from accept until the arrival, without waits for the workers; zero: unlimited.
  Duration timeout = seconds(5);
  AcceptorTls tls = {};
  // Whether these first bytes are too few to identify the protocol.
  bool (*needs_more)(std::string_view start) = [](std::string_view) { return false; };
  // The descriptors that ended connections still hold, which count towards the limit.
  std::function<std::size_t()> unclosed = [] { return 0; };
};

class Acceptor final : private kj::TaskSet::ErrorHandler {
 public:
  // Serves a connection, plain or encrypted, until it closes.
  using Serve = std::function<kj::Promise<void>(Arrival)>;

  // Totals since construction.
  struct Stats {
    std::uint64_t accepted = 0;
    std::uint64_t refused = 0;  // closed at the limit: at once, or to make room
    std::uint64_t tls_handshakes = 0;
    std::uint64_t tls_failures = 0;
  };

  Acceptor(kj::Timer& timer, AcceptorOptions options, Serve serve);
  ~Acceptor() noexcept;
  Acceptor(const Acceptor&) = delete;

  // Accepts until the promise is dropped, or accepting fails permanently. Each Arrival::remote
  // starts as `preset`.
  kj::Promise<void> listen(kj::Own<kj::ConnectionReceiver> receiver, Remote preset = {});
  // Takes a connection that was accepted elsewhere.
  void add(kj::Own<kj::AsyncIoStream> stream, const Remote& preset = {});

  void raise_connections_max(std::size_t to) {
    if (to > options_.connections_max) options_.connections_max = to;
  }

  std::size_t connections() const { return open_.size(); }
  const Stats& stats() const { return stats_; }

 private:
  using Id = std::uint64_t;  // in the order of arrival
  struct Waiter;

  Task<void> accept_from(kj::Own<kj::ConnectionReceiver> receiver, Remote preset);
  Task<void> start_in_turns();
  Task<void> await_turn(const Remote& remote);
  Task<void> run(Id id, kj::Own<kj::AsyncIoStream> stream, Remote preset);
  // These return false if the connection is over. `is_queued`: it waits for the workers.
  Task<bool> time_out(const bool& is_queued);
  Task<bool> prepare(Id id, Arrival& arrival, bool& is_queued);
  Task<bool> secure(Id id, Stream& stream, const std::string& address, bool& is_queued);
  Task<bool> shake_hands(Id id, Stream& stream, bool& is_queued);
  void report_failure(const std::string& address, const std::string& reason);
  bool is_full() const { return open_.size() + options_.unclosed() >= options_.connections_max; }
  void evict(Id id);
  void forget(Id id);
  void taskFailed(kj::Exception&& exception) override;

  kj::Timer& timer_;
  AcceptorOptions options_;
  const Serve serve_;
  Stats stats_;
  FairQueue<Waiter*> backlog_;  // arrivals that are not served yet, by host
  Signal backlog_grown_;
  std::map<Id, kj::Own<kj::PromiseFulfiller<void>>> open_;  // fulfilling closes the connection
  std::shared_ptr<std::set<Id>> unadmitted_;                // shared with Arrival::admit
  const std::unique_ptr<HandshakeWorkers> workers_;         // null without TLS
  kj::TaskSet tasks_;
};

// Sends text_refusal() (other_protocols.h) with this sentence, then waits for the other side to
// close. The caller must limit the time.
Task<void> refuse_in_text(kj::AsyncIoStream& stream, std::string sentence);

}  // namespace coord::rpc
