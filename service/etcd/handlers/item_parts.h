// The `kvs` of a RangeResponse and the `events` of a WatchResponse in wire format, as parts for
// Call::send_joined().
//
// libprotobuf would need an object and two strings for each item, and a second copy of its value.
#pragma once

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

#include "schema/coord.capnp.h"
#include "schema/item_view.h"

namespace coord::service::etcd {

class RangeParts final {
 public:
  void add(const ItemView& item);
  std::vector<std::string> finish() && { return std::move(parts_); }

 private:
  std::string& part_with_room(std::size_t bytes);

  std::vector<std::string> parts_;  // each has whole items
};

// A WatchResponse with only this event.
std::string serialize_event(schema::WatchEvent::Reader event, bool with_previous);

}  // namespace coord::service::etcd
