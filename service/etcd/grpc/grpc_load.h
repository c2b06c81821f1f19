// What gRPC calls hold, for each connection and for the server, and who must wait or give way.
//
// Requests: a message that is larger than a stream's initial window waits, in order of arrival,
// until there is room for all of it; flow control keeps the rest with the client meanwhile. Smaller
// ones arrive unasked, and are refused when there is no room.
//
// Responses cannot be refused, because their calls have had their effect. So a connection's reads
// wait while it has a backlog, and when room is short the calls that make no progress are reset.
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <list>
#include <optional>
#include <vector>

#include "schema/rpc/sync.h"
#include "service/etcd/call.h"
#include "service/etcd/grpc/server.h"

namespace coord::service::etcd {

struct ServerLoad {
  explicit ServerLoad(Capacity given);

  // Above this, calls are reset whatever their progress.
  std::size_t response_bytes_ceiling() const { return 8 * capacity.response_bytes; }
  // `method` is null if it is unknown.
  void count_end(const Method* method, Code code);

  const Capacity capacity;
  std::size_t calls = 0;
  std::size_t request_bytes = 0;
  std::size_t response_bytes = 0;
  rpc::ByteSemaphore large_requests;
  rpc::Signal above_ceiling;
  // A row for each of all_methods(), and a last one for unknown methods.
  std::vector<std::array<std::uint64_t, static_cast<std::size_t>(Code::kUnauthenticated) + 1>>
      ended;
};

// One connection's part of the server's load.
class ConnectionLoad final {
 public:
  explicit ConnectionLoad(ServerLoad& all);

  // Strangers, and connections that already hold much, get only the first half of the capacity.
  bool has_room_for_call() const;
  bool has_room_for_request() const;
  // Whether stalled requests of this connection may be in the way of others.
  bool requests_crowded() const;

  // What one call holds.
  struct Share {
    std::size_t request_bytes = 0;
    std::size_t response_bytes = 0;
    std::size_t backlog_bytes = 0;
  };
  // `unary`: nothing but the backlog holds back such responses.
  struct Holding {
    std::size_t request_bytes;
    std::size_t response_bytes;
    bool unary;
  };
  void update(Share& share, Holding now);

  // As ClientPeer::backlog.
  kj::Maybe<kj::Promise<void>> backlog();

  ServerLoad& server;
  rpc::ByteSemaphore large_requests;  // taken before the server's
  bool logged_in = false;
  std::size_t calls = 0;

 private:
  std::size_t request_bytes_ = 0;
  std::size_t backlog_bytes_ = 0;
  rpc::Broadcast backlog_taken_;
};

}  // namespace coord::service::etcd
