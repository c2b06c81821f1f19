// Filters and sorts the keys of a range, for transactions and for reads that are put together from
// pages. Pure.
#pragma once

#include <algorithm>
#include <compare>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/types.h"

namespace coord::service {

// As Selection in schema/coord.capnp. An Item is KeyValue (model.h), or a type with the same
// `key`, `value`, `version`, `create_revision` and `mod_revision`, whose strings may be views.
struct Selection {
  enum class Attribute : std::uint8_t { kKey, kVersion, kCreateRevision, kModRevision, kValue };
  // Inclusive. Zero: no bound.
  struct Bounds {
    Revision min{};
    Revision max{};

    bool contain(Revision revision) const {
      return revision >= min && (max.is_zero() || revision <= max);
    }
  };

  Attribute sort_by = Attribute::kKey;
  bool descending = false;
  Bounds modified{};
  Bounds created{};

  template <class Item>
  bool admits(const Item& item) const {
    return modified.contain(item.mod_revision) && created.contain(item.create_revision);
  }

  // Ties are in ascending key order.
  template <class Item>
  bool precedes(const Item& a, const Item& b) const {
    const std::strong_ordering order = descending ? compare(b, a) : compare(a, b);
    return std::is_eq(order) ? a.key < b.key : std::is_lt(order);
  }

  // Ascending, by `sort_by` alone.
  template <class Item>
  std::strong_ordering compare(const Item& a, const Item& b) const {
    switch (sort_by) {
      case Attribute::kKey:
        break;
      case Attribute::kVersion:
        return a.version <=> b.version;
      case Attribute::kCreateRevision:
        return a.create_revision.value() <=> b.create_revision.value();
      case Attribute::kModRevision:
        return a.mod_revision.value() <=> b.mod_revision.value();
      case Attribute::kValue:
        return std::string_view(a.value) <=> std::string_view(b.value);
    }
    return std::string_view(a.key) <=> std::string_view(b.key);
  }
};

// Keeps the first `limit` items in the selection's order, in a heap, and never more than that.
template <class Item>
class Selector {
 public:
  struct Order {
    Selection selection;

    bool operator()(const Item& a, const Item& b) const { return selection.precedes(a, b); }
  };

  // A limit of zero keeps every item that passes the filter.
  Selector(const Selection& selection, std::size_t limit)
      : order_{selection}, limit_(limit == 0 ? SIZE_MAX : limit) {}

  // In any order, each key once.
  void offer(Item item) {
    if (!order_.selection.admits(item)) return;
    if (items_.size() < limit_) {
      items_.push_back(std::move(item));
      return;
    }
    if (!std::exchange(more_, true)) std::make_heap(items_.begin(), items_.end(), order_);
    if (!order_(item, items_.front())) return;
    std::pop_heap(items_.begin(), items_.end(), order_);
    items_.back() = std::move(item);
    std::push_heap(items_.begin(), items_.end(), order_);
  }

  // True if the limit has excluded an item that passed the filter.
  bool more() const { return more_; }
  // In no particular order.
  const std::vector<Item>& kept() const { return items_; }

  std::vector<Item> take_sorted() && {
    if (!std::is_sorted(items_.begin(), items_.end(), order_)) {
      std::sort(items_.begin(), items_.end(), order_);
    }
    return std::move(items_);
  }

 private:
  Order order_;
  std::size_t limit_;
  std::vector<Item> items_;  // once `more_` is set, a heap with the last item in order on top
  bool more_ = false;
};

}  // namespace coord::service
