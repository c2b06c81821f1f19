// The newest part of the log, in memory. Owned by the core.
//
// Invariants: entries follow `base` without a gap, their terms never decrease, and every entry that
// is not yet committed, durable and applied is here. Entries evicted from the front are committed,
// and so equal on every member that has them.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <vector>

#include "raft/core/types.h"

namespace coord::raft {

class Fingerprint;

// The size of an entry for all byte limits: its payload plus approximate overhead.
inline std::size_t cost_of(const Bytes& payload) {
  return payload.size() + sizeof(Entry);
}
inline std::size_t cost_of(const Entry& entry) {
  return cost_of(entry.payload);
}

class MemoryLog {
 public:
  // `entries` follow `base`. `terms`: the first entries of terms, also of those before `base`.
  MemoryLog(LogId base, std::vector<Entry> entries, const std::vector<LogId>& terms = {});

  // The entry before the first one that is held.
  LogId base() const { return base_; }
  LogId last() const { return entries_.empty() ? base_ : entries_.back().id; }
  Index last_index() const { return last().index; }
  // The sum of cost_of() over all that is held.
  std::size_t bytes() const { return bytes(base_.index, last_index()); }
  // The sum over (after, through]. Each bound is held or is the base.
  std::size_t bytes(Index after, Index through) const { return end_of(through) - end_of(after); }

  // Of an entry that is held, or of the base.
  std::optional<Term> term_at(Index index) const;
  bool holds(Index index) const { return index > base_.index && index <= last_index(); }
  bool matches(LogId id) const { return term_at(id.index) == id.term; }
  const Entry& at(Index index) const;
  // True if this log certainly has a different entry at that index. Before the base this is
  // inferred from the known first entries of terms, and from terms never decreasing.
  bool contradicts(LogId id) const;
  // True if this log certainly has that entry, before or after the base.
  bool contains(LogId id) const { return known_term(id.index) == id.term; }

  // The newest position at or below `index` whose term is not above `term`, or the base if no held
  // entry qualifies. Uses binary search, because terms never decrease.
  LogId newest_not_above(Index index, Term term) const;

  void append(Entry entry);
  // Removes the entries from `from` on; `from` is held.
  void truncate_from(Index from);
  // Drops all entries. The next one follows `base`.
  void reset(LogId base);
  // Drops entries from the front while more than `bytes_max` are held, none above `through`.
  void trim(std::size_t bytes_max, Index through);

  // Copies the entries from `from` to `through`, both held, up to `bytes_max` but at least one.
  std::vector<Entry> slice(Index from, Index through, std::size_t bytes_max) const;
  void copy(Index from, Index through, std::vector<Entry>& target) const;

  void add_to(Fingerprint& fingerprint) const;

 private:
  std::size_t offset(Index index) const { return index - base_.index - 1; }
  std::uint64_t end_of(Index index) const;

  void note_term_before_base(LogId first);
  // Nullopt if `index` is past the end or before the oldest known term.
  std::optional<Term> known_term(Index index) const;

  LogId base_;
  // The first entries of terms up to the base, oldest first; the last one is of the base's term.
  std::deque<LogId> terms_before_;
  std::deque<Entry> entries_;
  // Running sums of cost_of(), from an arbitrary origin, up to the base and up to each entry.
  std::uint64_t base_end_ = 0;
  std::deque<std::uint64_t> ends_;
};

}  // namespace coord::raft
