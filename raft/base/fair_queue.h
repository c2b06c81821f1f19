// A queue in which senders take turns. A sender's items keep their order, and its first one waits
// for at most one item of each other sender, however many those have queued.
#pragma once

#include <cstddef>
#include <list>
#include <map>
#include <string>
#include <string_view>
#include <utility>

namespace coord {

template <class Item>
class FairQueue final {
  struct Sender {
    std::string name;
    std::list<Item> items;  // never empty
  };
  using Senders = std::list<Sender>;

 public:
  // Valid until its item leaves the queue.
  using Place = std::pair<typename Senders::iterator, typename std::list<Item>::iterator>;

  bool empty() const { return size_ == 0; }
  std::size_t size() const { return size_; }
  std::size_t size_of(std::string_view name) const {
    const auto found = by_name_.find(name);
    return found == by_name_.end() ? 0 : found->second->items.size();
  }

  Place push(std::string_view name, Item item) {
    auto found = by_name_.find(name);
    if (found == by_name_.end()) {
      const auto added = senders_.insert(senders_.end(), Sender{std::string(name), {}});
      found = by_name_.emplace(added->name, added).first;
    }
    std::list<Item>& items = found->second->items;
    ++size_;
    return {found->second, items.insert(items.end(), std::move(item))};
  }

  // These require an item. The last is the newest of the sender whose turn comes last.
  const Item& front() const { return senders_.front().items.front(); }
  const Item& back() const { return senders_.back().items.back(); }
  void next_sender() { senders_.splice(senders_.end(), senders_, senders_.begin()); }
  Item pop() {
    const auto sender = senders_.begin();
    next_sender();
    Item item = std::move(sender->items.front());
    erase({sender, sender->items.begin()});
    return item;
  }

  void erase(Place place) {
    const auto [sender, item] = place;
    --size_;
    sender->items.erase(item);
    if (!sender->items.empty()) return;
    by_name_.erase(sender->name);
    senders_.erase(sender);
  }

 private:
  Senders senders_;  // in the order of their turns
  std::map<std::string_view, typename Senders::iterator> by_name_;
  std::size_t size_ = 0;
};

}  // namespace coord
