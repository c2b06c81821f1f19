// The ZooKeeper side of a member: sessions and four-letter words. It translates requests into calls
// of the Cap'n Proto services, in-process, and uses no clock but the endpoint's.
//
// Loop thread.
#pragma once

#include <kj/async-io.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "service/api/endpoint.h"
#include "service/frontend/memory_budget.h"

namespace coord::service::zookeeper {

inline constexpr ProtocolProfile kProfile{};

// Whether a connection that starts with these one to four bytes is, or still may be, a handshake or
// one of ZooKeeper's four-letter words.
bool starts_connection(std::string_view start);

struct Dependencies {
  Endpoint& endpoint;
  // The whole answer to a four-letter word. `peer` has kProfile and is not logged in. The promise
  // is dropped if the connection ends. Without this, words get no answer.
  std::function<kj::Promise<std::string>(std::string word, ClientPeer peer)> answer_word = {};
  // Logs why a connection was closed. Called at most once in 10 s.
  std::function<void(const std::string&)> warn = [](const std::string&) {};
  RandomSource random = {};  // for the ids and passwords of sessions
};

// Counts of one connection, or of all since the start. Handshakes, pings and events are packets.
struct Traffic {
  std::uint64_t packets_received = 0;
  std::uint64_t packets_sent = 0;
  std::uint64_t outstanding = 0;  // requests that are received but not answered
  // The requests of one batch have the same latency: from its start to its replies.
  std::uint64_t answered = 0;
  Duration latency_total{0};
  Duration latency_min{0};
  Duration latency_max{0};
  Duration latency_last{0};
};

// A connection whose handshake has been answered.
struct ConnectionInfo {
  std::string address = {};  // HOST:PORT
  std::uint64_t session = 0;
  milliseconds timeout{0};
  std::uint64_t established_ms = 0;  // since 1970
  std::uint64_t last_reply_ms = 0;   // likewise; 0: none yet
  std::int32_t last_xid = 0;
  std::int64_t last_zxid = 0;
  Traffic traffic = {};
};

class Server final {
 public:
  // The packet limit and the bounds of session timeouts are among the `limits`.
  Server(RequestLimits limits, Dependencies dependencies, frontend::MemoryBudget& memory);
  ~Server();

  // Serves one connection, from its first byte until it closes. The promise must be dropped before
  // the server.
  kj::Promise<void> serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer);
  void set_limits(const RequestLimits& limits);
  // For a drain: closes each connection once its requests are answered, and returns whether any is
  // left. Clients resume their sessions at another member.
  bool send_away();

  struct Stats {
    std::uint64_t connections = 0;  // as many as connections() lists
    Traffic traffic = {};
  };
  // Both take time in proportion to the connections.
  Stats stats() const;
  std::vector<ConnectionInfo> connections() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service::zookeeper
