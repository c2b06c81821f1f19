// A watch that a handler reads event by event, to wait for a lock or to observe an election.
// Dropping it cancels the watch. Loop thread.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <deque>
#include <optional>
#include <span>

#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"
#include "service/etcd/call.h"
#include "service/etcd/convert.h"
#include "service/frontend/watch_reader.h"

namespace coord::service::etcd {

class KeyEvents final {
 public:
  enum class Kinds : std::uint8_t { kAll, kDeletes };

  KeyEvents(Call& call, std::span<const Keys> keys, std::int64_t from_revision, Kinds kinds);
  ~KeyEvents() noexcept {}

  // Waits for the next event. After a failure, there are no more.
  rpc::Task<CallStatus> next(pb::Event& event);

 private:
  void add(schema::WatchBatch::Reader batch);

  std::deque<pb::Event> events_;  // of one batch
  std::optional<CallStatus> failure_;
  frontend::WatchReader reader_;
  std::optional<kj::Promise<void>> opening_;  // until the first next()
};

}  // namespace coord::service::etcd
