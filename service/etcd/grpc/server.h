// The gRPC side of a member: serves etcd's methods on HTTP/2 connections. Loop thread.
#pragma once

#include <kj/async-io.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/duration_histogram.h"
#include "service/api/endpoint.h"
#include "service/etcd/shared.h"
#include "service/etcd/status.h"

namespace coord::service::etcd {

struct GrpcTraffic {
  struct OfMethod {
    std::uint64_t started = 0;
    DurationHistogram durations;  // of the calls that have ended
  };
  std::vector<OfMethod> methods = {};  // in the order of all_methods()
  std::uint64_t received_bytes = 0;    // of the bodies
  std::uint64_t sent_bytes = 0;
};

// Must be destroyed before the services that Endpoint::connect returns.
class Server final {
 public:
  // `calls_max`: in progress, on all connections together.
  Server(Options options, Endpoint& endpoint, frontend::MemoryBudget& memory,
         std::size_t calls_max = 100'000);
  ~Server();

  // For the JSON gateway, whose calls must end before the server.
  Shared& shared();

  // Serves one connection, from the HTTP/2 preface until it closes. The promise does not fail, and
  // must be dropped before the server.
  kj::Promise<void> serve(kj::Own<kj::AsyncIoStream> stream, ClientPeer peer);
  // The same, but every call ends with `status`, and the connection is closed after some seconds.
  kj::Promise<void> refuse(kj::Own<kj::AsyncIoStream> stream, CallStatus status);

  // Sends GOAWAY and ends the streams, but serves every unary call. Returns whether a call is in
  // progress, or may be on the wire.
  bool send_away();
  // Sends the clients elsewhere: streams end, unary calls may finish, and new ones are refused.
  void shut_down();

  struct Stats {
    std::uint64_t connections = 0;
    std::uint64_t calls = 0;  // in progress
    std::uint64_t request_bytes = 0;
    std::uint64_t response_bytes = 0;
    // Calls that have ended, by the method's path (empty: an unknown one) and their code.
    std::map<std::pair<std::string_view, Code>, std::uint64_t> ended = {};
    GrpcTraffic traffic = {};
  };
  Stats stats() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service::etcd
