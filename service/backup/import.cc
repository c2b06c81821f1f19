#include "service/backup/import.h"

#include <capnp/message.h>
#include <fmt/format.h>

#include <algorithm>
#include <memory>
#include <utility>

#include "raft/base/printable.h"
#include "schema/codec.h"
#include "service/state/access/access_control.h"

namespace coord::service {

namespace {

// Leaves the cluster room to go on.
constexpr std::uint64_t kImportedNumberMax = limits::kRevisionMax / 32 * 31;
constexpr std::size_t kLossesListedMax = 1000;

// Neither has any data.
NoTables no_tables;
NoObserver no_observer;

}  // namespace

std::unique_ptr<Cursor> NoTables::seek(Table, std::string_view) const {
  struct End final : Cursor {
    bool valid() const override { return false; }
    std::string_view key() const override { return {}; }
    std::string_view value() const override { return {}; }
    void next() override {}
  };
  return std::make_unique<End>();
}

StateImport::StateImport(Tables* tables, std::optional<bool> jump)
    : jump_(jump),
      only_checks_(tables == nullptr),
      tables_(tables == nullptr ? no_tables : *tables) {}

void StateImport::lose(std::string what) {
  if (summary_.losses.size() < kLossesListedMax) {
    summary_.losses.insert(std::move(what));
  } else if (!summary_.losses.contains(what)) {
    ++unlisted_losses_;
  }
}

Status StateImport::add_own_record(Table table, std::string_view key, std::string_view value) {
  contents_.mix(key);
  contents_.mix(value);
  if (Meta own; table == Table::kMeta && key == kMetaKey && decode(value, own) &&
                own.applied.index.value() < UINT64_MAX / 2 && own.epoch <= limits::kEpochMax &&
                own.last_sequential <= kImportedNumberMax) {
    is_own_ = true;
    // Users and the owners of leases are identified by indexes up to this one.
    meta_.applied.index = std::max(meta_.applied.index, own.applied.index);
    meta_.epoch = own.epoch;
    meta_.last_sequential = own.last_sequential;
    meta_.last_lease = own.last_lease;
    return {};
  }
  if (LeaseRecord own; is_own_ && table == Table::kLeases && key.size() == sizeof(LeaseId) &&
                       number_of_key(key) != 0 && decode(value, own) && own.ttl > milliseconds(0) &&
                       own.ttl <= milliseconds(limits::kLeaseTtlMsMax)) {
    LeaseRecord lease;
    lease.id = LeaseId(number_of_key(key));
    lease.ttl = own.ttl;
    lease.owner = own.owner;
    lease.owner_added_at = own.owner_added_at;
    leases_.add(lease);
    return {};
  }
  if (is_own_ && table == Table::kAuth) {
    const auto name = [key](std::string_view prefix) {
      return std::string(key.substr(prefix.size()));
    };
    if (key == kEnabledKey) {
      summary_.access_control = true;
      return {};
    }
    if (RoleRecord role; key.starts_with(kRolePrefix) && decode_role(value, role)) {
      role.name = name(kRolePrefix);
      add_role(role);
      return {};
    }
    if (CutOff cut_off; key.starts_with(kCutOffPrefix) && decode_cut_off(value, cut_off)) {
      meta_.level = std::max(meta_.level, kCutOffLevel);
      accounts_.set_cut_off(name(kCutOffPrefix), std::move(cut_off));
      return {};
    }
    if (UserRecord user; key.starts_with(kUserPrefix) && decode_user(value, user) &&
                         !user.added_at.is_zero() && user.added_at <= meta_.applied.index) {
      user.name = name(kUserPrefix);
      add_user(user);
      return {};
    }
  }
  return make_error(ErrorCode::kCorrupt,
                    "Coord's own record {} is unreadable, or from a newer version", printable(key));
}

// Applies a change as a command would, so that the same rules and limits hold.
Status StateImport::change_accounts(const std::function<void(schema::AuthChange::Builder)>& fill,
                                    Index at) {
  capnp::MallocMessageBuilder message;
  auto change = message.initRoot<schema::AuthChange>();
  fill(change);
  for (const auto segment : message.getSegmentsForOutput()) {
    contents_.mix({segment.asChars().begin(), segment.asChars().size()});
  }
  return accounts_.apply(change.asReader(), at);
}

void StateImport::add_role(const RoleRecord& role) {
  Status status = change_accounts([&](auto change) { change.setAddRole(to_text(role.name)); }, {});
  if (!status) {
    return lose(fmt::format("the role {}: {}", printable(role.name), status.error().message));
  }
  status = change_accounts(
      [&](schema::AuthChange::Builder change) {
        change.initSetRules().setName(to_text(role.name));
        auto rules = change.getSetRules().initRules(list_size(role.rules.size()));
        for (unsigned i = 0; i < rules.size(); ++i) encode_rule(role.rules[i], rules[i]);
      },
      {});
  if (status) return;
  lose(fmt::format("all rules of the role {}: {}", printable(role.name), status.error().message));
}

void StateImport::add_user(const UserRecord& user) {
  Index& last = meta_.applied.index;
  if (user.added_at.is_zero()) last = last.next();
  const Status added = change_accounts(
      [&](schema::AuthChange::Builder change) {
        change.initAddUser().setUser(to_text(user.name));
        change.getAddUser().setPassword(to_data(user.password_hash));
      },
      user.added_at.is_zero() ? last : user.added_at);
  if (!added) {
    return lose(fmt::format("the user {}: {}", printable(user.name), added.error().message));
  }
  ++summary_.users;
  for (const auto& identity : user.identities) {
    meta_.level = std::max(meta_.level, kIdentitiesLevel);
    last = last.next();
    const Status bound = change_accounts(
        [&](schema::AuthChange::Builder change) {
          change.initAddIdentity().setUser(to_text(user.name));
          change.getAddIdentity().setIdentity(to_text(identity.first));
        },
        last);
    if (!bound)
      lose(fmt::format("an identity of {}: {}", printable(user.name), bound.error().message));
  }
  for (const std::string& role : user.roles) {
    const Status granted = change_accounts(
        [&](schema::AuthChange::Builder change) {
          change.initGrantRole().setUser(to_text(user.name));
          change.getGrantRole().setRole(to_text(role));
        },
        {});
    if (granted) continue;
    lose(fmt::format("the role {} of the user {}: {}", printable(role), printable(user.name),
                     granted.error().message));
  }
}

Status StateImport::end_accounts(bool enable_access_control) {
  summary_.access_control = summary_.access_control || enable_access_control;
  if (!summary_.access_control || change_accounts([](auto change) { change.setEnable(); }, {})) {
    return {};
  }
  // Not a loss that may be accepted: the cluster would be open to everyone.
  return make_error(ErrorCode::kUnsupported,
                    "access control is on, but none of its administrators can be carried over");
}

Status StateImport::add_lease(LeaseId id, milliseconds ttl) {
  if (id.is_zero()) return make_error(ErrorCode::kCorrupt, "a lease has the id 0");
  contents_.mix(id.value());
  contents_.mix(static_cast<std::uint64_t>(ttl.count()));
  ++summary_.leases;
  LeaseRecord lease;
  lease.id = id;
  lease.ttl = std::min(ttl, milliseconds(limits::kLeaseTtlMsMax));
  if (lease.ttl != ttl) {
    lose(fmt::format("the TTL of the lease {:016x} beyond ten years", id.value()));
  }
  if (summary_.access_control && !is_own_) lease.owner = std::string(kAnyWriter);
  if (!leases_.exists(id)) leases_.add(lease);
  return {};
}

Status StateImport::begin_history(Revision compacted) {
  compacted_ = compacted;
  summary_.jumps = jump_.value_or(is_own_);
  keyspace_.emplace(writer_, leases_, no_observer, origin_,
                    Meta{.compacted = summary_.jumps ? Revision::max() : compacted});
  return advance_to(compacted);
}

Status StateImport::advance_to(Revision at) {
  if (at.value() > kImportedNumberMax) {
    return make_error(ErrorCode::kUnsupported, "it has the revision {}, and the limit is {}", at,
                      kImportedNumberMax);
  }
  meta_.revision = std::max(meta_.revision, at);
  return {};
}

Status StateImport::add_change(Revision at, std::string_view key, KeyRecord record,
                               bool is_too_large) {
  if (Status advanced = advance_to(at); !advanced) return advanced;
  const Revision modified = record.modified.revision;
  const bool is_valid_put =
      record.version - 1 < UINT64_MAX / 4 && !record.create_revision.is_zero() &&
      record.create_revision <= modified && (at < compacted_ ? modified <= at : modified == at);
  if (at.is_zero() || (!is_too_large && (key.empty() || !(record.deleted || is_valid_put)))) {
    return make_error(ErrorCode::kCorrupt, "the change of the key {} at revision {} is invalid",
                      printable(key), at);
  }
  if (is_reserved(key)) {
    lose(fmt::format("the key {}: the prefix {} is reserved", printable(key), kReservedPrefix));
    return {};
  }
  if (key.empty() || key.size() > limits::kConfigurableKeyBytesMax) {
    lose(fmt::format("the key {}: it is longer than {} bytes", printable(key),
                     limits::kConfigurableKeyBytesMax));
    return {};
  }
  if (is_too_large || key.size() + record.value.size() > limits::kConfigurableRequestBytesMax) {
    lose(fmt::format("the key {} from revision {} to its next change: it has more than {} bytes",
                     printable(key), at, limits::kConfigurableRequestBytesMax));
    // Otherwise the previous value would come back.
    record.deleted = true;
  }
  if (record.deleted) record = {.deleted = true, .modified = {at, 0}};
  for (const std::uint64_t number : {at.value(), record.modified.revision.value(), record.version,
                                     record.create_revision.value(), record.lease.value()}) {
    contents_.mix(number);
  }
  contents_.mix(key);
  contents_.mix(record.value.inline_bytes());
  if (next_.revision != at) next_ = {at, 0};
  if (!only_checks_) {
    store_change(key, record);
  } else if (at <= compacted_) {
    // A compaction leaves one record of each key. During one, this counts too many.
    keys_ += record.deleted ? 0 : 1;
  } else if (record.deleted || record.version == 1) {
    keys_ += record.deleted ? -1 : 1;
  }
  return {};
}

void StateImport::store_change(std::string_view key, KeyRecord record) {
  const bool was_live = keyspace_->find(key).has_value();
  // A watch from the compaction revision receives its deletes, whose keys the file no longer has.
  if (record.deleted && !was_live && next_.revision != compacted_) return;
  keys_ += (record.deleted ? 0 : 1) - (was_live ? 1 : 0);
  record.modified.number = next_.number;
  keyspace_->load(next_, key, record);
  ++next_.number;
  // The lease has ended. If the key has outlived it, the key stays, as it would have at its source.
  if (!record.lease.is_zero() && !leases_.exists(record.lease)) leases_.detach(record.lease, key);
}

BackupSummary StateImport::finish() {
  meta_.compacted = summary_.jumps ? meta_.revision : compacted_;
  meta_.leases = leases_.count();
  meta_.change_bytes = keyspace_->change_bytes();
  // The keys may include sequential ones from an earlier time in Coord.
  if (!is_own_) meta_.last_sequential = meta_.revision.value();
  std::string record;
  encode(meta_, record);
  tables_.put(Table::kMeta, kMetaKey, record);
  for (const std::uint64_t number :
       {meta_.revision.value(), compacted_.value(), std::uint64_t{summary_.jumps}}) {
    contents_.mix(number);
  }
  // Sorts last.
  if (unlisted_losses_ != 0) summary_.losses.insert(fmt::format("yet {} more", unlisted_losses_));
  return {.label = {.cluster = {}, .id = contents_.value()},
          .position = meta_.applied,
          .revision = meta_.revision,
          .compacted = compacted_,
          .epoch = meta_.epoch,
          .level = meta_.level,
          .keys = static_cast<std::uint64_t>(std::max<std::int64_t>(keys_, 0)),
          .imported = summary_,
          .continues = !summary_.jumps};
}

}  // namespace coord::service
