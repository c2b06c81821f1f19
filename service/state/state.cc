#include "service/state/state.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "raft/base/date_time.h"
#include "raft/base/printable.h"
#include "service/state/command_reader.h"
#include "service/state/impl.h"
#include "service/state/keys/clock_jumps.h"
#include "service/state/keys/compare.h"
#include "service/state/keys/history.h"
#include "service/state/keys/range.h"
#include "service/state/records.h"
#include "service/state/restored.h"

namespace coord::service {

namespace {

Meta read_meta(const Tables& tables) {
  const auto bytes = tables.get(Table::kMeta, kMetaKey);
  return bytes ? read_record<Meta>(Table::kMeta, kMetaKey, *bytes) : Meta();
}

LeaseTime read_lease_time(const Tables& tables, const Meta& meta) {
  if (const auto bytes = tables.get(Table::kMeta, kLeaseTimeKey)) {
    return read_record<LeaseTime>(Table::kMeta, kLeaseTimeKey, *bytes);
  }
  return LeaseTime::starting_at({.wall_ms = meta.time_ms, .clock_ms = meta.clock_ms});
}

std::map<std::string, std::string> read_settings(const Tables& tables) {
  std::map<std::string, std::string> settings;
  for (const auto at = tables.seek(Table::kMeta, kSettingKeyPrefix);
       at->valid() && at->key().starts_with(kSettingKeyPrefix); at->next()) {
    settings.emplace(at->key().substr(kSettingKeyPrefix.size()),
                     read_record<SettingRecord>(Table::kMeta, at->key(), at->value()).value);
  }
  return settings;
}

// A command of a newer version cannot be skipped: this member's state would silently diverge from
// that of the others.
[[noreturn]] void unknown_command(Index at, std::uint16_t version) {
  check_failed(__FILE__, __LINE__, "this version knows every committed command",
               fmt::format("entry {} of the log needs feature level {} and this coordd knows level "
                           "{}: upgrade this member to the version that the others run",
                           at, version, kFeatureLevel));
}

Error undecodable() {
  return make_error(ErrorCode::kInvalidArgument, "the command cannot be decoded");
}

}  // namespace

State::Impl::Impl(Tables& tables, StateObserver& observer)
    : Impl(tables, observer, read_meta(tables)) {}

State::Impl::Impl(Tables& tables, StateObserver& observer, const Meta& meta)
    : tables_(tables),
      observer_(observer),
      applied_(meta.applied),
      epoch_(meta.epoch),
      last_sequential_(meta.last_sequential),
      is_just_restored_(tables.get(Table::kMeta, kRestoredKey).has_value()),
      origin_{.level = meta.level, .clock_ms = meta.clock_ms, .time_ms = meta.time_ms},
      raised_ms_(meta.raised_ms),
      lease_time_(read_lease_time(tables, meta)),
      digest_(meta.digest),
      writer_(tables, digest_, &observer),
      lease_table_(writer_, meta),
      keys_(writer_, lease_table_, observer, origin_, meta),
      nodes_(keys_),
      jobs_(writer_, keys_, lease_table_, origin_),
      locks_(writer_, keys_, lease_table_, jobs_, observer, origin_),
      groups_(writer_, keys_, lease_table_, observer, origin_),
      sessions_(tables, writer_, digest_, lease_table_),
      removals_(tree_parts(), lease_table_, locks_, groups_, sessions_),
      leases_(lease_table_, keys_, sessions_, removals_, observer, origin_, meta),
      members_(writer_, observer),
      alarms_(writer_),
      settings_(read_settings(tables)),
      access_(writer_, lease_table_, meta.applied.index) {
  CHECK_LE(epoch_, limits::kEpochMax);
  if (origin_.level > kFeatureLevel) unknown_command(applied_.index, origin_.level);
}

void State::Impl::save() {
  sessions_.save();
  nodes_.save(tables_);
  std::string record;
  encode(Meta{.applied = applied_,
              .digest = digest_.value(),
              .revision = keys_.revision(),
              .compacted = keys_.compacted(),
              .epoch = epoch_,
              .last_sequential = last_sequential_,
              .last_lease = leases_.last_chosen(),
              .leases = lease_table_.count(),
              .change_bytes = keys_.change_bytes(),
              .level = origin_.level,
              .clock_ms = origin_.clock_ms,
              .time_ms = origin_.time_ms,
              .raised_ms = raised_ms_},
         record);
  tables_.put(Table::kMeta, kMetaKey, record);
  if (origin_.level < kLeaseTimeLevel) return;
  encode(lease_time_, record);
  tables_.put(Table::kMeta, kLeaseTimeKey, record);
}

void State::Impl::apply(const raft::Entry& entry, CommandResults* results) {
  CHECK_EQ(entry.id.index, applied_.index.next());
  applied_ = entry.id;
  digest_.mix(entry.id.index.value());
  digest_.mix(entry.id.term.value());
  digest_.mix(static_cast<std::uint64_t>(entry.type));
  digest_.mix(entry.payload.view());
  switch (entry.type) {
    case raft::EntryType::kNoop:
      return;
    case raft::EntryType::kConfiguration:
      return members_.configure(entry);
    case raft::EntryType::kCommand:
      break;
  }
  try {
    CommandReader reader(entry.payload);
    apply_command(entry, reader.get(), results);
  } catch (const kj::Exception&) {
    if (results != nullptr) results->failure = undecodable();
  }
  // These are views into the entry.
  origin_.author = {};
  principal_ = {};
  acl_ids_ = {};
  groups_.end_command();
}

void State::Impl::apply_command(const raft::Entry& entry, schema::Command::Reader command,
                                CommandResults* results) {
  if (command.getVersion() > kFeatureLevel) unknown_command(entry.id.index, command.getVersion());
  begin(command);
  if (is_just_restored_) finish_restore(entry, command.getStampMs());
  switch (command.which()) {
    case schema::Command::WRITES: {
      const auto writes = command.getWrites();
      if (origin_.level >= kTreeLevel) acl_ids_ = command.getIds();
      if (results != nullptr) results->writes.reserve(results->writes.size() + writes.size());
      for (const auto write : writes) {
        if (keys_.revision() >= stop_at_) return;
        WriteResult result = apply_write(write);
        if (results != nullptr) results->writes.push_back(std::move(result));
      }
      if (keys_.revision() >= stop_at_) return;
      // So no load creates such keys faster than they are deleted.
      origin_.author = {};
      return keys_.expire({.bytes = keys_.expiring_bytes(), .lag_ms = limits::kExpiryLagMsMax});
    }
    case schema::Command::RENEW:
      for (const std::uint64_t id : command.getRenew()) {
        const auto ttl = leases_.renew(LeaseId(id), applied_.index);
        if (results != nullptr) results->renewed.push_back(ttl);
      }
      return;
    case schema::Command::EXPIRE:
      for (const auto expiry : command.getExpire()) {
        if (keys_.revision() >= stop_at_) return;
        leases_.expire(LeaseId(expiry.getLease()), Index(expiry.getRenewedAt()), applied_.index,
                       now_ms_);
      }
      return;
    case schema::Command::PUBLISH_MEMBER:
      return members_.publish(applied_.index, command.getPublishMember(), origin_.level);
    case schema::Command::COMPACT:
      keys_.compact(Revision(command.getCompact()));
      return removals_.compact_spans();
    case schema::Command::GO_ON: {
      const Unfinished removal{command.getGoOn()};
      const auto known = removals_.all().find(removal.number);
      const std::string author = known == removals_.all().end() ? "" : known->second.author;
      origin_.author = author;
      WriteResult result = removals_.run_next_batch(removal, applied_.index, now_ms_);
      if (results != nullptr) results->writes.push_back(std::move(result));
      return;
    }
    case schema::Command::RAISE_LEVEL: {
      const bool is_empty = keys_.revision().is_zero();
      raise_level(entry, command.getRaiseLevel(), command.getStampMs());
      if (is_empty && level() >= kClockStartLevel && command.getStartsFromClock())
        start_from_clock(command.getStampMs(), {.skip = 1});
      return;
    }
    case schema::Command::AUTH: {
      const Status status = apply_auth(command.getAuth());
      if (results != nullptr && !status.ok()) results->failure = status.error();
      return;
    }
    case schema::Command::ALARMS:
      return change_alarms(command.getAlarms(), results);
    case schema::Command::SETTING:
      return change_setting(command.getSetting(), results);
    case schema::Command::ADVANCE_LOCKS:
      groups_.advance();
      locks_.advance(now_ms_);
      jobs_.advance();
      if (keys_.revision() >= stop_at_) return;
      return keys_.expire({.bytes = limits::kExpiredBytesMax});
    case schema::Command::SWEEP_NODES:
      return TreeWriter(tree_parts()).sweep(command.getStampMs());
    case schema::Command::RECORD_BACKUP: {
      // The stamp and not `now_ms_`, which stays in the future after a leader with a wrong clock.
      std::string record;
      encode(BackupRecord{command.getStampMs()}, record);
      writer_.put(Table::kMeta, kBackupKey, record);
      return;
    }
  }
  // A newer version added this kind of command without raising the command's version.
  unknown_command(entry.id.index, command.getVersion());
}

void State::Impl::begin(schema::Command::Reader command) {
  now_ms_ = command.getStampMs();
  keys_.begin_command(command.getVersion() >= 2, command.getDeleteBytesMax());
  if (origin_.level < 2) return;
  // A command that is behind the clock was stamped earlier, and says nothing about the present.
  // Those stamped while the clock was stopped would split an outage into steps too small to count.
  if (command.getClockMs() > origin_.clock_ms) {
    lease_time_.advance({.wall_ms = now_ms_, .clock_ms = command.getClockMs()});
  }
  // Both are monotonic, whatever a new leader's clock says.
  origin_.clock_ms = std::max(origin_.clock_ms, command.getClockMs());
  origin_.time_ms = std::max(origin_.time_ms, now_ms_);
  origin_.stamp_ms = now_ms_;
  origin_.author = to_view(command.getAuthor());
  now_ms_ = origin_.time_ms;
  if (origin_.level < kAccessControlLevel) return;
  principal_ = {.user = to_view(command.getUser()),
                .token_hash = to_view(command.getTokenHash()),
                .now_ms = command.getStampMs(),
                .certificate = to_view(command.getCertificate())};
  access_.purge_tokens(principal_.now_ms, applied_.index);
}

Status State::Impl::apply_auth(schema::AuthCommand::Reader command) {
  const std::uint16_t needed = level_needed(command);
  if (origin_.level >= needed) {
    return access_.apply(principal_, command, applied_.index, origin_.level);
  }
  return make_error(
      ErrorCode::kUnsupported,
      "this part of access control needs feature level {}, and the cluster is at level {}", needed,
      origin_.level);
}

void State::Impl::change_alarms(schema::AlarmChange::Reader change, CommandResults* results) {
  if (results != nullptr) results->alarms_before = alarms_.raised();
  const Status status =
      origin_.level >= kEtcdLevel ? alarms_.change(change) : Status(unsupported("command"));
  if (results == nullptr) return;
  results->alarms_after = alarms_.raised();
  if (!status.ok()) results->failure = status.error();
}

void State::Impl::change_setting(schema::SettingChange::Reader change, CommandResults* results) {
  if (origin_.level < kSettingsLevel) {
    if (results != nullptr) results->failure = unsupported("command");
    return;
  }
  settings_version_ = applied_.index;
  const std::string name(to_view(change.getName()));
  const std::string key = std::string(kSettingKeyPrefix) + name;
  if (change.getUnset()) {
    if (settings_.erase(name) != 0) writer_.erase(Table::kMeta, key);
    return;
  }
  const std::string_view value = to_view(change.getValue());
  std::string record;
  encode(SettingRecord{value}, record);
  writer_.put(Table::kMeta, key, record);
  settings_[name] = value;
}

void State::Impl::finish_restore(const raft::Entry& entry, std::uint64_t stamp_ms) {
  const auto restored = read_record<RestoredRecord>(
      Table::kMeta, kRestoredKey, tables_.get(Table::kMeta, kRestoredKey).value());
  writer_.erase(Table::kMeta, kRestoredKey);
  is_just_restored_ = false;
  const std::uint16_t level = std::exchange(origin_.level, restored.level);
  raise_level(entry, level, stamp_ms);
  if (restored.skip != 0) start_from_clock(stamp_ms, restored);
}

void State::Impl::start_from_clock(std::uint64_t stamp_ms, const RestoredRecord& start) {
  keys_.skip_to(Revision(first_number_after(keys_.revision().value(), stamp_ms, start)));
  last_sequential_ = first_number_after(last_sequential_, stamp_ms, start);
  std::string record;
  encode(RestoredAtRecord{keys_.revision().value()}, record);
  writer_.put(Table::kMeta, kRestoredAtKey, record);
}

void State::Impl::raise_level(const raft::Entry& entry, std::uint16_t level,
                              std::uint64_t stamp_ms) {
  if (level > kFeatureLevel) unknown_command(entry.id.index, level);
  if (level <= origin_.level) return;
  if (origin_.level < kLeaseTimeLevel && level >= kLeaseTimeLevel) {
    // So far members may have had different values. Starting a grace period keeps a current one.
    lease_time_ = LeaseTime::starting_at({.wall_ms = stamp_ms, .clock_ms = origin_.clock_ms});
    lease_time_.resumed_ms = origin_.clock_ms;
  }
  // Levels 3 and 4 convert no records: values and tombstones move when their keys change.
  if (std::exchange(origin_.level, level) >= 2) return;
  origin_.time_ms = stamp_ms;
  raised_ms_ = std::max<std::uint64_t>(stamp_ms, 1);
  // So that a client can distinguish the revision of an empty state from "no revision".
  keys_.skip_revision_zero();
  // The numbers in lock queues have gaps where waiters left, except in a migrated state.
  locks_.renumber();
  // Restart the digest: up to here members may have had different records for the same content.
  digest_ = Digest(0);
  digest_.mix(entry.id.index.value());
  digest_.mix(entry.id.term.value());
  digest_.mix(entry.payload.view());
}

Result<Revision> State::Impl::revision_at(std::uint64_t time_ms) const {
  if (raised_ms_ == 0) {
    return make_error(
        ErrorCode::kUnsupported,
        "changes have no timestamps yet: a member of the cluster runs an older version");
  }
  const auto too_old = [&](std::uint64_t oldest_ms) {
    Error error = make_error(ErrorCode::kCompacted, "the oldest time that can be read is {}",
                             format_time_rounded_up(oldest_ms));
    error.revision = keys_.compacted();
    return error;
  };
  const Revision first = std::max(keys_.compacted(), Revision(1));
  const Revision found = last_revision_where(
      keys_, first, [&](const ChangeRecord& change) { return change.time_ms <= time_ms; });
  if (!found.is_zero()) return time_ms < raised_ms_ ? Result<Revision>(too_old(raised_ms_)) : found;
  // The time is before the oldest change kept. A revision without changes is the initial state:
  // empty, or restored from a backup.
  const auto change = keys_.tables().get(Table::kChanges, ChangeKey({first, 0}));
  if (!change) return time_ms < raised_ms_ ? Result<Revision>(too_old(raised_ms_)) : first;
  return too_old(
      std::max(raised_ms_,
               read_record<ChangeRecord>(Table::kChanges, ChangeKey({first, 0}), *change).time_ms));
}

std::optional<LeaseRecord> State::Impl::lease(LeaseId id) const {
  auto record = lease_table_.find(id);
  if (!record) return std::nullopt;
  return with_held(std::move(*record));
}

LeaseRecord State::Impl::with_held(LeaseRecord record) const {
  for (LockName& name : lease_table_.claims(record.id)) {
    auto& list = lease_table_.claim(record.id, name)->holds ? record.held : record.awaited;
    list.push_back(std::move(name));
  }
  return record;
}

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
void State::apply_until(const raft::Entry& entry, Revision revision) {
  impl_->stop_at(revision);
  impl_->apply(entry, nullptr);
}
StatePosition State::position() const {
  return impl_->position();
}
const Tables& State::tables() const {
  return impl_->tables();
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
Revision State::restored_at() const {
  if (impl_->tables().get(Table::kMeta, kRestoredKey)) return revision();  // no command yet
  const auto bytes = impl_->tables().get(Table::kMeta, kRestoredAtKey);
  if (!bytes) return Revision();
  return Revision(read_record<RestoredAtRecord>(Table::kMeta, kRestoredAtKey, *bytes).revision);
}
Revision State::founded_at() const {
  return epoch() == 0 ? std::max(restored_at(), Revision(1)) : Revision(1);
}
bool State::is_new() const {
  const auto bytes = impl_->tables().get(Table::kMeta, kRestoredKey);
  if (!bytes) return revision().is_zero();
  return read_record<RestoredRecord>(Table::kMeta, kRestoredKey, *bytes).level == 1;
}
const Origin& State::origin() const {
  return impl_->origin();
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
const LeaseTime& State::lease_time() const {
  return impl_->lease_time();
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

std::uint64_t State::history_bytes() const {
  const auto oldest = change_from(impl_->keys(), compacted());
  return oldest ? impl_->keys().change_bytes() - oldest->offset : 0;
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
    const std::function<void(Revision, std::span<const Change>)>& visit,
    const WantsValue& wants_value) const {
  return service::changes_since(impl_->keys(), from, bytes_max, visit, wants_value);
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

Result<Revision> State::certain_revision_at(std::uint64_t time_ms, std::uint64_t now_ms) const {
  auto found = revision_at(time_ms);
  const HistoryEnds ends{.raised_ms = compacted() <= founded_at() ? impl_->raised_ms() : 0,
                         .last_command = {clock_ms() + lease_time().offset_ms, clock_ms()},
                         .now_ms = now_ms};
  if (!found || is_time_certain(impl_->keys(), *found, time_ms, ends)) return found;
  return make_error(ErrorCode::kUnsupported,
                    "the times of the changes around revision {} are unreliable, because a "
                    "member's clock was or is wrong: read by revision instead",
                    *found);
}

std::optional<LeaseRecord> State::lease(LeaseId id) const {
  return impl_->lease(id);
}

std::optional<LeaseRecord> State::lease_without_locks(LeaseId id) const {
  return impl_->leases().find(id);
}

std::vector<std::string> State::lease_keys(LeaseId id, std::size_t max,
                                           std::string_view from) const {
  return impl_->leases().keys(id, max, from);
}

std::vector<LeaseRecord> State::leases(const LeaseQuery& query) const {
  std::vector<LeaseRecord> records = impl_->leases().list(query);
  for (LeaseRecord& record : records) record = impl_->with_held(std::move(record));
  return records;
}

std::size_t State::lease_count() const {
  return impl_->leases().count();
}

Status State::check_whole_deletes(const KeyRange& range, Revision revision) const {
  return impl_->removals().check_whole(range, revision);
}

bool State::holds(schema::Compare::Reader compare) const {
  const auto comparison = evaluate(Draft(impl_->keys(), {}), CompareWith::kStored, compare);
  return comparison.ok() && comparison->holds;
}

bool State::was_answered(LeaseId session, Sequence sequence) const {
  return impl_->sessions().was_answered(session, sequence);
}

std::uint64_t State::session_attachments(LeaseId session) const {
  return impl_->sessions().attachments(session);
}

const Nodes& State::nodes() const {
  return impl_->nodes();
}

std::vector<State::Removing> State::removals() const {
  std::vector<Removing> list;
  for (const auto& [number, removal] : impl_->removals().all()) {
    list.push_back({{number}, removal.last_batch, removal.as_of});
  }
  return list;
}

std::size_t State::bytes_deleted_ahead(std::string_view key) const {
  return level() >= kLargeStateLevel ? impl_->removals().early_cost(key) : 0;
}

std::optional<LockRecord> State::lock(const LockName& name) const {
  return impl_->locks().show(name);
}

std::optional<LockRecord> State::lock_without_waiters(const LockName& name) const {
  return impl_->locks().show_holders(name);
}

std::size_t State::lock_waiter_count(const LockName& name) const {
  return impl_->locks().waiters(name);
}

LockStanding State::lock_standing(const LockName& name, LeaseId lease) const {
  return impl_->locks().standing(name, lease);
}

std::vector<LockRecord> State::lock_blockers(LockRequest request) const {
  return impl_->locks().blockers(std::move(request));
}

bool State::lock_is_queued(const LockRequest& request) const {
  return impl_->locks().is_queued(request);
}

std::optional<AwaitedLease> State::next_awaited(LeaseId from) const {
  return impl_->removals().next_awaited(from);
}

bool State::lease_only_waits(LeaseId lease) const {
  return impl_->locks().only_waits(lease);
}

std::size_t State::lock_names(const LockTerms& terms) const {
  return impl_->locks().count_names(terms);
}

std::optional<std::uint64_t> State::locks_due_ms() const {
  if (impl_->jobs().is_due()) return 0;
  auto first = impl_->locks().due_ms();
  for (const auto& due : {impl_->groups().due_ms(), impl_->keys().due_ms()}) {
    if (due) first = std::min(*due, first.value_or(UINT64_MAX));
  }
  return first;
}

std::vector<LockRecord> State::locks(bool elections, std::string_view prefix,
                                     std::string_view cursor, std::size_t limit) const {
  return impl_->locks().list(elections, prefix, cursor, limit);
}

LockCounts State::lock_counts() const {
  return impl_->locks().counts();
}

const Jobs& State::jobs() const {
  return impl_->jobs();
}

const Groups& State::groups() const {
  return impl_->groups();
}

const AccessControl& State::access() const {
  return impl_->access();
}

const std::vector<Alarm>& State::alarms() const {
  return impl_->alarms().raised();
}

std::uint64_t State::last_backup_ms() const {
  const auto bytes = impl_->tables().get(Table::kMeta, kBackupKey);
  return bytes ? read_record<BackupRecord>(Table::kMeta, kBackupKey, *bytes).completed_ms : 0;
}

const std::map<std::string, std::string>& State::settings() const {
  return impl_->settings();
}

Index State::settings_version() const {
  return impl_->settings_version();
}

std::string State::author_of(ChangeId change) const {
  const ChangeKey key(change);
  const auto bytes = impl_->tables().get(Table::kChanges, key);
  if (!bytes || change.revision < compacted()) return {};
  return std::string(read_record<ChangeRecord>(Table::kChanges, key, *bytes).author);
}

std::uint64_t State::time_of(Revision revision) const {
  const auto change = revision < compacted() ? std::nullopt : change_from(impl_->keys(), revision);
  return change ? change->time_ms : 0;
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

std::optional<StateSummary> summarize(const Tables& tables) {
  Meta meta;
  const auto bytes = tables.get(Table::kMeta, kMetaKey);
  if (!bytes || !decode(*bytes, meta)) return std::nullopt;
  StateSummary summary{.position = {.applied = meta.applied, .digest = meta.digest},
                       .configuration = std::nullopt};
  if (const auto found = tables.get(Table::kMeta, kConfigurationKey)) {
    ConfigurationRecord record;
    if (!decode(*found, record)) return std::nullopt;
    summary.configuration =
        AppliedConfiguration{.at = record.at, .payload = Bytes::copy_of(record.payload)};
  }
  return summary;
}

}  // namespace coord::service
