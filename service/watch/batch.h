// One message to a watching client, and its encoding.
#pragma once

#include <list>
#include <memory>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "schema/coord.capnp.h"
#include "service/state/state.h"

namespace coord::service {

struct WatchListed {
  std::vector<KeyValue> items;
};
struct WatchListEnd {
  Revision revision;
};
struct WatchEvents {
  struct Event {
    Change change;                             // views into the ring, or into `kept`
    std::shared_ptr<const KeyValue> previous;  // or null
  };
  std::vector<Event> events;
  std::list<std::string> kept;
  std::size_t bytes = 0;
  // The rest of the last revision follows.
  bool partial = false;
};
struct WatchProgress {
  Revision through;
};

// Must be sent before the ring changes: events may point into it.
using WatchBatch = std::variant<WatchListed, WatchListEnd, WatchEvents, WatchProgress, Error>;

// Whether both batches have the same content.
bool same(const WatchBatch& a, const WatchBatch& b);

void encode_batch(const WatchBatch& batch, schema::WatchBatch::Builder out);
// The approximate size of the encoded message.
std::size_t words_of(const WatchBatch& batch);

}  // namespace coord::service
