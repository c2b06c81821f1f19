// Passes a follower's write calls to the relay. Small calls of one turn become one call, and so one
// log entry, if the leader would treat them alike: they have the same author, the cluster has no
// users, and no result can displace another. Each write keeps its session and its outcome.
//
// The calls of a connection leave in the order of forward(). Loop thread.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "service/api/relay.h"
#include "service/auth/gate.h"

namespace coord::service {

class WriteMerger final {
 public:
  using WriteCall = CallRef<schema::Kv::WriteParams, schema::Kv::WriteResults>;
  struct Writes {
    CallerPtr caller = {};
    // Valid until the task is dropped. Their pointers were checked, by totalSize().
    capnp::List<schema::Write>::Reader list = {};
    WriteRelay::Outgoing outgoing = {};
    // As in Kv.write.
    std::uint64_t tag = 0;
    bool is_bulk = false;
  };

  explicit WriteMerger(Context& api) : api_(api) {}

  // As Relay::forward().
  rpc::Task<Status> forward(schema::Forward::Client leader, WriteCall call, const Writes& writes);
  // Must be called at the end of every turn of the loop, before the relay's.
  void flush();
  bool needs_flush() const { return !unsent_.empty(); }

 private:
  class Batch;

  Context& api_;
  // By the clients' host. The tasks of its calls own a batch.
  std::map<std::string, std::weak_ptr<Batch>, std::less<>> unsent_;
};

}  // namespace coord::service
