// The records of groups in Table::kLocks, in the notation of records.h:
//
//   space u8 (5), 0 u64, name rest ->
//       version u8, shards u32, slots u32, is due u8, due u64 (ms)
//   space u8 (6), lease u64, name rest ->
//       version u8, delay u32 (ms), leaving u8,
//       in version 2: share u64, return within u32 (ms), standby since u64
//   space u8 (7), page u64, name rest ->
//       version u8, slots u32 times owner u64, token u64, wanted at u64 (ms), until u64 (ms),
//       wanted u8, mirrored u8,
//       from version 2: share u64, waits until u64 (ms), trouble u8, since u64 (ms), reason bytes,
//       from version 3: failed token u64, first u64 (ms), last u64 (ms), lender u64, failed at u64,
//       moves u8,
//       in version 4: former owner u64, wait u32 (ms), delay u32 (ms), user u64
//   space u8 (8), share u64, name rest ->
//       version u8, user added at u64, id rest
//
// Version 2 is written only for a record with a share or a mark, so only from level 6 on.
// Version 3 is written only for a page with a setback, so only from level 7 on.
// Version 4 is written only for a page with a former owner, so only from level 10 on.
// A slot without a record is free. A worker's value is only in its mirror key.
#include <algorithm>

#include "service/state/encoding.h"
#include "service/state/groups/groups.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kGroupRecordVersion = 1;
constexpr std::uint8_t kSharesVersion = 2;
constexpr std::uint8_t kSetbacksVersion = 3;
constexpr std::uint8_t kFormerOwnersVersion = 4;
constexpr char kShardPageSpace = kGroupSpace + 2;
constexpr char kShareSpace = kGroupSpace + 3;
// Pages keep the number of writes small when thousands of holds end at once.
constexpr std::size_t kPageSlots = 32;

std::string group_table_key(char space, std::uint64_t number, const GroupRecord& group) {
  return space + number_key(number) + group.name;
}

std::string encode_shard_page(const GroupRecord& group, std::size_t page) {
  auto number = static_cast<std::uint32_t>(page * kPageSlots);
  const std::size_t count = std::min(kPageSlots, group.slots.size() - number);
  const auto shards = std::span(group.slots).subspan(number, count);
  auto mark = group.marks.lower_bound(number);
  const bool has_former = std::ranges::any_of(
      shards, [](const ShardRecord& shard) { return !shard.former.lease.is_zero(); });
  const bool has_setback = has_former || std::ranges::any_of(shards, [](const ShardRecord& shard) {
                             return !shard.setback.failures.token.is_zero();
                           });
  const bool extended = has_setback || std::ranges::any_of(shards, &ShardRecord::share) ||
                        (mark != group.marks.end() && mark->first < number + count);
  const ShardMark unmarked;
  std::string record;
  Encoder out(record);
  out.u8(has_former    ? kFormerOwnersVersion
         : has_setback ? kSetbacksVersion
         : extended    ? kSharesVersion
                       : kGroupRecordVersion);
  out.u32(static_cast<std::uint32_t>(count));
  for (const ShardRecord& shard : shards) {
    out.u64(shard.owner.value()).u64(shard.token.value());
    out.u64(shard.wanted_at_ms).u64(shard.until_ms).u8(shard.wanted).u8(shard.mirrored);
    if (!extended) continue;
    const bool is_marked = mark != group.marks.end() && mark->first == number;
    const ShardMark& own = is_marked ? (mark++)->second : unmarked;
    out.u64(shard.share).u64(shard.waits_until_ms);
    out.u8(static_cast<std::uint8_t>(own.trouble)).u64(own.since_ms).bytes(own.reason);
    ++number;
    if (!has_setback) continue;
    const auto& [failures, lender, failed_at, moves] = shard.setback;
    out.u64(failures.token.value()).u64(failures.first_ms).u64(failures.last_ms);
    out.u64(lender.value()).u64(failed_at.value()).u8(moves);
    const FormerOwner& former = shard.former;
    if (has_former)
      out.u64(former.lease.value()).u32(former.wait_ms).u32(former.delay_ms).u64(former.user);
  }
  return record;
}

bool decode_shard_page(Decoder& in, std::uint8_t version, std::size_t page, GroupRecord& group) {
  const std::size_t end = page * kPageSlots + in.u32();
  if (end > group.slots.size()) return false;
  for (std::size_t number = page * kPageSlots; number < end; ++number) {
    ShardRecord& shard = group.slots[number];
    shard.owner = LeaseId(in.u64());
    shard.token = LockToken(in.u64());
    shard.wanted_at_ms = in.u64();
    shard.until_ms = in.u64();
    shard.wanted = in.u8() == 1;
    shard.mirrored = in.u8() == 1;
    if (version >= kSharesVersion) {
      shard.share = in.u64();
      shard.waits_until_ms = in.u64();
      const ShardMark mark{schema::ShardTrouble{in.u8()}, in.u64(), std::string(in.bytes())};
      if (mark.trouble != schema::ShardTrouble::NONE) {
        group.marks.emplace(static_cast<std::uint32_t>(number), mark);
      }
    }
    if (version >= kSetbacksVersion) {
      shard.setback = {.failures = {LockToken(in.u64()), in.u64(), in.u64()},
                       .lender = LeaseId(in.u64()),
                       .failed_at = LeaseId(in.u64()),
                       .moves = in.u8()};
    }
    if (version == kFormerOwnersVersion)
      shard.former = {LeaseId(in.u64()), in.u32(), in.u32(), in.u64()};
    if (shard.owner.is_zero()) continue;
    const auto worker = group.workers.find(shard.owner);
    if (worker == group.workers.end()) return false;
    worker->second.shards.insert(static_cast<std::uint32_t>(number));
    if (shard.wanted) ++worker->second.wanted;
  }
  return true;
}

}  // namespace

void Groups::load() {
  const auto at = writer_.tables().seek(Table::kLocks, std::string_view(&kGroupSpace, 1));
  for (; at->valid() && at->key().front() < kJobSpace; at->next()) {
    if (!load_record(at->key(), at->value())) unreadable_record(Table::kLocks, at->key());
  }
  for (const auto& [name, group] : groups_) {
    for (std::uint32_t number = 0; number < group.shard_count; ++number) {
      const LeaseId former = group.slots[number].former.lease;
      if (!former.is_zero()) stopping_.emplace(former, name, number);
    }
  }
}

bool Groups::load_record(std::string_view table_key, std::string_view bytes) {
  KeyDecoder key(table_key);
  const auto space = static_cast<char>(key.u8());
  const std::uint64_t number = key.u64();
  const std::string name(key.rest());
  GroupRecord& group = groups_[name];
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  const std::uint8_t newest = space == kShardPageSpace ? kFormerOwnersVersion : kSharesVersion;
  if (version < kGroupRecordVersion || version > newest) return false;
  if (space == kGroupSpace) {
    group.name = name;
    group.shard_count = in.u32();
    const std::uint32_t slots = in.u32();
    if (slots < group.shard_count || slots > limits::kGroupShardsMax) return false;
    group.slots.resize(slots);
    slot_count_ += slots;
    const bool is_due = in.u8() == 1;
    const std::uint64_t due_ms = in.u64();
    if (is_due) schedule(group, due_ms);
  } else if (space == kWorkerSpace) {
    WorkerRecord& worker = group.workers[LeaseId(number)];
    worker.delay_ms = in.u32();
    worker.leaving = in.u8() == 1;
    if (version == kSharesVersion) {
      worker.share = in.u64();
      worker.return_within_ms = in.u32();
      worker.standby_since = in.u64();
    }
    leases_.count_claim(LeaseId(number));
  } else if (space == kShareSpace) {
    ShareRecord& share = group.shares[number];
    share.user_added_at = Index(in.u64());
    share.id = in.rest();
  } else if (space != kShardPageSpace || !decode_shard_page(in, version, number, group)) {
    return false;
  }
  return in.complete() && !group.name.empty();
}

ShardRecord& Groups::change(GroupRecord& group, std::uint32_t number) {
  group.unsaved_pages.insert(number / kPageSlots);
  return group.slots[number];
}

void Groups::save(GroupRecord& group) {
  std::string record;
  Encoder(record)
      .u8(kGroupRecordVersion)
      .u32(group.shard_count)
      .u32(static_cast<std::uint32_t>(group.slots.size()))
      .u8(group.due_ms.has_value())
      .u64(group.due_ms.value_or(0));
  writer_.put(Table::kLocks, group_table_key(kGroupSpace, 0, group), record);
  for (const std::size_t page : std::exchange(group.unsaved_pages, {})) {
    writer_.put(Table::kLocks, group_table_key(kShardPageSpace, page, group),
                encode_shard_page(group, page));
  }
}

void Groups::save_worker(const GroupRecord& group, LeaseId lease) {
  const std::string key = group_table_key(kWorkerSpace, lease.value(), group);
  const auto found = group.workers.find(lease);
  if (found == group.workers.end()) return writer_.erase(Table::kLocks, key);
  const WorkerRecord& worker = found->second;
  std::string record;
  Encoder out(record);
  out.u8(worker.share != 0 ? kSharesVersion : kGroupRecordVersion);
  out.u32(worker.delay_ms).u8(worker.leaving);
  if (worker.share != 0)
    out.u64(worker.share).u32(worker.return_within_ms).u64(worker.standby_since);
  writer_.put(Table::kLocks, key, record);
}

void Groups::save_share(const GroupRecord& group, ShareId share) {
  const std::string key = group_table_key(kShareSpace, share, group);
  const auto found = group.shares.find(share);
  if (found == group.shares.end()) return writer_.erase(Table::kLocks, key);
  std::string record;
  Encoder(record)
      .u8(kSharesVersion)
      .u64(found->second.user_added_at.value())
      .rest(found->second.id);
  writer_.put(Table::kLocks, key, record);
}

void Groups::erase(const GroupRecord& group) {
  writer_.erase(Table::kLocks, group_table_key(kGroupSpace, 0, group));
  for (std::size_t page = 0; page * kPageSlots < group.slots.size(); ++page) {
    writer_.erase(Table::kLocks, group_table_key(kShardPageSpace, page, group));
  }
  slot_count_ -= group.slots.size();
  groups_.erase(groups_.find(group.name));
}

}  // namespace coord::service
