#include "service/state/removals.h"

#include <algorithm>
#include <deque>
#include <utility>
#include <vector>

#include "raft/base/limits.h"
#include "service/state/encoding.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kRemovalVersion = 1;
constexpr std::uint8_t kExpiredRemovalVersion = 2;  // the same fields
constexpr std::uint8_t kShardRemovalVersion = 3;    // and the shard
constexpr std::uint8_t kKilledRemovalVersion = 4;   // and the wait and user, without the shard
constexpr std::string_view kRemovalPrefix = "removal ";
// A finished removal, by the revision of its last batch and its number.
constexpr std::string_view kSpanPrefix = "span ";
constexpr int kSpansCompactedMax = 16;  // by one command
// A removal's number is the entry's index, followed by this many bits for a counter.
constexpr int kNumberBits = 16;
// A batch of a removal that is not atomic anyway ends at this many bytes: their change_cost() or,
// at kEtcdLevel and only for a range, the keys and values. Part of what a log entry means.
constexpr std::size_t kRemovalBatchBytes = 1 * limits::kMiB;

std::string removal_key(std::uint64_t number) {
  return std::string(kRemovalPrefix) + number_key(number);
}

std::string span_key(Revision last) {
  return std::string(kSpanPrefix) + number_key(last.value());
}

std::string encode(const Removal& removal) {
  std::string record;
  const std::uint8_t version = removal.delay.wait_ms != 0 ? kKilledRemovalVersion
                               : removal.delay.starts     ? kExpiredRemovalVersion
                                                          : kRemovalVersion;
  Encoder(record)
      .u8(removal.shard ? kShardRemovalVersion : version)
      .u64(removal.lease.value())
      .u8(static_cast<std::uint8_t>(removal.kind))
      .bytes(removal.begin)
      .bytes(removal.end)
      .bytes(removal.next)
      .u64(removal.as_of.value())
      .u64(removal.deleted)
      .u8(removal.guard.election ? 1 : 0)
      .bytes(removal.guard.name)
      .u64(removal.token.value())
      .bytes(removal.author)
      .u64(removal.session.value())
      .u64(removal.sequence.value())
      .u64(removal.last_batch.value());
  if (removal.shard) Encoder(record).u32(*removal.shard);
  if (version == kKilledRemovalVersion)
    Encoder(record).u32(removal.delay.wait_ms).u64(removal.delay.user);
  return record;
}

bool decode(std::string_view bytes, Removal& removal) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  removal.delay.starts = version == kExpiredRemovalVersion;
  if (version < kRemovalVersion || version > kKilledRemovalVersion) return false;
  removal.lease = LeaseId(in.u64());
  removal.kind = static_cast<KeyRange::Kind>(in.u8());
  removal.begin = in.bytes();
  removal.end = in.bytes();
  removal.next = in.bytes();
  removal.as_of = Revision(in.u64());
  removal.deleted = in.u64();
  removal.guard.election = in.u8() == 1;
  removal.guard.name = in.bytes();
  removal.token = LockToken(in.u64());
  removal.author = in.bytes();
  removal.session = LeaseId(in.u64());
  removal.sequence = Sequence(in.u64());
  removal.last_batch = Index(in.u64());
  if (version == kShardRemovalVersion) removal.shard = in.u32();
  if (version == kKilledRemovalVersion) removal.delay = {true, in.u32(), in.u64()};
  return in.complete() && removal.kind <= KeyRange::Kind::kToEnd;
}

Error finished_already() {
  Error error =
      make_error(ErrorCode::kReplyDiscarded,
                 "the delete completed, but the number of deleted keys is no longer known");
  error.outcome = Outcome::kApplied;
  return error;
}

Error stopped(Error error, std::uint64_t deleted) {
  error.message += fmt::format("; {} keys had been deleted by then", deleted);
  error.outcome = Outcome::kUnknown;
  return error;
}

Status check_outside(const Removal& removal, const KeyRange& range, Revision revision) {
  const auto deleted = to_interval(removal.range());
  const auto read = to_interval(range);
  const auto precedes = [](const RuleInterval& a, const RuleInterval& b) {
    return !a.end.empty() && a.end <= b.begin;
  };
  if (!removal.lease.is_zero() || revision <= removal.as_of || !deleted || !read ||
      precedes(*deleted, *read) || precedes(*read, *deleted)) {
    return Status::success();
  }
  Error error = make_error(ErrorCode::kInvalidArgument,
                           "revision {} is in the middle of a large delete, and has only some of "
                           "its keys: revision {} is the last one before that delete",
                           revision, removal.as_of);
  error.cause = ErrorCause::kPartialDelete;
  error.revision = removal.as_of;
  return error;
}

}  // namespace

std::optional<Removal> stored_removal(const Tables& tables, std::uint64_t number) {
  const auto bytes = tables.get(Table::kMeta, removal_key(number));
  Removal removal;
  return bytes && decode(*bytes, removal) ? std::optional(std::move(removal)) : std::nullopt;
}

Removals::Removals(const TreeWriter::Parts& tree, LeaseTable& leases, Locks& locks, Groups& groups,
                   Sessions& sessions)
    : tree_(tree),
      writer_(tree.tables),
      keys_(tree.keys),
      leases_(leases),
      locks_(locks),
      groups_(groups),
      sessions_(sessions) {
  load();
}

void Removals::load() {
  const auto at = writer_.tables().seek(Table::kMeta, kRemovalPrefix);
  for (; at->valid() && at->key().starts_with(kRemovalPrefix); at->next()) {
    Removal removal;
    if (!decode(at->value(), removal)) unreadable_record(Table::kMeta, at->key());
    removals_.emplace(number_of_key(at->key().substr(kRemovalPrefix.size())), std::move(removal));
  }
}

void Removals::save(std::uint64_t number, const Removal& removal) {
  writer_.put(Table::kMeta, removal_key(number), encode(removal));
}

// Assigns a number that has never been used, even across restarts.
Unfinished Removals::add(Removal removal, Index at) {
  removal.last_batch = at;
  const std::uint64_t first = at.value() << kNumberBits;
  const std::uint64_t next = removals_.empty() ? 0 : removals_.rbegin()->first + 1;
  const std::uint64_t number = std::max(first, next);
  save(number, removal);
  removals_.emplace(number, std::move(removal));
  return {number};
}

std::variant<DeleteResult, Unfinished> Removals::erase(Removal range, Index at) {
  range.as_of = keys_.revision();
  range.next = range.begin;
  if (erase_range_batch(range)) return DeleteResult{.deleted = range.deleted, .previous = {}};
  return add(std::move(range), at);
}

std::optional<Unfinished> Removals::erase(const LeaseRecord& ended, LeaseEnd how, Index at,
                                          std::uint64_t now_ms) {
  // If everything fits in one entry, keys go before locks: existing logs depend on that order.
  // Otherwise locks go first, so that waiters need not wait until all keys are deleted.
  const bool fits_one_entry = ended.attached_keys <= keys_.changes_left();
  Removal removal{.lease = ended.id};
  if (how == LeaseEnd::kExpired && keys_.level() >= kLockTermsLevel) removal.delay = kOwnDelay;
  if (how == LeaseEnd::kKilled) removal.delay = Delay::awaiting(ended.ttl, ended.owner);
  const std::size_t erased = fits_one_entry ? erase_keys(removal, ended.attached_keys) : 0;
  leave_locks(removal, now_ms);
  if (erased == ended.attached_keys && leases_.claim_count(ended.id) == 0) return std::nullopt;
  if (!fits_one_entry) {
    keys_.limit_bytes(kRemovalBatchBytes);
    erase_keys(removal, keys_.changes_left());
  }
  return add(std::move(removal), at);
}

bool Removals::let_go(LeaseId lease, LeaseEnd how, std::uint64_t now_ms) {
  if (how == LeaseEnd::kKilled) return false;
  const bool had_locks = locks_.let_go(lease, how, now_ms);
  return groups_.let_go(lease, how) || had_locks;
}

std::optional<AwaitedLease> Removals::next_awaited(LeaseId from) const {
  const auto of_locks = locks_.next_awaited(from);
  const auto of_groups = groups_.next_awaited(from);
  return of_locks && of_groups ? std::min(of_locks, of_groups) : of_locks ? of_locks : of_groups;
}

void Removals::reply_to(const Unfinished& removal, const RequestNumber& request) {
  Removal& asked = removals_.at(removal.number);
  asked.session = request.session;
  asked.sequence = request.sequence;
  save(removal.number, asked);
}

WriteResult Removals::run_next_batch(const Unfinished& removal, Index at, std::uint64_t now_ms) {
  const auto found = removals_.find(removal.number);
  if (found == removals_.end()) return {keys_.revision(), finished_already()};
  Removal& next = found->second;
  next.last_batch = at;
  keys_.limit_bytes(kRemovalBatchBytes);
  WriteResult result;
  const Status guarded = check_guard(next);
  if (!guarded.ok()) {
    result.value = stopped(guarded.error(), next.deleted);
  } else if (!(next.lease.is_zero() ? erase_range_batch(next) : erase_lease_batch(next, now_ms))) {
    save(removal.number, next);
    return {keys_.revision(), removal};
  } else if (next.lease.is_zero()) {
    result.value = DeleteResult{.deleted = next.deleted, .previous = {}};
  } else {
    result.value = LeaseRevokeResult();
  }
  result.revision = keys_.revision();
  sessions_.replace(next.session, next.sequence, result);
  if (next.lease.is_zero() && keys_.level() >= kDeleteSpansLevel) {
    const Removal span{
        .kind = next.kind, .begin = next.begin, .end = next.end, .as_of = next.as_of};
    writer_.put(Table::kMeta, span_key(result.revision) + number_key(removal.number), encode(span));
  }
  writer_.erase(Table::kMeta, removal_key(removal.number));
  removals_.erase(found);
  return result;
}

Status Removals::check_whole(const KeyRange& range, Revision revision) const {
  // One key is whole at any revision. The read itself refuses a revision that it lacks.
  if (range.kind == KeyRange::Kind::kSingle || revision < keys_.compacted() ||
      revision > keys_.revision()) {
    return Status::success();
  }
  const auto at = writer_.tables().seek(Table::kMeta, span_key(revision.next()));
  for (; at->valid() && at->key().starts_with(kSpanPrefix); at->next()) {
    Removal span;
    if (!decode(at->value(), span)) unreadable_record(Table::kMeta, at->key());
    if (Status status = check_outside(span, range, revision); !status.ok()) return status;
  }
  for (const auto& [number, removal] : removals_) {
    if (Status status = check_outside(removal, range, revision); !status.ok()) return status;
  }
  return Status::success();
}

void Removals::compact_spans() {
  if (keys_.level() < kDeleteSpansLevel) return;
  const std::string kept = span_key(keys_.compacted().next());
  for (int i = 0; i < kSpansCompactedMax; ++i) {
    const auto at = writer_.tables().seek(Table::kMeta, kSpanPrefix);
    if (!at->valid() || at->key() >= kept) return;
    writer_.erase(Table::kMeta, std::string(at->key()));
  }
}

Status Removals::check_guard(const Removal& removal) const {
  if (removal.token.is_zero()) return Status::success();
  if (removal.shard) return groups_.check_guard(removal.guard.name, *removal.shard, removal.token);
  return locks_.check_guard(removal.guard, removal.token);
}

bool Removals::covers(const Removal& removal, std::string_view key, const KeyRecord& record) const {
  if (!removal.lease.is_zero()) return removal.lease == record.lease;
  return removal.range().contains(key) && record.modified.revision <= removal.as_of &&
         check_guard(removal).ok();
}

const Removal* Removals::take_early(std::string_view key) {
  const auto record = key.empty() || is_reserved(key) ? std::nullopt : keys_.find(key);
  if (!record) return nullptr;
  for (auto& [number, removal] : removals_) {
    if (!covers(removal, key, *record)) continue;
    if (removal.lease.is_zero()) {
      ++removal.deleted;
      save(number, removal);
    }
    return &removal;
  }
  return nullptr;
}

std::size_t Removals::early_cost(std::string_view key) const {
  const auto record = keys_.find(key);
  const auto is_covered = [&](const auto& one) { return covers(one.second, key, *record); };
  return record && std::ranges::any_of(removals_, is_covered) ? change_cost(key, *record) : 0;
}

bool Removals::has(LeaseId lease) const {
  return std::ranges::any_of(removals_, [&](const auto& one) { return one.second.lease == lease; });
}

// Returns true if this was the last batch.
bool Removals::erase_range_batch(Removal& removal) {
  const std::size_t bytes_max = keys_.level() >= kEtcdLevel ? kRemovalBatchBytes : SIZE_MAX;
  // The first batch looks further: a range that it can finish is deleted atomically.
  const bool is_first = removal.last_batch.is_zero();
  std::vector<std::string> keys;
  std::size_t fitting = 0;  // of `keys`, within bytes_max
  bool finished = true;
  {
    LiveKeys live(keys_.tables(), removal.range(),
                  {.from = removal.next,
                   .scan_max = keys_.scan_max(),
                   .skip_reserved = keys_.deletes_skip_reserved()});
    for (std::size_t bytes = 0; live.valid() && keys.size() < keys_.changes_left(); live.next()) {
      if (bytes >= (is_first ? keys_.bytes_left() : bytes_max)) break;
      if (is_reserved(live.key()) || live.record().modified.revision > removal.as_of) continue;
      keys.emplace_back(live.key());
      if (bytes < bytes_max) ++fitting;
      bytes += keys_.counts_bytes() ? change_cost(live.key(), live.record())
                                    : live.key().size() + live.record().value.size();
    }
    if (live.valid() || live.hit_limit()) {
      finished = false;
      removal.next = fitting < keys.size() ? std::string_view(keys[fitting]) : live.key();
      keys.resize(fitting);
    }
  }
  for (const std::string& key : keys) keys_.erase(key);
  keys_.finish();
  removal.deleted += keys.size();
  return finished;
}

bool Removals::erase_lease_batch(Removal& removal, std::uint64_t now_ms) {
  leave_locks(removal, now_ms);
  const std::size_t max = keys_.changes_left();
  return erase_keys(removal, max) < max && keys_.bytes_left() > 0 &&
         leases_.claim_count(removal.lease) == 0;
}

std::size_t Removals::erase_keys(Removal& removal, std::size_t max) {
  constexpr std::size_t kListedMax = 512;  // at a time, because long keys end a batch early
  std::deque<std::string> erased;
  TreeWriter tree(tree_);
  for (bool more = true; more && erased.size() < max && keys_.bytes_left() > 0;) {
    const std::size_t wanted = std::min(kListedMax, max - erased.size());
    std::vector<std::string> keys = leases_.keys(removal.lease, wanted, removal.next);
    more = keys.size() == wanted;
    for (std::size_t i = 0; i < keys.size() && keys_.bytes_left() > 0; ++i) {
      if (is_node_key(keys[i])) tree.remove_ephemeral(keys[i]);
      keys_.erase(erased.emplace_back(std::move(keys[i])));
    }
    if (!erased.empty()) removal.next = erased.back();
  }
  tree.finish();
  return erased.size();
}

void Removals::leave_locks(const Removal& removal, std::uint64_t now_ms) {
  for (const LockName& name : leases_.claims(removal.lease, keys_.changes_left())) {
    if (keys_.changes_left() == 0) return;
    locks_.leave(name, removal.lease, removal.delay, now_ms);
  }
  groups_.drop(removal.lease, removal.delay);
}

}  // namespace coord::service
