// Reads of the tree of nodes. State::nodes() returns it; tree_writer.h changes it.
//
// The reads check neither rights nor ACLs. They take any bytes as a path: an invalid one names no
// node. Views are valid until the next entry is applied, and at most for this turn of the loop.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "service/state/tree/acl.h"
#include "service/state/tree/node_records.h"

namespace coord::service {

class Keyspace;

class Nodes final {
 public:
  explicit Nodes(const Keyspace& keys);

  // A zxid is a revision plus this.
  std::uint64_t zxid_base() const { return totals_.zxid_base; }
  std::uint64_t count() const { return totals_.nodes + kBuiltInPaths.size(); }
  std::uint64_t ephemeral_count() const { return totals_.ephemerals; }

  // One lookup.
  std::optional<NodeRecord> find(std::string_view path) const;
  // `node` is what find() returned. The view also ends with the next read of any data or value.
  std::string_view data(std::string_view path, const NodeRecord& node) const;

  // Visits the names of an existing node's children that are greater than `after`, in order, until
  // `visit` returns false. Each view ends with its call. Returns true if all were visited.
  bool visit_children(std::string_view path, std::string_view after,
                      const std::function<bool(std::string_view name)>& visit) const;

  // Counts an existing node's descendants in slices. Start with the default value, and call until
  // the result is true. Each call reads at most `records_max` records.
  struct Descendants {
    std::uint64_t count = 0;
    std::string next{};
  };
  bool count_descendants(std::string_view path, std::size_t records_max, Descendants& so_far) const;

  // Visits the nodes whose NodeRecord::due_ms() is at most `time_ms`, as visit_children() does.
  // `position` is empty at first, and lets the next call continue.
  bool visit_due(std::uint64_t time_ms, std::string& position,
                 const std::function<bool(std::string_view path)>& visit) const;

  // For State::save(). The totals are kept in memory, because every create changes them.
  void save(Tables& tables) const;

 private:
  friend class TreeWriter;

  const Keyspace& keys_;
  TreeRecord totals_;
};

}  // namespace coord::service
