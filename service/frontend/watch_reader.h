// A watch that a handler reads batch by batch. Dropping the reader cancels the watch. Loop thread.
//
// The Watch service sends a batch when the previous one has been acknowledged, which happens only
// when the handler takes it. So the watch of a slow client falls behind in the history instead of
// in a queue.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <functional>
#include <memory>

#include "schema/coord.capnp.h"
#include "service/api/endpoint.h"

namespace coord::frontend {

class WatchReader final {
 public:
  using Request = capnp::Request<schema::Watch::WatchParams, schema::Watch::WatchResults>;
  using Reply = capnp::Response<schema::Watch::WatchResults>;
  using Consumer = std::function<void(schema::WatchBatch::Reader)>;
  using Holder = std::function<void(std::size_t bytes)>;

  // `consume` is called only while a promise of next() is pending, and once for each. `hold` gets
  // the size of a batch that must wait for next(), and then 0.
  WatchReader(Consumer consume, Holder hold);
  ~WatchReader() noexcept;
  WatchReader(const WatchReader&) = delete;

  // Sets the request's sink, and sends it. The promise must be dropped before the reader.
  kj::Promise<Reply> open(service::Endpoint& endpoint, Request request);
  // Resolves when a batch has been consumed, or at once if the last one was a failure. Dropping the
  // promise loses nothing. One at a time.
  kj::Promise<void> next();

 private:
  struct State;
  class Sink;

  const std::shared_ptr<State> state_;  // shared with the sink, which the service may keep longer
  schema::WatchHandle::Client handle_ = nullptr;
};

}  // namespace coord::frontend
