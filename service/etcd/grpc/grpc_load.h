// Call counts and backpressure for gRPC, for each connection and for the server. Loop thread.
//
// A request that is larger than a stream's initial window waits for its turn, and flow control
// keeps it with the client meanwhile. A connection's reads wait while it has a backlog of
// responses. The memory of each call is a share of the member's MemoryBudget.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <list>
#include <optional>
#include <vector>

#include "raft/base/backoff.h"
#include "schema/rpc/sync.h"
#include "service/etcd/call.h"
#include "service/etcd/grpc/server.h"

namespace coord::service::etcd {

struct ServerLoad {
  ServerLoad(const frontend::MemoryBudget& budget, std::size_t calls_limit);

  // `method` is null if it is unknown.
  void count_end(const Method* method, Code code);
  GrpcTraffic::OfMethod& traffic_of(const Method& method);

  const frontend::MemoryBudget& memory;
  const std::size_t calls_max;
  std::size_t calls = 0;          // also refused and evicted ones, until their streams close
  std::size_t request_bytes = 0;  // this and the next are only reported
  std::size_t response_bytes = 0;
  // A row for each of all_methods(), and a last one for unknown methods.
  std::vector<std::array<std::uint64_t, static_cast<std::size_t>(Code::kUnauthenticated) + 1>>
      ended;
  GrpcTraffic traffic;
  bool is_starting = true;  // no periodic check has found a leader yet
};

// One connection's part of the server's load.
class ConnectionLoad final {
 public:
  ConnectionLoad(ServerLoad& all, PoolHolderPtr client);

  // May evict a call of another connection, so no handler may be running.
  bool make_room_for_call(const Method& method) const;
  // Without room in the budget, only light connections may add requests.
  bool has_room_for_request() const;
  // Whether its requests take so little that they are part of a connection's fixed cost.
  bool holds_one_window() const;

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

  // See Call::try_to_move().
  struct Moves {
    std::uint64_t term = 0;
    Instant next = {};
    Backoff pauses{seconds(2), std::chrono::hours(24)};
  };

  ServerLoad& server;
  const PoolHolderPtr holder;
  rpc::ByteSemaphore large_requests;  // those that are arriving or in the RequestQueue
  rpc::FifoMutex inflating;
  Moves moves;
  bool logged_in = false;
  std::size_t calls = 0;

 private:
  std::size_t request_bytes_ = 0;
  std::size_t backlog_bytes_ = 0;
  rpc::Broadcast backlog_taken_;
};

}  // namespace coord::service::etcd
