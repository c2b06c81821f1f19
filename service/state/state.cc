#include "service/state/state.h"

#include <algorithm>
#include <utility>

#include "service/state/history.h"
#include "service/state/impl.h"
#include "service/state/range.h"

namespace coord::service {

State::State(Tables& tables, StateObserver& observer)
    : impl_(std::make_unique<Impl>(tables, observer)) {}
State::~State() = default;

void State::reload() {
  Tables& tables = impl_->tables();
  StateObserver& observer = impl_->observer();
  impl_ = std::make_unique<Impl>(tables, observer);
  observer.on_reloaded();
}

void State::apply(const raft::Entry& entry, CommandResults* results) {
  impl_->apply(entry, results);
}
StatePosition State::position() const {
  return impl_->position();
}
void State::save() {
  impl_->save();
}

Revision State::revision() const {
  return impl_->keys().revision();
}
Revision State::compacted() const {
  return impl_->keys().compacted();
}
std::uint64_t State::epoch() const {
  return impl_->epoch();
}
std::uint16_t State::level() const {
  return impl_->level();
}
std::uint64_t State::clock_ms() const {
  return impl_->clock_ms();
}

Revision State::newest_by_clock(std::uint64_t clock_ms) const {
  return last_revision_where(impl_->keys(), compacted(), [&](const ChangeRecord& change) {
    return change.clock_ms <= clock_ms;
  });
}

Revision State::oldest_within(std::uint64_t bytes) const {
  const std::uint64_t end = impl_->keys().change_bytes();
  const Revision before =
      last_revision_where(impl_->keys(), compacted(),
                          [&](const ChangeRecord& change) { return end - change.offset > bytes; });
  return before.is_zero() ? compacted() : std::min(before.next(), revision());
}

CompactionStep State::compaction_step(Revision from, Revision target, std::size_t deletes_max,
                                      std::uint64_t bytes_max) const {
  return impl_->keys().compaction_step(from, target, deletes_max, bytes_max);
}

bool State::compacting() const {
  return impl_->keys().compacting();
}

Result<RangeResult> State::range(const RangeQuery& query) const {
  return read_range(impl_->keys(), query);
}

Result<Revision> State::changes_since(
    Revision from, std::size_t bytes_max,
    const std::function<void(Revision, std::span<const Change>)>& visit) const {
  return service::changes_since(impl_->keys(), from, bytes_max, visit);
}

Result<ChangeId> State::changes_since(
    ChangeId from, std::size_t bytes_max,
    const std::function<void(Revision, std::span<const Change>)>& visit) const {
  return service::changes_since(impl_->keys(), from, bytes_max, visit);
}

std::optional<KeyValue> State::previous_of(const Change& change) const {
  return service::previous_of(impl_->keys(), change);
}

Result<HistoryResult> State::history(const HistoryQuery& query) const {
  return read_history(impl_->keys(), query);
}

Result<Revision> State::revision_at(std::uint64_t time_ms) const {
  return impl_->revision_at(time_ms);
}

std::optional<LeaseRecord> State::lease(LeaseId id) const {
  return impl_->lease(id);
}

std::optional<LeaseRecord> State::lease_without_locks(LeaseId id) const {
  return impl_->leases().find(id);
}

std::vector<std::string> State::lease_keys(LeaseId id, std::size_t max) const {
  return impl_->leases().keys(id, max);
}

std::vector<LeaseRecord> State::leases(const LeaseQuery& query) const {
  std::vector<LeaseRecord> records = impl_->leases().list(query);
  for (LeaseRecord& record : records) record = impl_->with_held(std::move(record));
  return records;
}

std::size_t State::lease_count() const {
  return impl_->leases().count();
}

std::vector<State::Removing> State::removals() const {
  std::vector<Removing> list;
  for (const auto& [number, removal] : impl_->removals().all()) {
    list.push_back({{number}, removal.last_part});
  }
  return list;
}

std::optional<LockRecord> State::lock(const LockName& name) const {
  return impl_->locks().show(name);
}

std::optional<LockRecord> State::lock_without_waiters(const LockName& name) const {
  return impl_->locks().show_holders(name);
}

LockStanding State::lock_standing(const LockName& name, LeaseId lease) const {
  return impl_->locks().standing(name, lease);
}

std::vector<LockRecord> State::locks(bool elections, std::string_view prefix,
                                     std::string_view cursor, std::size_t limit) const {
  return impl_->locks().list(elections, prefix, cursor, limit);
}

std::vector<MemberRecord> State::members() const {
  return impl_->members().published();
}

Index State::members_version() const {
  return impl_->members().version();
}

bool State::was_removed(MemberId member) const {
  return impl_->members().was_removed(member);
}

std::optional<AppliedConfiguration> State::configuration() const {
  return impl_->members().configuration();
}

}  // namespace coord::service
