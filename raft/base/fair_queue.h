// A queue in which senders take turns. A sender's items keep their order, and its first one waits
// for at most two items of each other sender, however many those have queued.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

namespace coord {

template <class Item>
class FairQueue final {
  struct Sender {
    std::size_t items = 0;
    std::uint64_t last_round = 0;  // none of its items has a later one
  };
  using Senders = std::map<std::string, Sender, std::less<>>;
  using Items = std::multimap<std::uint64_t, std::pair<Item, typename Senders::iterator>>;

 public:
  // Valid until its item leaves the queue.
  using Place = typename Items::iterator;

  bool empty() const { return items_.empty(); }
  std::size_t size() const { return items_.size(); }

  Place push(std::string_view name, Item item) {
    auto found = senders_.find(name);
    if (found == senders_.end()) found = senders_.emplace(name, Sender()).first;
    Sender& sender = found->second;
    ++sender.items;
    sender.last_round = std::max(sender.last_round, round_) + 1;
    return items_.emplace(sender.last_round, std::pair(std::move(item), found));
  }

  // Requires an item.
  Item pop() {
    round_ = items_.begin()->first;
    return erase(items_.begin());
  }

  Item erase(Place place) {
    auto node = items_.extract(place);
    const auto sender = node.mapped().second;
    if (node.key() == sender->second.last_round) --sender->second.last_round;
    if (--sender->second.items == 0) senders_.erase(sender);
    return std::move(node.mapped().first);
  }

 private:
  Senders senders_;          // those with items
  Items items_;              // by round, and then by arrival
  std::uint64_t round_ = 0;  // of the item that pop() returned last
};

}  // namespace coord
