#include "service/api/writes/stored_reads.h"

#include <algorithm>
#include <utility>

#include "service/api/codec.h"
#include "service/state/command_reader.h"
#include "service/state/limits.h"
#include "service/state/removals.h"

namespace coord::service {

namespace {

// Passes each read of a write to `take`, and finds their shape.
template <class Take>
struct ReadVisitor {
  Take take;
  ReadShape shape = {};

  void visit(schema::Write::Reader write) {
    switch (write.which()) {
      case schema::Write::PUT:
        return visit(write.getPut());
      case schema::Write::DELETE:
        return visit(write.getDelete());
      case schema::Write::COMPARE_AND_SWAP:
        return add_key(write.getCompareAndSwap().getKey());
      case schema::Write::TXN:
        return visit(write.getTxn());
      case schema::Write::TREE:
        shape.is_open_ended = write.getTree().size() >= kBulkRecords;
        return;
      case schema::Write::LEASE_REVOKE:
        shape.ends_lease = true;
        return;
      case schema::Write::LEASE_GRANT:
      case schema::Write::LOCK_ACQUIRE:
      case schema::Write::LOCK_ACQUIRE_WITH:
      case schema::Write::LOCK_RELEASE:
      case schema::Write::LOCK_CANCEL:
      case schema::Write::LOCK_BREAK:
      case schema::Write::PROCLAIM:
      case schema::Write::JOB:
      case schema::Write::GROUP:
      case schema::Write::SESSION_ATTACH:
        return;
    }
  }

  void visit(schema::Txn::Reader txn) {
    for (const auto compare : txn.getCompares()) visit(compare);
    for (const auto branch : {txn.getThen(), txn.getElse()}) {
      for (const auto each : branch) {
        const auto operation = without_expiry(each);
        if (operation.isGet()) visit(operation.getGet());
        if (operation.isPut()) visit(operation.getPut());
        if (operation.isDelete()) visit(operation.getDelete());
        if (operation.isIncrement()) add_key(operation.getIncrement().getKey());
        if (operation.isTxn()) visit(operation.getTxn());
      }
    }
  }

  // A comparison that fails returns the key that it met.
  void visit(schema::Compare::Reader compare) {
    if (compare.isCount()) {
      // Reading one key more than the operand decides the comparison.
      const auto count = compare.getCount();
      add({.range = decode(count.getRange()), .limit = count.getCount() + 1, .keys_only = true});
    } else if (compare.hasEach()) {
      add({.range = decode(compare.getEach()), .count_only = !compare.isValue()});
      add({.range = decode(compare.getEach()), .limit = 1});
    } else {
      add_key(compare.getKey());
    }
  }

  void visit(schema::Get::Reader get) {
    RangeQuery query{.range = decode(get.getRange()),
                     .revision = Revision(get.getRevision()),
                     .limit = get.getLimit(),
                     .keys_only = get.getKeysOnly(),
                     .count_only = get.getCountOnly(),
                     .skip_reserved = get.getSkipReserved()};
    add(query);
    if (!get.hasSelection() || query.count_only || query.limit == 0) return;
    // It scans the whole range. Above, the first keys stand for those that it selects.
    query.limit = 0;
    query.keys_only = false;
    query.count_only = get.getSelection().getSortBy() != schema::Selection::Attribute::VALUE;
    add(query);
  }

  void visit(schema::Put::Reader put) {
    if (put.getKeepValue()) shape.is_open_ended = true;
    if (put.getKeepValue() || put.getWantPrevious()) add_key(put.getKey());
  }

  void visit(schema::Delete::Reader erase) {
    if (erase.getRange().isSingle() && !erase.getWantPrevious()) return;
    add({.range = decode(erase.getRange()),
         .limit = limits::kWriteKeysMax,
         .keys_only = !erase.getWantPrevious()});
  }

  void add_key(capnp::Data::Reader key) { add({.range = {.begin = view(key)}}); }

  void add(const RangeQuery& query) {
    ++shape.reads;
    if (!query.keys_only && !query.count_only) shape.has_values = true;
    if (query.range.kind != KeyRange::Kind::kSingle || !query.revision.is_zero()) {
      shape.is_open_ended = true;
    }
    take(query);
  }
};

template <class Take>
ReadShape visit_reads(schema::Write::Reader write, Take take) {
  ReadVisitor<Take> visitor{take};
  visitor.visit(write);
  return visitor.shape;
}

ReadShape command_shape(schema::Command::Reader command) {
  if (command.isGoOn()) return {.reads = 1, .is_open_ended = true};
  if (!command.isWrites()) return {};
  ReadShape all;
  for (const auto write : command.getWrites()) {
    const ReadShape one = read_shape(write);
    all.reads += one.reads;
    all.is_open_ended = all.is_open_ended || one.is_open_ended;
  }
  return all;
}

bool reads_much(const ReadShape& shape) {
  return shape.reads > (shape.is_open_ended ? 0 : kSingleReadsMax);
}

}  // namespace

ReadShape read_shape(schema::Write::Reader write) {
  return visit_reads(write, [](const RangeQuery&) {});
}

void StoredReads::add(schema::Write::Reader write) {
  if (write.isLeaseRevoke()) {
    const auto lease = state_.lease_without_locks(LeaseId(write.getLeaseRevoke()));
    if (lease) records_ += lease->attached_keys;
  }
  if (write.isTree()) records_ += write.getTree().size();
  visit_reads(write, [this](const RangeQuery& query) { add(query); });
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
  RangeQuery& wanted = queries_[next_];
  RangeQuery query = wanted;
  query.keys_only = wanted.keys_only || !options_.reads_values;
  query.cursor = cursor_;
  query.scan_max = kBulkRecords;
  query.sink = &kDiscard;
  query.timer = &timer;
  auto read = state_.range(query);
  RangeResult found = read ? std::move(*read) : RangeResult();
  // One record of a single key is in proportion to the request.
  records_ += found.scanned - (read && query.range.kind == KeyRange::Kind::kSingle ? 1 : 0);
  bytes_ += found.sunk_bytes + (query.keys_only && !wanted.keys_only ? found.value_bytes : 0);
  if (found.more && (wanted.limit == 0 || found.sunk_items < wanted.limit)) {
    if (wanted.limit != 0) wanted.limit -= found.sunk_items;
    wanted.resume = found.resume;
    cursor_ = std::move(found.cursor);
  } else {
    cursor_.clear();
    ++next_;
  }
  return found.scanned;
}

std::size_t Prefetcher::prepare(std::span<const raft::Entry> entries) {
  spent_ = {};
  for (std::size_t i = 0; i < entries.size(); ++i) {
    const raft::Entry& entry = entries[i];
    if (entry.type != raft::EntryType::kCommand) continue;
    ReadShape shape;
    // A malformed entry is left to the state.
    kj::runCatchingExceptions([&] { shape = command_shape(CommandReader(entry.payload).get()); });
    if (i > 0 && reads_much(shape)) return i;
    const bool was_fetched =
        entry.id.term == node_.term() && node_.role() == raft::RoleName::kLeader;
    if (!was_fetched && !fetch(entry.payload)) return i;
    if (shape.reads > 0) return i + 1;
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
  if (payload_.data() != command.data() && !begin(command)) return true;
  timer_.start();
  KJ_DEFER(spent_ += timer_.stop());
  if (!changed_.fetch()) return false;
  // No result is larger.
  return !reads_ || reads_->advance(timer_).done || reads_->bytes() >= limits::kEtcdReplyBytesMax;
}

// Returns false if the command is malformed.
bool Prefetcher::begin(const Bytes& payload) try {
  reads_.reset();
  payload_ = payload;
  const auto command = command_.emplace(payload_).get();
  changed_.begin(command);
  if (!reads_much(command_shape(command))) return true;
  reads_.emplace(
      state_, StoredReads::Options{.cost_max = limits::kWriteKeysScannedMax, .reads_values = true});
  if (command.isWrites()) {
    for (const auto write : command.getWrites()) reads_->add(write);
  } else if (auto removal = stored_removal(state_.tables(), command.getGoOn());
             removal && removal->lease.is_zero()) {
    removal_next_ = std::move(removal->next);
    reads_->add({.range = {.kind = KeyRange::Kind::kToEnd, .begin = removal_next_},
                 .limit = kRemovalKeysMax,
                 .keys_only = true});
  }
  return true;
} catch (const kj::Exception&) {
  payload_ = {};
  return false;
}

}  // namespace coord::service
