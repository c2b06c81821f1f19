// Filters and sorts the keys of a range, for the reads and transactions of every protocol. Pure.
#pragma once

#include <compare>
#include <cstddef>
#include <cstdint>
#include <iterator>
#include <optional>
#include <set>
#include <string_view>
#include <utility>

#include "raft/base/types.h"
#include "schema/coord.capnp.h"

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

  bool in_key_order() const { return sort_by == Attribute::kKey && !descending; }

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

// Nothing for an unknown attribute.
inline std::optional<Selection> to_selection(schema::Selection::Reader given) {
  constexpr auto kLast = schema::Selection::Attribute::VALUE;
  static_assert(static_cast<int>(kLast) == static_cast<int>(Selection::Attribute::kValue));
  if (given.getSortBy() > kLast) return std::nullopt;
  return Selection{
      .sort_by = static_cast<Selection::Attribute>(given.getSortBy()),
      .descending = given.getDescending(),
      .modified = {Revision(given.getMinModRevision()), Revision(given.getMaxModRevision())},
      .created = {Revision(given.getMinCreateRevision()), Revision(given.getMaxCreateRevision())}};
}

inline void encode(const Selection& selection, schema::Selection::Builder out) {
  out.setSortBy(static_cast<schema::Selection::Attribute>(selection.sort_by));
  out.setDescending(selection.descending);
  out.setMinModRevision(selection.modified.min.value());
  out.setMaxModRevision(selection.modified.max.value());
  out.setMinCreateRevision(selection.created.min.value());
  out.setMaxCreateRevision(selection.created.max.value());
}

// Keeps the first items in the selection's order. They are sorted as they arrive, because sorting
// them all at the end would block the loop.
template <class Item>
class Selector {
 public:
  struct Order {
    Selection selection;

    bool operator()(const Item& a, const Item& b) const { return selection.precedes(a, b); }
  };

  // Keeps up to `limit` items (zero: any number) and `bytes_max`, but at least one item.
  Selector(const Selection& selection, std::size_t limit, std::size_t bytes_max = SIZE_MAX)
      : limit_(limit == 0 ? SIZE_MAX : limit), bytes_max_(bytes_max), items_(Order{selection}) {}

  // In any order, each key once.
  void offer(Item item) {
    const Order order = items_.key_comp();
    if (!order.selection.admits(item)) return;
    // A smaller item must not take the place of one that was dropped: that would leave a gap.
    if (more_ && order(*items_.rbegin(), item)) return;
    bytes_ += bytes_of(item);
    items_.insert(std::move(item));
    while (items_.size() > limit_ || (bytes_ > bytes_max_ && items_.size() > 1)) {
      more_ = true;
      bytes_ -= bytes_of(items_.extract(std::prev(items_.end())).value());
    }
  }

  // Call only after the last offer().
  Item take_first() {
    bytes_ -= bytes_of(*items_.begin());
    return std::move(items_.extract(items_.begin()).value());
  }

  // True if a bound has excluded an item that passed the filter.
  bool more() const { return more_; }
  const std::set<Item, Order>& kept() const { return items_; }
  // The memory of the items that are kept.
  std::size_t bytes() const { return bytes_; }
  static std::size_t bytes_of(const Item& item) {
    constexpr std::size_t kNodeBytes = 192;
    return item.key.size() + item.value.size() + kNodeBytes;
  }

 private:
  std::size_t limit_;
  std::size_t bytes_max_;
  std::set<Item, Order> items_;
  std::size_t bytes_ = 0;
  bool more_ = false;
};

}  // namespace coord::service
