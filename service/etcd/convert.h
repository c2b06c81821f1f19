// Conversions between etcd's messages and the services' that all handlers need.
#pragma once

#include <string_view>

#include "schema/coord.capnp.h"
#include "schema/model.h"
#include "service/etcd/etcd.pb.h"

namespace coord::service::etcd {

void convert(schema::Header::Reader header, pb::Header& out);
void convert(schema::KeyValue::Reader record, pb::KeyValue& out);
void convert(KeyValue&& record, pb::KeyValue& out);

// The keys that a request selects. Holds views.
struct Keys {
  std::string_view key;
  std::string_view range_end;

  template <class Request>
  static Keys of(const Request& request) {
    return {request.key(), request.range_end()};
  }

  bool is_single() const { return range_end.empty(); }
  bool is_open_ended() const { return range_end == std::string_view("\0", 1); }
  bool is_empty() const { return !is_single() && !is_open_ended() && range_end <= key; }
  // Coord's own keys under `_coord/` are visible only to a range that begins among them. Otherwise
  // a store would not be empty after all keys were deleted.
  bool skips_reserved() const;
};

// An empty range becomes one that ends at its beginning.
void convert(const Keys& keys, schema::KeyRange::Builder out);

}  // namespace coord::service::etcd
