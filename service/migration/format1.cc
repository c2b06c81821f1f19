#include "service/migration/format1.h"

#include <cerrno>
#include <map>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "service/migration/format1_file.h"
#include "service/state/encoding.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

using format1::damaged;
using format1::File;
using format1::QueueCursor;

// The format 1 layout of the records that differ in format 2:
//
//   state    version u8 (1), applied term u64, applied index u64, digest u64, revision u64,
//            compacted u64, epoch u64, last sequential number u64, last lease chosen u64, leases
//            u64, change bytes u64, newest offset u64
//   key      version u8 (1), flags u8 (1: deleted), create revision u64, modified: revision u64,
//            number u32, offset u64; key version u64, lease u64, value rest
//   change   version u8 (1), flags u8 (1: deleted, 2: the key existed before, 4: near), offset u64,
//            line u64, create revision u64, previous: revision u64, number u32; key version u64,
//            lease u64, key bytes, value rest
//   lock     version u8 (1), mode u8, revision u64, value bytes, holders u32 times claim,
//            waiters u32 times claim
//   claim    lease u64, token u64 (0: a waiter), since u64 (ms), mode u8, value bytes
//
// In kLeaseKeys, a lease's claim on a lock has an empty value.
//
// The record that a change replaced is in table 3, as a key record. If the change has the flag
// "near", it is the record that the previous change wrote instead.
constexpr std::uint8_t kDeleted = 1;
constexpr std::uint8_t kExisted = 2;
constexpr std::uint8_t kNear = 4;

// Reads the version and the flags, and returns the flags.
std::uint8_t begin_record(Decoder& in, std::uint8_t known_flags, const char* what) {
  const std::uint8_t version = in.u8();
  const std::uint8_t flags = in.u8();
  if (version != 1 || (flags & ~known_flags) != 0) damaged(what);
  return flags;
}

ChangeId read_change_id(Decoder& in) {
  const Revision revision(in.u64());
  return {revision, in.u32()};
}

Meta read_state(std::string_view bytes) {
  Decoder in(bytes);
  if (in.u8() != 1) damaged("malformed position record");
  Meta state;
  state.applied.term = Term(in.u64());
  state.applied.index = Index(in.u64());
  state.digest = in.u64();
  state.revision = Revision(in.u64());
  state.compacted = Revision(in.u64());
  state.epoch = in.u64();
  state.last_sequential = in.u64();
  state.last_lease = LeaseId(in.u64());
  state.leases = in.u64();
  state.change_bytes = in.u64();
  in.u64();
  if (!in.complete()) damaged("malformed position record");
  return state;
}

KeyRecord read_key(std::string_view bytes) {
  Decoder in(bytes);
  KeyRecord key;
  key.deleted = begin_record(in, kDeleted, "malformed key record") != 0;
  key.create_revision = Revision(in.u64());
  key.modified = read_change_id(in);
  in.u64();
  key.version = in.u64();
  key.lease = LeaseId(in.u64());
  key.value = in.rest();
  if (!in.complete()) damaged("malformed key record");
  return key;
}

struct Format1Change {
  ChangeRecord record;  // without `replaced`
  bool existed;
  bool near;
};

Format1Change read_change(std::string_view bytes) {
  Decoder in(bytes);
  const std::uint8_t flags =
      begin_record(in, kDeleted | kExisted | kNear, "malformed change record");
  ChangeRecord change;
  change.deleted = (flags & kDeleted) != 0;
  change.offset = in.u64();
  in.u64();
  change.create_revision = Revision(in.u64());
  change.previous = read_change_id(in);
  change.version = in.u64();
  change.lease = LeaseId(in.u64());
  change.key = in.bytes();
  change.value = in.rest();
  if (!in.complete()) damaged("malformed change record");
  return {change, (flags & kExisted) != 0, (flags & kNear) != 0};
}

struct Format1Lock {
  StoredLock record;
  std::vector<LockWaiter> waiters;
};

LockMode read_mode(Decoder& in) {
  const std::uint8_t mode = in.u8();
  if (mode > static_cast<std::uint8_t>(LockMode::kShared)) damaged("malformed lock record");
  return static_cast<LockMode>(mode);
}

Format1Lock read_lock(std::string_view bytes) {
  Decoder in(bytes);
  if (in.u8() != 1) damaged("malformed lock record");
  Format1Lock lock;
  lock.record.mode = read_mode(in);
  lock.record.revision = Revision(in.u64());
  lock.record.value = in.bytes();
  for (const bool holds : {true, false}) {
    for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
      LockWaiter claim;
      claim.lease = LeaseId(in.u64());
      const LockToken token(in.u64());
      claim.since_ms = in.u64();
      claim.terms.mode = read_mode(in);
      claim.value = in.bytes();
      if (holds) {
        lock.record.holders.push_back({claim.lease, token, claim.since_ms});
      } else {
        lock.waiters.push_back(std::move(claim));
      }
    }
  }
  if (!in.complete()) damaged("malformed lock record");
  return lock;
}

// The claim of the waiter at that index.
ClaimId waiting_at(std::size_t index) {
  return {.holds = false, .number = index + 1};
}

class Reader {
 public:
  Reader(const File& file, const PutRecord& put) : file_(file), put_(put) {}

  void read_all() {
    read_meta();
    read_keys();
    read_changes();
    copy(Table::kLeases);
    read_lease_keys();
    read_locks();
    for (const Table table : {Table::kSessions, Table::kMembers, Table::kAuth, Table::kRemoved}) {
      copy(table);
    }
    QueueCursor deletes(file_, static_cast<int>(Table::kDeletes), ChangeKey({compacted_, 0}));
    for (; deletes.valid(); deletes.next()) put_(Table::kDeletes, deletes.key(), deletes.value());
  }

 private:
  LayerCursor map(Table table) const {
    return LayerCursor(file_.txn(), file_.map(static_cast<int>(table)), {});
  }

  void copy(Table table) const {
    for (LayerCursor at = map(table); at.valid(); at.next()) {
      put_(table, at.key(), file_.checked(at.value()));
    }
  }

  void read_meta() {
    for (LayerCursor at = map(Table::kMeta); at.valid(); at.next()) {
      const std::string_view value = file_.checked(at.value());
      if (at.key() != kMetaKey) {
        put_(Table::kMeta, at.key(), value);
        continue;
      }
      const Meta state = read_state(value);
      compacted_ = state.compacted;
      encode(state, buffer_);
      put_(Table::kMeta, at.key(), buffer_);
    }
  }

  // Merges the table with the journal. If both have a key, the journal is newer.
  void read_keys() {
    const format1::JournaledKeys journaled = format1::read_journaled_keys(file_);
    auto newer = journaled.begin();
    LayerCursor at = map(Table::kKeys);
    while (at.valid() || newer != journaled.end()) {
      const bool from_table = newer == journaled.end() || (at.valid() && at.key() < newer->first);
      if (from_table) {
        put_key(at.key(), file_.checked(at.value()));
        at.next();
        continue;
      }
      if (newer->second) put_key(newer->first, *newer->second);
      if (at.valid() && at.key() == newer->first) at.next();
      ++newer;
    }
  }

  void put_key(std::string_view key, std::string_view value) {
    encode(read_key(value), buffer_);
    put_(Table::kKeys, key, buffer_);
  }

  // Skips the changes before the compaction revision, which were kept only for later "near" ones.
  void read_changes() {
    const ChangeKey first({compacted_, 0});
    const int table = static_cast<int>(Table::kChanges);
    QueueCursor previous(file_, table, first);
    QueueCursor replaced(file_, format1::kReplacedTable, first);
    for (QueueCursor at(file_, table, first); at.valid(); at.next()) {
      Format1Change change = read_change(at.value());
      if (change.near) {
        const ChangeKey id(change.record.previous);
        previous.seek(id);
        if (!previous.valid() || previous.key() != id)
          damaged("a change is missing from the history");
        const ChangeRecord made = read_change(previous.value()).record;
        change.record.replaced = {.create_revision = made.create_revision,
                                  .version = made.version,
                                  .lease = made.lease,
                                  .value = made.value};
      } else if (change.existed) {
        while (replaced.valid() && replaced.key() < at.key()) replaced.next();
        if (!replaced.valid() || replaced.key() != at.key()) {
          damaged("a replaced record is missing from the history");
        }
        const KeyRecord had = read_key(replaced.value());
        change.record.replaced = {.create_revision = had.create_revision,
                                  .version = had.version,
                                  .lease = had.lease,
                                  .value = had.value};
      }
      encode(change.record, buffer_);
      put_(Table::kChanges, at.key(), buffer_);
    }
  }

  void read_lease_keys() {
    for (LayerCursor at = map(Table::kLeaseKeys); at.valid(); at.next()) {
      const std::uint64_t lease = number_of_key(at.key());
      if (at.key() < holding_key(LeaseId(lease), HoldingKind::kLock, {})) {
        put_(Table::kLeaseKeys, at.key(), {});
        continue;
      }
      // The rest of the key equals the lock's key, except for its first byte.
      std::string lock(at.key().substr(sizeof(lease)));
      lock.front() = lock.front() == static_cast<char>(HoldingKind::kElection) ? 1 : 0;
      const auto& claims = claims_of(lock);
      const auto claim = claims.find(LeaseId(lease));
      if (claim == claims.end())
        damaged("a lease refers to a lock that it neither holds nor waits for");
      put_(Table::kLeaseKeys, at.key(), claim_suffix(claim->second));
    }
    claims_.clear();
  }

  // Cached, because many leases may wait for the same lock.
  using Claims = std::map<LeaseId, ClaimId>;
  const Claims& claims_of(const std::string& lock) {
    const auto known = claims_.find(lock);
    if (known != claims_.end()) return known->second;
    constexpr std::size_t kClaimsMax = 200'000;
    if (claims_cached_ > kClaimsMax) {
      claims_.clear();
      claims_cached_ = 0;
    }
    Claims& claims = claims_[lock];
    const auto record = layers_get(file_.txn(), file_.map(static_cast<int>(Table::kLocks)), lock);
    if (!record) return claims;
    const Format1Lock stored = read_lock(file_.checked(*record));
    for (const LockHolder& holder : stored.record.holders) {
      claims.emplace(holder.lease, ClaimId{.holds = true, .number = holder.token.value()});
    }
    for (std::size_t i = 0; i < stored.waiters.size(); ++i) {
      claims.emplace(stored.waiters[i].lease, waiting_at(i));
    }
    claims_cached_ += claims.size() + 1;
    return claims;
  }

  // In key order: first the locks, then their waiters.
  void read_locks() {
    for (LayerCursor at = map(Table::kLocks); at.valid(); at.next()) {
      encode(read_lock(file_.checked(at.value())).record, buffer_);
      put_(Table::kLocks, at.key(), buffer_);
    }
    for (LayerCursor at = map(Table::kLocks); at.valid(); at.next()) {
      const LockName name = lock_of_key(at.key());
      const std::vector<LockWaiter> waiters = read_lock(file_.checked(at.value())).waiters;
      for (std::size_t i = 0; i < waiters.size(); ++i) {
        encode(waiters[i], buffer_);
        put_(Table::kLocks, claim_key(name, waiting_at(i)), buffer_);
      }
    }
  }

  const File& file_;
  const PutRecord& put_;
  Revision compacted_;
  // A bounded cache, by the lock's key.
  std::map<std::string, Claims> claims_;
  std::size_t claims_cached_ = 0;
  std::string buffer_;
};

Error damage_of(const std::filesystem::path& file, std::string_view where) {
  return make_error(ErrorCode::kCorrupt, "{} is damaged: {}", file.string(), where);
}

Error describe(const LmdbFailure& failure, const std::filesystem::path& file) {
  // LMDB's own codes are negative. For a read-only file they mean corruption.
  if (failure.code < 0) return damage_of(file, mdb_strerror(failure.code));
  return make_error(ErrorCode::kIo, "cannot read {}: {}", file.string(),
                    mdb_strerror(failure.code));
}

}  // namespace

bool is_format1(const std::filesystem::path& file) {
  try {
    return File(file).is_format1();
  } catch (const LmdbFailure&) {
    return false;
  } catch (const format1::Damage&) {
    return false;
  } catch (const std::filesystem::filesystem_error&) {
    return false;
  }
}

Result<Format1State> read_format1(const std::filesystem::path& path, const PutRecord& put) {
  try {
    const File file(path);
    if (!file.is_format1()) {
      return make_error(ErrorCode::kUnsupported, "{} is not a state file written by coordd 0.1",
                        path.string());
    }
    Reader(file, put).read_all();
    return Format1State{.installed = file.installed()};
  } catch (const LmdbFailure& failure) {
    return describe(failure, path);
  } catch (const format1::Damage& damage) {
    return damage_of(path, damage.where);
  } catch (const std::filesystem::filesystem_error& error) {
    return make_error(ErrorCode::kIo, "cannot read {}: {}", path.string(), error.code().message());
  }
}

}  // namespace coord::service
