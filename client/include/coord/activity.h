// The query and the result of Client::activity(): who is connected, who watches what, and who
// causes the load. struct Activity of schema/coord.capnp says which fields each table uses.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "coord/values.h"

namespace coord {

struct ActivityQuery {
  enum class Subject : std::uint8_t { kConnections, kWatches, kTop };
  enum class Order : std::uint8_t { kRequests, kBytes, kWatches, kLag, kAge };
  Subject subject = Subject::kConnections;
  Order order = Order::kRequests;  // descending
  std::uint32_t limit = 0;         // rows of each table, at most 1,000; 0: 100, or 10 for kTop
  // Filters; empty: none.
  std::string member = {};  // a name or an id
  std::string user = {};
  std::string host = {};
  std::string protocol = {};    // not for kTop
  std::string connection = {};  // not for kTop
  std::string prefix = {};      // not for kConnections
};

struct ActivityResult {
  // One table. For kTop three: clients, keys, and flows (one client on one key).
  std::vector<std::vector<Activity>> tables = {};
  std::uint64_t total = 0;  // the connections or watches that match, regardless of the limit
  std::vector<MissingMember> missing = {};
};

}  // namespace coord
