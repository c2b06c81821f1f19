#include "raft/core/memory_log.h"

#include <algorithm>

#include "raft/base/check.h"

namespace coord::raft {

namespace {
// One per election; more than any lookup needs.
constexpr std::size_t kTermsBeforeMax = 1024;
}  // namespace

MemoryLog::MemoryLog(LogId base, std::vector<Entry> entries, const std::vector<LogId>& terms)
    : base_(base) {
  for (const LogId& first : terms) {
    if (first.index <= base.index && first.term <= base.term) note_term_before_base(first);
  }
  note_term_before_base(base);
  for (Entry& entry : entries) append(std::move(entry));
}

void MemoryLog::note_term_before_base(LogId first) {
  if (!terms_before_.empty() && terms_before_.back().term == first.term) return;
  terms_before_.push_back(first);
  if (terms_before_.size() > kTermsBeforeMax) terms_before_.pop_front();
}

std::optional<Term> MemoryLog::known_term(Index index) const {
  if (index >= base_.index) return term_at(index);
  const auto after =
      std::upper_bound(terms_before_.begin(), terms_before_.end(), index,
                       [](Index wanted, const LogId& first) { return wanted < first.index; });
  if (after == terms_before_.begin()) return std::nullopt;
  return std::prev(after)->term;
}

bool MemoryLog::contradicts(LogId id) const {
  if (id.index > last_index()) return false;
  const std::optional<Term> term = known_term(id.index);
  return term ? *term != id.term : id.term > terms_before_.front().term;
}

std::optional<Term> MemoryLog::term_at(Index index) const {
  if (index == base_.index) return base_.term;
  if (!holds(index)) return std::nullopt;
  return entries_[offset(index)].id.term;
}

const Entry& MemoryLog::at(Index index) const {
  CHECK(holds(index), "{} is not in ({}, {}]", index, base_.index, last_index());
  return entries_[offset(index)];
}

LogId MemoryLog::newest_not_above(Index index, Term term) const {
  if (index <= base_.index) return base_;
  const auto end =
      entries_.begin() + static_cast<std::ptrdiff_t>(std::min(index, last_index()) - base_.index);
  const auto above = std::partition_point(
      entries_.begin(), end, [term](const Entry& entry) { return entry.id.term <= term; });
  return above == entries_.begin() ? base_ : std::prev(above)->id;
}

std::uint64_t MemoryLog::end_of(Index index) const {
  if (index == base_.index) return base_end_;
  CHECK(holds(index), "{} is not in ({}, {}]", index, base_.index, last_index());
  return ends_[offset(index)];
}

void MemoryLog::append(Entry entry) {
  CHECK_EQ(entry.id.index, last_index().next());
  CHECK_GE(entry.id.term, last().term);
  ends_.push_back(end_of(last_index()) + cost_of(entry));
  entries_.push_back(std::move(entry));
}

void MemoryLog::truncate_from(Index from) {
  CHECK(holds(from), "{} is not in ({}, {}]", from, base_.index, last_index());
  entries_.resize(offset(from));
  ends_.resize(offset(from));
}

void MemoryLog::reset(LogId base) {
  base_ = base;
  terms_before_ = {base};
  entries_.clear();
  ends_.clear();
}

void MemoryLog::trim(std::size_t bytes_max, Index through) {
  while (bytes() > bytes_max && !entries_.empty() && entries_.front().id.index <= through) {
    base_ = entries_.front().id;
    note_term_before_base(base_);
    base_end_ = ends_.front();
    entries_.pop_front();
    ends_.pop_front();
  }
}

std::vector<Entry> MemoryLog::slice(Index from, Index through, std::size_t bytes_max) const {
  std::size_t bytes = cost_of(at(from));
  Index end = from.next();
  while (end <= through && (bytes += cost_of(at(end))) <= bytes_max) ++end;
  std::vector<Entry> entries;
  copy(from, end.prev(), entries);
  return entries;
}

void MemoryLog::copy(Index from, Index through, std::vector<Entry>& target) const {
  CHECK(holds(from) && holds(through), "{} to {} is not in ({}, {}]", from, through, base_.index,
        last_index());
  const auto begin = entries_.begin() + static_cast<std::ptrdiff_t>(offset(from));
  const auto end = entries_.begin() + static_cast<std::ptrdiff_t>(offset(through) + 1);
  target.insert(target.end(), begin, end);
}

}  // namespace coord::raft
