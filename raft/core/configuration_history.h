// The configurations in the log. The newest takes effect when it is appended, committed or not
// (Raft §4.1). If it is truncated the previous one takes effect again, so all that a truncation can
// still restore are kept. Owned by the core.
#pragma once

#include <deque>
#include <optional>
#include <vector>

#include "raft/core/configuration.h"

namespace coord::raft {

class Fingerprint;

class ConfigurationHistory {
 public:
  // `base` is in effect at `index`, which is committed.
  ConfigurationHistory(Index index, Configuration base) {
    entries_.push_back({index, std::move(base)});
  }

  const Configuration& latest() const { return entries_.back().configuration; }
  // The log index of the newest configuration, or of the base if there is no other.
  Index latest_index() const { return entries_.back().index; }
  // The configuration in effect at `index`; the base for any earlier index.
  const Configuration& as_of(Index index) const;

  // True if there is a configuration in (from, through].
  bool any_between(Index from, Index through) const;
  // True if a configuration in (from, through] contains the member.
  bool had_member(MemberId id, Index from, Index through) const;

  // The true commit index may be above `committed`, especially after a restart. So the newest
  // committed configuration may be as_of(committed) or any later one.
  //
  // True if the member is a voter in one of these.
  bool may_be_voter(MemberId id, Index committed) const;
  // All members of these, sorted by id.
  std::vector<MemberId> members_since(Index committed) const;

  void append(Index index, Configuration configuration);
  // Entries from `from` on were truncated. True if that removed the newest configuration.
  bool truncate_from(Index from);
  // Drops the configurations before as_of(committed), which no truncation can restore.
  void forget_before(Index committed);
  // Restarts from a snapshot at `index` with its configuration. Later configurations stay if
  // `keep_later`.
  void rebase(Index index, Configuration configuration, bool keep_later);

  void add_to(Fingerprint& fingerprint) const;

 private:
  struct Entry {
    Index index;
    Configuration configuration;
  };

  std::deque<Entry>::const_iterator entry_as_of(Index index) const;

  std::deque<Entry> entries_;  // in order; never empty
};

}  // namespace coord::raft
