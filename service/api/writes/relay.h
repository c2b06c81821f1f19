// Sends a follower's write calls to the leader. Small calls of one turn share a request if the
// leader would treat them alike: they have the same author, the cluster has no users, and no result
// can displace another. Each write keeps its session and its outcome.
//
// The calls of a host, and so those of a connection, leave in the order of send(). Loop thread.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <map>
#include <memory>
#include <string>

#include "raft/base/result.h"
#include "schema/peer.capnp.h"
#include "service/auth/gate.h"

namespace coord::service {

struct Context;

class WriteRelay final {
 public:
  struct Call {
    CallerPtr caller = {};
    Instant deadline = {};
    capnp::List<schema::Write>::Reader writes = {};  // valid until the promise is dropped
    std::size_t bytes = 0;  // by totalSize(), which has checked their pointers
  };
  struct Reply {
    std::shared_ptr<capnp::Response<schema::Kv::WriteResults>> response = {};
    unsigned first = 0;  // the position of the call's first result
  };

  explicit WriteRelay(Context& api) : api_(api) {}

  // Never rejects. A request is cancelled when the promises of all its calls are dropped.
  kj::Promise<Result<Reply>> send(schema::Forward::Client leader, const Call& call);
  // Must be called at the end of every turn of the loop.
  void flush();
  bool needs_flush() const { return !unsent_.empty(); }

 private:
  class Batch;

  Context& api_;
  // By the clients' host. The promises of its calls own a batch.
  std::map<std::string, std::weak_ptr<Batch>> unsent_;
};

}  // namespace coord::service
