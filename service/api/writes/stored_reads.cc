#include "service/api/writes/stored_reads.h"

#include <algorithm>
#include <utility>

#include "service/state/command_reader.h"
#include "service/state/limits.h"
#include "service/state/removals.h"

namespace coord::service {

void StoredReads::add(const CallPlan& plan, std::span<const WritePlan> writes) {
  left_ = plan.reads().first(writes.back().reads.end).subspan(writes.front().reads.begin);
  for (const WritePlan& write : writes) {
    if (write.form.ok()) records_ += write.nodes;
    if (write.release != WritePlan::Release::kLease) continue;
    const auto lease = state_.lease_without_locks(LeaseId(write.message.getLeaseRevoke()));
    if (lease) records_ += lease->attached_keys;
  }
}

Scheduler::Slice StoredReads::advance(const SliceTimer& timer) {
  const std::size_t bytes_before = bytes_;
  std::size_t records = 0;
  while (!done() && records < kBulkRecords && (records == 0 || !timer.is_over())) {
    records += 1 + read_next(timer);
  }
  return {.done = done(), .records = records, .bytes = bytes_ - bytes_before};
}

// Returns how many records were read.
std::size_t StoredReads::read_next(const SliceTimer& timer) {
  static const ItemSink kDiscard = [](const ItemView&) {};
  const PlannedRead& wanted = left_.front();
  const RangeQuery query{.range = wanted.range,
                         .revision = wanted.revision,
                         .limit = wanted.limit == 0 ? 0 : wanted.limit - items_,
                         .cursor = cursor_,
                         .keys_only = wanted.keys_only || !options_.reads_values,
                         .count_only = wanted.count_only,
                         .skip_reserved = wanted.skip_reserved,
                         .scan_max = kBulkRecords,
                         .resume = resume_,
                         .sink = &kDiscard,
                         .timer = &timer};
  auto read = state_.range(query);
  RangeResult found = read ? std::move(*read) : RangeResult();
  // One record of a single key is in proportion to the request.
  records_ += found.scanned - (read && query.range.kind == KeyRange::Kind::kSingle ? 1 : 0);
  bytes_ += found.sunk_bytes + (query.keys_only && !wanted.keys_only ? found.value_bytes : 0);
  items_ += found.sunk_items;
  if (found.more && (wanted.limit == 0 || items_ < wanted.limit)) {
    resume_ = found.resume;
    cursor_ = std::move(found.cursor);
  } else {
    left_ = left_.subspan(1);
    cursor_.clear();
    resume_ = {};
    items_ = 0;
  }
  return found.scanned;
}

std::size_t Prefetcher::prepare(std::span<const raft::Entry> entries) {
  spent_ = {};
  for (std::size_t i = 0; i < entries.size(); ++i) {
    const raft::Entry& entry = entries[i];
    if (entry.type != raft::EntryType::kCommand || !decode(entry.payload, Goal::kPlan)) continue;
    if (i > 0 && reads_much()) return i;
    const bool was_fetched =
        entry.id.term == node_.term() && node_.role() == raft::RoleName::kLeader;
    if (!was_fetched && !fetch(entry.payload)) return i;
    if (!plan_.reads().empty() || reads_much()) return i + 1;
  }
  return entries.size();
}

bool Prefetcher::fetch(const Bytes& command) {
  const Instant now = clock_.now();
  if (std::exchange(turn_, now) != now) spent_ = {};
  if (spent_ >= SliceTimer::kSliceTime) {
    spent_ = {};
    return false;
  }
  if (!decode(command, Goal::kFetch)) return true;
  timer_.start();
  KJ_DEFER(spent_ += timer_.stop());
  if (!changed_.fetch()) return false;
  // No result is larger.
  return !reads_ || reads_->advance(timer_).done || reads_->bytes() >= limits::kEtcdReplyBytesMax;
}

bool Prefetcher::reads_much() const {
  const bool is_open_ended = std::ranges::any_of(plan_.writes(), &WritePlan::is_open_ended);
  return goes_on_ || plan_.reads().size() > (is_open_ended ? 0 : kSingleReadsMax);
}

// Plans the command, and begins to fetch for it if wanted. Returns false if it is malformed, which
// is left to the state.
bool Prefetcher::decode(const Bytes& payload, Goal goal) try {
  if (!command_ || payload_.data() != payload.data()) {
    reads_.reset();
    plan_.clear();
    has_begun_ = false;
    payload_ = payload;
    const auto command = command_.emplace(payload_).get();
    goes_on_ = command.isGoOn();
    if (command.isWrites()) {
      for (const auto write : command.getWrites()) plan_.add_unchecked(write);
    }
  }
  if (goal == Goal::kFetch && !std::exchange(has_begun_, true)) begin(command_->get());
  return true;
} catch (const kj::Exception&) {
  command_.reset();
  return false;
}

void Prefetcher::begin(schema::Command::Reader command) {
  plan_.list_accesses();
  changed_.begin(command, plan_);
  if (!reads_much()) return;
  reads_.emplace(
      state_, StoredReads::Options{.cost_max = limits::kWriteKeysScannedMax, .reads_values = true});
  if (!goes_on_) return reads_->add(plan_, plan_.writes());
  auto removal = stored_removal(state_.tables(), command.getGoOn());
  if (!removal || !removal->lease.is_zero()) return;
  removal_next_ = std::move(removal->next);
  removal_ = {.range = {.kind = KeyRange::Kind::kToEnd, .begin = removal_next_},
              .limit = kRemovalKeysMax,
              .keys_only = true};
  reads_->add(removal_);
}

}  // namespace coord::service
