// The sink of a front end in this process, which can take events by a plain call. For a small
// event, a call of deliver() would cost more than sending the event to the client. Loop thread.
#pragma once

#include <cstdint>

#include "schema/coord.capnp.h"

namespace coord::service {

class DirectSink : public schema::WatchSink::Server {
 public:
  // Takes whole revisions of events for the watch `number`, unless it would have to wait: then it
  // returns false, and deliver() follows. No call of deliver() is in progress. Other sinks get the
  // same `batch`, so that lists no watches. Must not call the hub.
  virtual bool try_deliver(schema::WatchBatch::Reader batch, std::uint32_t number) = 0;
};

}  // namespace coord::service
