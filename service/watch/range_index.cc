#include "service/watch/range_index.h"

#include <utility>

#include "raft/base/check.h"

namespace coord::service {

namespace {

// Orders by end. An unbounded interval sorts last.
bool ends_before(const KeyRange& a, const KeyRange& b) {
  return a.kind != KeyRange::Kind::kToEnd && (b.kind == KeyRange::Kind::kToEnd || a.end < b.end);
}

std::size_t hash_of(std::string_view key) {
  return std::hash<std::string_view>()(key);
}

}  // namespace

// A constant seed is enough: clients do not choose the priorities.
RangeIndex::RangeIndex() : priorities_(0x7261'6e67'6573) {}

bool RangeIndex::Single::operator<(const Single& other) const {
  if (hash != other.hash) return hash < other.hash;
  return other.watcher != nullptr && (watcher == nullptr || watcher->id() < other.watcher->id());
}

void RangeIndex::add(Watcher& watcher) {
  const KeyIntervals& keys = watcher.spec().keys;
  for (std::uint32_t i = 0; i < keys.size(); ++i) {
    if (keys[i].kind == KeyRange::Kind::kSingle) {
      singles_.insert(Single{hash_of(keys[i].begin), &watcher});
    } else {
      add_below(root_, {&watcher, i, static_cast<std::uint32_t>(priorities_.next())});
    }
  }
}

void RangeIndex::remove(Watcher& watcher) {
  const KeyIntervals& keys = watcher.spec().keys;
  for (std::uint32_t i = 0; i < keys.size(); ++i) {
    if (keys[i].kind == KeyRange::Kind::kSingle) {
      singles_.erase(Single{hash_of(keys[i].begin), &watcher});
    } else {
      remove_below(root_, {&watcher, i});
    }
  }
}

bool RangeIndex::matches_any(std::string_view key) const {
  return find(key, [](Watcher&) { return true; });
}

void RangeIndex::visit(std::string_view key, const std::function<void(Watcher&)>& visitor) const {
  find(key, [&visitor](Watcher& watcher) {
    visitor(watcher);
    return false;
  });
}

template <class Found>
bool RangeIndex::find(std::string_view key, const Found& found) const {
  const std::size_t hash = hash_of(key);
  for (auto single = singles_.lower_bound(Single{hash, nullptr});
       single != singles_.end() && single->hash == hash; ++single) {
    if (single->watcher->spec().keys.contains(key) && found(*single->watcher)) return true;
  }
  return find_below(root_.get(), key, found);
}

template <class Found>
bool RangeIndex::find_below(const Node* node, std::string_view key, const Found& found) {
  if (node == nullptr || is_past(node->farthest->range(), key)) return false;
  if (find_below(node->left.get(), key, found)) return true;
  const KeyRange range = node->range();
  if (key < range.begin) return false;
  if (!is_past(range, key) && found(*node->watcher)) return true;
  return find_below(node->right.get(), key, found);
}

void RangeIndex::add_below(std::unique_ptr<Node>& root, Node node) {
  if (root == nullptr) {
    root = std::make_unique<Node>(std::move(node));
  } else if (node.order() < root->order()) {
    add_below(root->left, std::move(node));
    if (root->left->priority > root->priority) rotate_right(root);
  } else {
    add_below(root->right, std::move(node));
    if (root->right->priority > root->priority) rotate_left(root);
  }
  update(*root);
}

void RangeIndex::remove_below(std::unique_ptr<Node>& root, const Node& node) {
  CHECK(root != nullptr, "watch {} is not there", node.watcher->id());
  if (root->watcher == node.watcher && root->interval == node.interval) {
    root = merge(std::move(root->left), std::move(root->right));
  } else {
    remove_below(node.order() < root->order() ? root->left : root->right, node);
    update(*root);
  }
}

std::unique_ptr<RangeIndex::Node> RangeIndex::merge(std::unique_ptr<Node> left,
                                                    std::unique_ptr<Node> right) {
  if (left == nullptr) return right;
  if (right == nullptr) return left;
  if (left->priority > right->priority) {
    left->right = merge(std::move(left->right), std::move(right));
    update(*left);
    return left;
  }
  right->left = merge(std::move(left), std::move(right->left));
  update(*right);
  return right;
}

void RangeIndex::rotate_left(std::unique_ptr<Node>& root) {
  std::unique_ptr<Node> up = std::move(root->right);
  root->right = std::move(up->left);
  update(*root);
  up->left = std::move(root);
  root = std::move(up);
}

void RangeIndex::rotate_right(std::unique_ptr<Node>& root) {
  std::unique_ptr<Node> up = std::move(root->left);
  root->left = std::move(up->right);
  update(*root);
  up->right = std::move(root);
  root = std::move(up);
}

void RangeIndex::update(Node& node) {
  node.farthest = &node;
  for (const Node* child : {node.left.get(), node.right.get()}) {
    if (child != nullptr && ends_before(node.farthest->range(), child->farthest->range())) {
      node.farthest = child->farthest;
    }
  }
}

}  // namespace coord::service
