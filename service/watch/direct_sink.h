// The sink of a front end in this process, which can take events by a plain call. For a small
// event, a call of deliver() would cost more than sending the event to the client. Loop thread.
#pragma once

#include <cstdint>

#include "schema/coord.capnp.h"

namespace coord::service {

class DirectSink : public schema::WatchSink::Server {
 public:
  // Whether the watch `number` can take events without waiting. No deliver() is in progress.
  virtual bool is_ready(std::uint32_t number) = 0;
  // Follows at once, with whole revisions. Other sinks get the same `batch`, so that lists no
  // watches. Must not call the hub.
  virtual void take(schema::WatchBatch::Reader batch, std::uint32_t number) = 0;
};

}  // namespace coord::service
