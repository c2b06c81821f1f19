#include "raft/core/configuration_history.h"

#include <algorithm>
#include <iterator>
#include <set>
#include <utility>

#include "raft/base/check.h"

namespace coord::raft {

std::deque<ConfigurationHistory::Entry>::const_iterator ConfigurationHistory::entry_as_of(
    Index index) const {
  auto entry = std::prev(entries_.end());
  while (entry != entries_.begin() && entry->index > index) --entry;
  return entry;
}

const Configuration& ConfigurationHistory::as_of(Index index) const {
  return entry_as_of(index)->configuration;
}

bool ConfigurationHistory::any_between(Index from, Index through) const {
  return std::any_of(entries_.begin(), entries_.end(), [&](const Entry& entry) {
    return entry.index > from && entry.index <= through;
  });
}

bool ConfigurationHistory::had_member(MemberId id, Index from, Index through) const {
  return std::any_of(entries_.begin(), entries_.end(), [&](const Entry& entry) {
    return entry.index > from && entry.index <= through && entry.configuration.contains(id);
  });
}

bool ConfigurationHistory::may_be_voter(MemberId id, Index committed) const {
  return std::any_of(entry_as_of(committed), entries_.end(),
                     [&](const Entry& entry) { return entry.configuration.is_voter(id); });
}

std::vector<MemberId> ConfigurationHistory::members_since(Index committed) const {
  std::set<MemberId> all;
  for (auto entry = entry_as_of(committed); entry != entries_.end(); ++entry) {
    const std::vector<MemberId> members = entry->configuration.members();
    all.insert(members.begin(), members.end());
  }
  return {all.begin(), all.end()};
}

void ConfigurationHistory::append(Index index, Configuration configuration) {
  CHECK_GT(index, latest_index());
  entries_.push_back({index, std::move(configuration)});
}

bool ConfigurationHistory::truncate_from(Index from) {
  const std::size_t before = entries_.size();
  while (entries_.back().index >= from) {
    CHECK_GT(entries_.size(), 1u);
    entries_.pop_back();
  }
  return entries_.size() < before;
}

void ConfigurationHistory::forget_before(Index committed) {
  while (entries_.size() > 1 && entries_[1].index <= committed) entries_.pop_front();
}

void ConfigurationHistory::rebase(Index index, Configuration configuration, bool keep_later) {
  std::erase_if(entries_, [&](const Entry& entry) { return !keep_later || entry.index <= index; });
  entries_.push_front({index, std::move(configuration)});
}

}  // namespace coord::raft
