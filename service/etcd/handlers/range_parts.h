// The `kvs` of a RangeResponse in wire format, as parts for Call::send_joined().
//
// libprotobuf would need an object and two strings for each item, and a second copy of its value.
#pragma once

#include <cstddef>
#include <string>
#include <utility>
#include <vector>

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

}  // namespace coord::service::etcd
