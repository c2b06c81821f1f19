// Finds the watches that match a changed key. Single keys are ordered by their hash in a B-tree,
// ranges are in a balanced interval tree. A lookup costs O(log n) plus the number of matches. Each
// interval of a watch is one small element, which reads the keys from the watch.
//
// Loop thread. Watches on the same range are visited in id order.
#pragma once

#include <absl/container/btree_set.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <string_view>
#include <utility>

#include "raft/base/prng.h"
#include "service/watch/watcher.h"

namespace coord::service {

class RangeIndex {
 public:
  RangeIndex();

  void add(Watcher& watcher);
  void remove(Watcher& watcher);

  bool matches_any(std::string_view key) const;
  // Calls `visitor` once for each interval that contains the key.
  void visit(std::string_view key, const std::function<void(Watcher&)>& visitor) const;

 private:
  struct Single {
    std::size_t hash;
    Watcher* watcher;  // null sorts first
    bool operator<(const Single& other) const;
  };
  // A treap: a search tree by begin and id, and a heap by random priority, which keeps it balanced.
  struct Node {
    Watcher* watcher = nullptr;
    std::uint32_t interval = 0;  // among the watcher's
    std::uint32_t priority = 0;
    // The node in this subtree whose interval ends last.
    const Node* farthest = nullptr;
    std::unique_ptr<Node> left = nullptr;
    std::unique_ptr<Node> right = nullptr;

    KeyRange range() const { return watcher->spec().keys[interval]; }
    auto order() const { return std::pair(range().begin, watcher->id()); }
  };

  // Both call `found` for each match, until it returns true.
  template <class Found>
  bool find(std::string_view key, const Found& found) const;
  template <class Found>
  static bool find_below(const Node* node, std::string_view key, const Found& found);

  static void add_below(std::unique_ptr<Node>& root, Node node);
  static void remove_below(std::unique_ptr<Node>& root, const Node& node);
  static std::unique_ptr<Node> merge(std::unique_ptr<Node> left, std::unique_ptr<Node> right);
  static void rotate_left(std::unique_ptr<Node>& root);
  static void rotate_right(std::unique_ptr<Node>& root);
  static void update(Node& node);

  // Not a hash table: growing a large one would block the loop. A watcher whose keys have the same
  // hash is here once.
  absl::btree_set<Single> singles_;
  std::unique_ptr<Node> root_;
  Prng priorities_;
};

}  // namespace coord::service
