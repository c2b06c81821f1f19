#include "service/state/records.h"

#include <algorithm>

#include "service/state/encoding.h"
#include "service/state/lease_time.h"
#include "service/state/limits.h"
#include "service/state/restored.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kRecordVersion = 1;
constexpr std::uint8_t kHistoryVersion = 2;  // of keys, changes and Meta
constexpr std::uint8_t kLockVersion = 2;
constexpr std::uint8_t kLockWithTermsVersion = 3;
constexpr std::uint8_t kLockWithWaitsVersion = 4;
constexpr std::uint8_t kWaiterWithTermsVersion = 2;
constexpr std::uint8_t kOwnedLeaseVersion = 2;
constexpr std::uint8_t kMemberWithUrlVersion = 2;
constexpr std::uint8_t kDeleted = 1;
constexpr std::uint8_t kExisted = 2;
constexpr std::uint8_t kCounted = 2;
constexpr std::uint8_t kLandmark = 4;
constexpr std::uint8_t kReference = 8;
constexpr std::uint8_t kReplacedReference = 16;
constexpr std::uint8_t kExpires = 32;
constexpr std::uint8_t kReplacedExpires = 64;
constexpr std::uint8_t kSession = 1;
constexpr std::uint8_t kTimed = 2;
constexpr std::uint8_t kLostAt = 4;
constexpr std::uint8_t kHasPassword = 8;

Encoder begin(std::string& out, std::uint8_t version = kRecordVersion) {
  out.clear();
  Encoder encoder(out);
  encoder.u8(version);
  return encoder;
}

void encode_landmarks(const Landmarks& landmarks, std::size_t levels, Encoder& out) {
  out.u8(static_cast<std::uint8_t>(levels));
  for (std::size_t i = 0; i < levels; ++i) {
    out.u64(landmarks.levels[i].revision.value()).u32(landmarks.levels[i].number);
  }
}

bool decode_landmarks(Decoder& in, Landmarks& landmarks, std::uint8_t& levels) {
  levels = in.u8();
  if (levels > Landmarks::kLevels) return false;
  for (std::size_t i = 0; i < levels; ++i) {
    landmarks.levels[i].revision = Revision(in.u64());
    landmarks.levels[i].number = in.u32();
  }
  return in.ok();
}

// A key has a lease or a deadline, so they share a field.
template <class Record>
std::uint64_t lease_or_deadline(const Record& record) {
  return record.expires_ms != 0 ? record.expires_ms : record.lease.value();
}
template <class Record>
void decode_lease_or_deadline(Decoder& in, int flag, Record& record) {
  record.expires_ms = flag != 0 ? in.u64() : 0;
  record.lease = LeaseId(flag != 0 ? 0 : in.u64());
}

constexpr std::uint32_t kReferenceBytes = 16;

int flag_if_reference(const ValueRef& value, std::uint8_t flag) {
  return value.is_inline() ? 0 : flag;
}

void encode_value(const ValueRef& value, Encoder& out) {
  if (value.is_inline()) {
    out.rest(value.inline_bytes());
  } else {
    out.rest(ChangeKey(value.id())).u32(static_cast<std::uint32_t>(value.size()));
  }
}

bool decode_value(std::string_view bytes, int is_reference, ValueRef& value) {
  value = bytes;
  if (is_reference == 0) return true;
  if (bytes.size() != kReferenceBytes) return false;
  value = {change_id(bytes.substr(0, 12)), Decoder(bytes.substr(12)).u32()};
  return !value.is_inline();
}

bool decode_mode(std::uint8_t raw, LockMode& mode) {
  if (raw > static_cast<std::uint8_t>(LockMode::kShared)) return false;
  mode = static_cast<LockMode>(raw);
  return true;
}

bool has_terms(const LockTerms& terms) {
  return terms.take != 1 || terms.delay_ms != 0 || terms.set != 0;
}

void encode_terms(const LockTerms& terms, Encoder& out) {
  out.u32(terms.take).u32(terms.delay_ms).u64(terms.set);
}

void decode_terms(Decoder& in, LockTerms& terms) {
  terms.take = in.u32();
  terms.delay_ms = in.u32();
  terms.set = in.u64();
}

// Which fields a list of holders has.
enum class HolderFields : std::uint8_t { kPlain, kWithTerms, kDelayed, kAwaited };

void encode_lock_holders(const std::vector<LockHolder>& holders, HolderFields fields,
                         Encoder& out) {
  out.u32(static_cast<std::uint32_t>(holders.size()));
  for (const LockHolder& holder : holders) {
    out.u64(holder.lease.value()).u64(holder.token.value()).u64(holder.since_ms);
    if (fields != HolderFields::kPlain) encode_terms(holder.terms, out);
    if (fields >= HolderFields::kDelayed) out.u64(holder.until_ms);
    if (fields == HolderFields::kAwaited) out.u32(holder.wait_ms).u64(holder.user);
  }
}

std::vector<LockHolder> decode_lock_holders(Decoder& in, HolderFields fields, LockMode mode) {
  std::vector<LockHolder> holders;
  for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
    LockHolder& holder = holders.emplace_back();
    holder.lease = LeaseId(in.u64());
    holder.token = LockToken(in.u64());
    holder.since_ms = in.u64();
    holder.terms.mode = mode;
    if (fields != HolderFields::kPlain) decode_terms(in, holder.terms);
    if (fields >= HolderFields::kDelayed) holder.until_ms = in.u64();
    if (fields != HolderFields::kAwaited) continue;
    holder.wait_ms = in.u32();
    holder.user = in.u64();
  }
  return holders;
}

}  // namespace

std::uint64_t change_size(const ChangeRecord& change, std::uint16_t level) {
  constexpr std::uint64_t kFixedBytes = 58;  // of a change's record in the format of level 1
  std::uint64_t size = kFixedBytes + change.key.size() + change.value.size();
  if (level >= 2 && change.replaced) size += change.replaced->value.size();
  return std::max<std::uint64_t>(size, limits::kChangeBytesMin);
}

void encode(const KeyRecord& record, std::string& out) {
  const bool counted = record.changes != 0;
  const int flags = (record.deleted ? kDeleted : 0) | (counted ? kCounted : 0) |
                    (record.expires_ms != 0 ? kExpires : 0) |
                    flag_if_reference(record.value, kReference);
  Encoder encoder = begin(out, kHistoryVersion);
  encoder.u8(static_cast<std::uint8_t>(flags))
      .u64(record.create_revision.value())
      .u64(record.modified.revision.value())
      .u32(record.modified.number)
      .u64(record.version)
      .u64(lease_or_deadline(record))
      .u64(record.time_ms);
  if (counted) {
    const auto& levels = record.landmarks.levels;
    encoder.u32(record.changes);
    encode_landmarks(
        record.landmarks,
        levels.size() - static_cast<std::size_t>(std::ranges::count(levels, ChangeId())), encoder);
  }
  encode_value(record.value, encoder);
}

bool decode(std::string_view bytes, KeyRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kHistoryVersion) return false;
  const std::uint8_t flags = in.u8();
  record.deleted = (flags & kDeleted) != 0;
  record.create_revision = Revision(in.u64());
  record.modified.revision = Revision(in.u64());
  record.modified.number = in.u32();
  record.version = in.u64();
  decode_lease_or_deadline(in, flags & kExpires, record);
  record.time_ms = in.u64();
  record.changes = 0;
  record.landmarks = {};
  if ((flags & kCounted) != 0) {
    record.changes = in.u32();
    std::uint8_t levels = 0;
    if (!decode_landmarks(in, record.landmarks, levels)) return false;
  }
  return decode_value(in.rest(), flags & kReference, record.value) && in.complete() &&
         (flags & ~(kDeleted | kCounted | kReference | kExpires)) == 0;
}

void encode(const ChangeRecord& record, std::string& out) {
  const int flags =
      (record.deleted ? kDeleted : 0) | (record.landmark_levels != 0 ? kLandmark : 0) |
      (record.expires_ms != 0 ? kExpires : 0) |
      (record.replaced && record.replaced->expires_ms != 0 ? kReplacedExpires : 0) |
      flag_if_reference(record.value, kReference) |
      (record.replaced ? kExisted | flag_if_reference(record.replaced->value, kReplacedReference)
                       : 0);
  Encoder encoder = begin(out, kHistoryVersion);
  encoder.u8(static_cast<std::uint8_t>(flags))
      .u64(record.offset)
      .u64(record.clock_ms)
      .u64(record.time_ms)
      .u64(record.create_revision.value())
      .u64(record.previous.revision.value())
      .u32(record.previous.number)
      .u64(record.version)
      .u64(lease_or_deadline(record))
      .bytes(record.author)
      .bytes(record.key)
      .u32(record.value.is_inline() ? static_cast<std::uint32_t>(record.value.size())
                                    : kReferenceBytes);
  encode_value(record.value, encoder);
  if (record.landmark_levels != 0) {
    encode_landmarks(record.landmarks, record.landmark_levels, encoder);
  }
  if (!record.replaced) return;
  encoder.u64(record.replaced->create_revision.value())
      .u64(record.replaced->version)
      .u64(lease_or_deadline(*record.replaced))
      .u64(record.replaced->time_ms);
  encode_value(record.replaced->value, encoder);
}

bool decode(std::string_view bytes, ChangeRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kHistoryVersion) return false;
  const std::uint8_t flags = in.u8();
  record.deleted = (flags & kDeleted) != 0;
  record.offset = in.u64();
  record.clock_ms = in.u64();
  record.time_ms = in.u64();
  record.create_revision = Revision(in.u64());
  record.previous.revision = Revision(in.u64());
  record.previous.number = in.u32();
  record.version = in.u64();
  decode_lease_or_deadline(in, flags & kExpires, record);
  record.author = in.bytes();
  record.key = in.bytes();
  if (!decode_value(in.bytes(), flags & kReference, record.value)) return false;
  record.landmarks = {};
  record.landmark_levels = 0;
  if ((flags & kLandmark) != 0 && !decode_landmarks(in, record.landmarks, record.landmark_levels)) {
    return false;
  }
  record.replaced.reset();
  if ((flags & kExisted) != 0) {
    ReplacedRecord& replaced = record.replaced.emplace();
    replaced.create_revision = Revision(in.u64());
    replaced.version = in.u64();
    decode_lease_or_deadline(in, flags & kReplacedExpires, replaced);
    replaced.time_ms = in.u64();
    if (!decode_value(in.rest(), flags & kReplacedReference, replaced.value)) return false;
  }
  return in.complete() && (flags & ~(kDeleted | kExisted | kLandmark | kReference |
                                     kReplacedReference | kExpires | kReplacedExpires)) == 0;
}

void encode(const LeaseRecord& record, std::string& out) {
  const bool owned = !record.owner.empty();
  const bool timed = record.renewed_clock_ms != 0;
  Encoder encoder = begin(out, owned ? kOwnedLeaseVersion : kRecordVersion);
  const int flags = (record.session ? kSession : 0) | (timed ? kTimed : 0) |
                    (record.lost_at ? kLostAt : 0) |
                    (record.password_hash.empty() ? 0 : kHasPassword);
  encoder.u8(static_cast<std::uint8_t>(flags))
      .u64(static_cast<std::uint64_t>(record.ttl.count()))
      .u64(record.nonce)
      .u64(record.granted_at_ms)
      .u64(record.renewed_at.value())
      .u64(record.attached_keys)
      .u32(record.pid)
      .bytes(record.name)
      .bytes(record.host);
  if (owned) encoder.bytes(record.owner).u64(record.owner_added_at.value());
  if (timed) encoder.u64(record.renewed_clock_ms);
  if (record.lost_at) encoder.u64(record.lost_at->value());
  if (!record.password_hash.empty()) encoder.bytes(record.password_hash);
}

bool decode(std::string_view bytes, LeaseRecord& record) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  if (version != kRecordVersion && version != kOwnedLeaseVersion) return false;
  const std::uint8_t flags = in.u8();
  record.session = (flags & kSession) != 0;
  record.ttl = milliseconds(static_cast<milliseconds::rep>(in.u64()));
  record.nonce = in.u64();
  record.granted_at_ms = in.u64();
  record.renewed_at = Index(in.u64());
  record.attached_keys = in.u64();
  record.pid = in.u32();
  record.name = in.bytes();
  record.host = in.bytes();
  const bool owned = version == kOwnedLeaseVersion;
  record.owner = owned ? in.bytes() : std::string_view();
  record.owner_added_at = Index(owned ? in.u64() : 0);
  record.renewed_clock_ms = (flags & kTimed) != 0 ? in.u64() : 0;
  record.lost_at.reset();
  if ((flags & kLostAt) != 0) record.lost_at = Revision(in.u64());
  record.password_hash = (flags & kHasPassword) != 0 ? in.bytes() : std::string_view();
  return in.complete() && (flags & ~(kSession | kTimed | kLostAt | kHasPassword)) == 0;
}

std::optional<std::uint64_t> StoredLock::due_ms() const {
  if (stalled) return 0;
  if (delayed.empty()) return std::nullopt;
  return std::ranges::min(delayed, {}, &LockHolder::until_ms).until_ms;
}

void encode(const StoredLock& record, std::string& out) {
  const bool plain = record.permits == 1 && !record.due_ms() &&
                     std::ranges::none_of(record.holders, has_terms, &LockHolder::terms);
  const bool waits = std::ranges::any_of(record.delayed, &LockHolder::wait_ms);
  Encoder encoder = begin(out, plain   ? kLockVersion
                               : waits ? kLockWithWaitsVersion
                                       : kLockWithTermsVersion);
  encoder.u8(static_cast<std::uint8_t>(record.mode));
  encoder.u64(record.revision.value()).bytes(record.value);
  if (plain) return encode_lock_holders(record.holders, HolderFields::kPlain, encoder);
  encode_lock_holders(record.holders, HolderFields::kWithTerms, encoder);
  encoder.u32(record.permits).u8(record.stalled ? 1 : 0);
  encode_lock_holders(record.delayed, waits ? HolderFields::kAwaited : HolderFields::kDelayed,
                      encoder);
}

std::size_t lock_value_bytes(std::string_view bytes) {
  return Decoder(bytes.substr(2 + sizeof(std::uint64_t))).u32();
}

bool decode(std::string_view bytes, StoredLock& record) {
  Decoder in(bytes);
  record = {};
  const std::uint8_t version = in.u8();
  if (version < kLockVersion || version > kLockWithWaitsVersion) return false;
  if (!decode_mode(in.u8(), record.mode)) return false;
  record.revision = Revision(in.u64());
  record.value = in.bytes();
  if (version == kLockVersion) {
    record.holders = decode_lock_holders(in, HolderFields::kPlain, record.mode);
    return in.complete();
  }
  record.holders = decode_lock_holders(in, HolderFields::kWithTerms, record.mode);
  record.permits = in.u32();
  record.stalled = in.u8() == 1;
  record.delayed = decode_lock_holders(
      in, version == kLockWithWaitsVersion ? HolderFields::kAwaited : HolderFields::kDelayed,
      record.mode);
  return in.complete();
}

void encode(const LockWaiter& record, std::string& out) {
  const bool with_terms = has_terms(record.terms);
  Encoder encoder = begin(out, with_terms ? kWaiterWithTermsVersion : kRecordVersion);
  encoder.u64(record.lease.value()).u64(record.since_ms);
  encoder.u8(static_cast<std::uint8_t>(record.terms.mode));
  if (with_terms) encode_terms(record.terms, encoder);
  encoder.rest(record.value);
}

std::size_t waiter_value_bytes(std::string_view bytes) {
  const std::string_view head = bytes.substr(0, 64);  // has all that precedes the value
  return bytes.size() - head.size() + read_record<LockWaiter>(Table::kLocks, {}, head).value.size();
}

bool decode(std::string_view bytes, LockWaiter& record) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  if (version != kRecordVersion && version != kWaiterWithTermsVersion) return false;
  record.lease = LeaseId(in.u64());
  record.since_ms = in.u64();
  record.terms = {};
  if (!decode_mode(in.u8(), record.terms.mode)) return false;
  if (version == kWaiterWithTermsVersion) decode_terms(in, record.terms);
  record.value = in.rest();
  return in.complete();
}

void encode(const LockSet& record, std::string& out) {
  Encoder encoder = begin(out);
  encoder.u32(static_cast<std::uint32_t>(record.names.size()));
  for (const LockName& name : record.names) encoder.bytes(name.name);
}

bool decode(std::string_view bytes, LockSet& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.names.clear();
  for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
    record.names.push_back({.election = false, .name = std::string(in.bytes())});
  }
  return in.complete();
}

void encode(const MemberRecord& record, std::string& out) {
  const bool has_url = !record.client_url.empty();
  Encoder encoder = begin(out, has_url ? kMemberWithUrlVersion : kRecordVersion);
  encoder.bytes(record.name).bytes(record.peer_address).bytes(record.client_address);
  if (has_url) encoder.bytes(record.client_url);
}

bool decode(std::string_view bytes, MemberRecord& record) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  if (version != kRecordVersion && version != kMemberWithUrlVersion) return false;
  record.name = in.bytes();
  record.peer_address = in.bytes();
  record.client_address = in.bytes();
  record.client_url = version == kMemberWithUrlVersion ? in.bytes() : std::string_view();
  return in.complete();
}

void encode(const Meta& record, std::string& out) {
  begin(out, kHistoryVersion)
      .u64(record.applied.term.value())
      .u64(record.applied.index.value())
      .u64(record.digest)
      .u64(record.revision.value())
      .u64(record.compacted.value())
      .u64(record.epoch)
      .u64(record.last_sequential)
      .u64(record.last_lease.value())
      .u64(record.leases)
      .u64(record.change_bytes)
      .u16(record.level)
      .u64(record.clock_ms)
      .u64(record.time_ms)
      .u64(record.raised_ms);
}

bool decode(std::string_view bytes, Meta& record) {
  Decoder in(bytes);
  if (in.u8() != kHistoryVersion) return false;
  record.applied.term = Term(in.u64());
  record.applied.index = Index(in.u64());
  record.digest = in.u64();
  record.revision = Revision(in.u64());
  record.compacted = Revision(in.u64());
  record.epoch = in.u64();
  record.last_sequential = in.u64();
  record.last_lease = LeaseId(in.u64());
  record.leases = in.u64();
  record.change_bytes = in.u64();
  record.level = in.u16();
  record.clock_ms = in.u64();
  record.time_ms = in.u64();
  record.raised_ms = in.u64();
  return in.complete();
}

void encode(const RestoredRecord& record, std::string& out) {
  begin(out).u16(record.level).u64(record.skip);
}

bool decode(std::string_view bytes, RestoredRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.level = in.u16();
  record.skip = in.u64();
  return in.complete();
}

void encode(const RestoredAtRecord& record, std::string& out) {
  begin(out).u64(record.revision);
}

bool decode(std::string_view bytes, RestoredAtRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.revision = in.u64();
  return in.complete();
}

void encode(const ConfigurationRecord& record, std::string& out) {
  begin(out).u64(record.at.term.value()).u64(record.at.index.value()).rest(record.payload);
}

bool decode(std::string_view bytes, ConfigurationRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.at.term = Term(in.u64());
  record.at.index = Index(in.u64());
  record.payload = in.rest();
  return in.complete();
}

void encode(const MembersRecord& record, std::string& out) {
  begin(out).u64(record.at.value());
}

bool decode(std::string_view bytes, MembersRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.at = Index(in.u64());
  return in.complete();
}

void encode(const BackupRecord& record, std::string& out) {
  begin(out).u64(record.completed_ms);
}

void encode(const SettingRecord& record, std::string& out) {
  begin(out).rest(record.value);
}

bool decode(std::string_view bytes, SettingRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.value = in.rest();
  return in.ok();
}

bool decode(std::string_view bytes, BackupRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.completed_ms = in.u64();
  return in.complete();
}

void encode(const AlarmsRecord& record, std::string& out) {
  Encoder encoder = begin(out);
  encoder.u32(static_cast<std::uint32_t>(record.raised.size()));
  for (const Alarm& alarm : record.raised) {
    encoder.u64(alarm.member.value()).u8(static_cast<std::uint8_t>(alarm.kind));
  }
}

bool decode(std::string_view bytes, AlarmsRecord& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.raised.clear();
  for (std::uint32_t left = in.u32(); left > 0 && in.ok(); --left) {
    Alarm& alarm = record.raised.emplace_back();
    alarm.member = MemberId(in.u64());
    alarm.kind = static_cast<Alarm::Kind>(in.u8());
    if (alarm.kind > Alarm::Kind::kCorrupt) return false;
  }
  return in.complete();
}

void encode(const LeaseTime& record, std::string& out) {
  begin(out).u64(record.started_ms).u64(record.resumed_ms).u64(record.offset_ms);
}

bool decode(std::string_view bytes, LeaseTime& record) {
  Decoder in(bytes);
  if (in.u8() != kRecordVersion) return false;
  record.started_ms = in.u64();
  record.resumed_ms = in.u64();
  record.offset_ms = in.u64();
  return in.complete();
}

void unreadable_record(Table table, std::string_view key) {
  check_failed(__FILE__, __LINE__, "the tables return what was put into them",
               fmt::format("a record of table {} cannot be read: the data is damaged, or was "
                           "written by a newer version; key of {} bytes",
                           static_cast<int>(table), key.size()));
}

ChangeKey::ChangeKey(ChangeId id) {
  const std::uint64_t revision = internal::to_order(id.revision.value(), std::endian::big);
  const std::uint32_t number = internal::to_order(id.number, std::endian::big);
  std::memcpy(bytes_.data(), &revision, sizeof(revision));
  std::memcpy(bytes_.data() + sizeof(revision), &number, sizeof(number));
}

ChangeId change_id(std::string_view table_key) {
  KeyDecoder in(table_key);
  ChangeId id;
  id.revision = Revision(in.u64());
  id.number = in.u32();
  if (!in.complete()) unreadable_record(Table::kChanges, table_key);
  return id;
}

std::string number_key(std::uint64_t number) {
  std::string key;
  KeyEncoder(key).u64(number);
  return key;
}

std::uint64_t number_of_key(std::string_view table_key) {
  return KeyDecoder(table_key).u64();
}

std::string holding_key(LeaseId lease, HoldingKind kind, std::string_view name) {
  std::string key;
  key.reserve(sizeof(std::uint64_t) + 1 + name.size());
  KeyEncoder(key).u64(lease.value()).u8(static_cast<std::uint8_t>(kind)).rest(name);
  return key;
}

std::string_view holding_name(std::string_view table_key) {
  KeyDecoder in(table_key);
  in.u64();
  in.u8();
  return in.rest();
}

std::string lock_key(const LockName& name) {
  std::string key;
  key.reserve(1 + name.name.size());
  KeyEncoder(key).u8(name.election ? 1 : 0).rest(name.name);
  return key;
}

LockName lock_of_key(std::string_view table_key) {
  KeyDecoder in(table_key);
  LockName name;
  name.election = in.u8() == 1;
  name.name = in.rest();
  return name;
}

std::string claims_prefix(const LockName& name) {
  std::string key;
  key.reserve(name.name.size() + 3 + kClaimSuffixBytes);
  key += static_cast<char>(kFirstClaimSpace + (name.election ? 1 : 0));
  // The escaping keeps the order of names, and no encoded name is a prefix of another.
  for (const char byte : name.name) {
    key += byte;
    if (byte == '\0') key += '\xff';
  }
  return key.append(2, '\0');
}

std::string claim_suffix(ClaimId claim) {
  std::string suffix;
  KeyEncoder(suffix).u8(claim.holds ? 0 : 1).u64(claim.number);
  return suffix;
}

std::string claim_key(const LockName& name, ClaimId claim) {
  return claims_prefix(name) + claim_suffix(claim);
}

LockName lock_of_claim_key(std::string_view table_key) {
  LockName name{.election = table_key.front() != kFirstClaimSpace, .name = {}};
  for (std::size_t i = 1; i + 1 < table_key.size(); ++i) {
    if (table_key[i] == '\0' && table_key[i + 1] == '\0') return name;
    name.name += table_key[i];
    if (table_key[i] == '\0') ++i;
  }
  unreadable_record(Table::kLocks, table_key);
}

ClaimId claim_id(std::string_view suffix) {
  KeyDecoder in(suffix);
  const std::uint8_t standing = in.u8();
  const ClaimId claim{standing == 0, in.u64()};
  if (!in.complete() || standing > 1) unreadable_record(Table::kLocks, suffix);
  return claim;
}

}  // namespace coord::service
