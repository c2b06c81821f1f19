#include "service/state/impl.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "service/state/command_reader.h"
#include "service/state/history.h"
#include "service/state/printable.h"

namespace coord::service {

namespace {

Meta read_meta(const Tables& tables) {
  const auto bytes = tables.get(Table::kMeta, kMetaKey);
  return bytes ? read_record<Meta>(Table::kMeta, kMetaKey, *bytes) : Meta();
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
      origin_{.level = meta.level, .clock_ms = meta.clock_ms, .time_ms = meta.time_ms},
      raised_ms_(meta.raised_ms),
      digest_(meta.digest),
      writer_(tables, digest_),
      lease_table_(writer_, meta),
      keys_(writer_, lease_table_, observer, origin_, meta),
      locks_(writer_, keys_, lease_table_, observer),
      sessions_(tables, writer_, digest_, lease_table_),
      removals_(writer_, keys_, lease_table_, locks_, sessions_),
      leases_(lease_table_, sessions_, removals_, observer, meta),
      members_(writer_, observer) {
  CHECK_LE(epoch_, limits::kEpochMax);
  if (origin_.level > kFeatureLevel) unknown_command(applied_.index, origin_.level);
}

void State::Impl::save() {
  sessions_.save();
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
  origin_.author = {};  // a view into the entry
}

void State::Impl::apply_command(const raft::Entry& entry, schema::Command::Reader command,
                                CommandResults* results) {
  if (command.getVersion() > kFeatureLevel) unknown_command(entry.id.index, command.getVersion());
  begin(command);
  switch (command.which()) {
    case schema::Command::WRITES: {
      const auto writes = command.getWrites();
      if (results != nullptr) results->writes.reserve(results->writes.size() + writes.size());
      for (const auto write : writes) {
        WriteResult result = apply_write(write);
        if (results != nullptr) results->writes.push_back(std::move(result));
      }
      return;
    }
    case schema::Command::RENEW:
      for (const std::uint64_t id : command.getRenew()) {
        const auto ttl = leases_.renew(LeaseId(id), applied_.index);
        if (results != nullptr) results->renewed.push_back(ttl);
      }
      return;
    case schema::Command::EXPIRE:
      for (const auto expiry : command.getExpire()) {
        leases_.expire(LeaseId(expiry.getLease()), Index(expiry.getRenewedAt()), applied_.index,
                       now_ms_);
      }
      return;
    case schema::Command::PUBLISH_MEMBER:
      return members_.publish(applied_.index, command.getPublishMember());
    case schema::Command::COMPACT:
      return keys_.compact(Revision(command.getCompact()));
    case schema::Command::GO_ON: {
      const Unfinished removal{command.getGoOn()};
      const auto known = removals_.all().find(removal.number);
      const std::string author = known == removals_.all().end() ? "" : known->second.author;
      origin_.author = author;
      WriteResult result = removals_.run_next_batch(removal, applied_.index, now_ms_);
      if (results != nullptr) results->writes.push_back(std::move(result));
      return;
    }
    case schema::Command::RAISE_LEVEL:
      return raise_level(entry, command.getRaiseLevel(), command.getStampMs());
  }
  // A newer version added this kind of command without raising the command's version.
  unknown_command(entry.id.index, command.getVersion());
}

void State::Impl::begin(schema::Command::Reader command) {
  now_ms_ = command.getStampMs();
  keys_.begin_command(command.getVersion() >= 2);
  if (origin_.level < 2) return;
  // Both are monotonic, whatever a new leader's clock says.
  origin_.clock_ms = std::max(origin_.clock_ms, command.getClockMs());
  origin_.time_ms = std::max(origin_.time_ms, now_ms_);
  origin_.author = to_view(command.getAuthor());
  now_ms_ = origin_.time_ms;
}

void State::Impl::raise_level(const raft::Entry& entry, std::uint16_t level,
                              std::uint64_t stamp_ms) {
  if (level > kFeatureLevel) unknown_command(entry.id.index, level);
  if (level <= origin_.level) return;
  if (origin_.level < 2) {
    origin_.time_ms = stamp_ms;
    raised_ms_ = std::max<std::uint64_t>(stamp_ms, 1);
    // So that a client can distinguish the revision of an empty state from "no revision".
    keys_.skip_revision_zero();
    // The numbers in lock queues have gaps where waiters left, except in a migrated state.
    locks_.renumber();
  }
  origin_.level = level;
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
                             printable_time(oldest_ms));
    error.revision = keys_.compacted();
    return error;
  };
  if (time_ms < raised_ms_) return too_old(raised_ms_);
  const Revision first = std::max(keys_.compacted(), Revision(1));
  const Revision found = last_revision_where(
      keys_, first, [&](const ChangeRecord& change) { return change.time_ms <= time_ms; });
  if (!found.is_zero()) return found;
  // The time is before the oldest change kept. A revision without changes is the initial state:
  // empty, or restored from a backup.
  const auto change = keys_.tables().get(Table::kChanges, ChangeKey({first, 0}));
  if (!change) return first;
  return too_old(
      read_record<ChangeRecord>(Table::kChanges, ChangeKey({first, 0}), *change).time_ms);
}

std::optional<LeaseRecord> State::Impl::lease(LeaseId id) const {
  auto record = lease_table_.find(id);
  if (!record) return std::nullopt;
  return with_held(std::move(*record));
}

LeaseRecord State::Impl::with_held(LeaseRecord record) const {
  for (LockName& name : lease_table_.claims(record.id)) {
    if (lease_table_.claim(record.id, name)->holds) record.held.push_back(std::move(name));
  }
  return record;
}

}  // namespace coord::service
