// The Kv service's reads: ranges at each consistency level, a key's history, and revisions by time.
#include <algorithm>
#include <functional>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/date_time.h"
#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/reads/selected_read.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

constexpr std::string_view kReadMethod = "Kv.read";
// How far a client's clock may be ahead, when it reads as of its present.
constexpr std::uint64_t kClockToleranceMs = 5000;

// The consistency that a response actually has.
struct Got {
  schema::Consistency::Which which = schema::Consistency::LOCAL;
  std::uint64_t value = 0;
};

void encode_got(const Got& got, schema::Consistency::Builder out) {
  switch (got.which) {
    case schema::Consistency::LINEARIZABLE:
      out.setLinearizable();
      break;
    case schema::Consistency::AT_LEAST:
      out.setAtLeast(got.value);
      break;
    case schema::Consistency::MAX_STALENESS_MS:
      out.setMaxStalenessMs(static_cast<std::uint32_t>(got.value));
      break;
    case schema::Consistency::LOCAL:
      out.setLocal();
      break;
  }
}

rpc::Task<Status> reach(Context& api, Revision revision, Instant deadline, Got& got) {
  Status status = co_await api.deps.applier.reached(revision, deadline);
  got = {schema::Consistency::AT_LEAST, api.deps.state.revision().value()};
  co_return status;
}

rpc::Task<Status> at_once() {
  co_return Status::success();
}

// Waits until this member can serve the requested consistency, and sets `got`. Not a coroutine
// itself, so that a read that waits at the barrier holds one frame less.
rpc::Task<Status> wait_for_consistency(Context& api, schema::Consistency::Reader wanted,
                                       Instant deadline, Got& got) {
  if (wanted.isLocal()) {
    got = {};
    return at_once();
  }
  if (wanted.isAtLeast()) return reach(api, Revision(wanted.getAtLeast()), deadline, got);
  if (wanted.isMaxStalenessMs()) {
    const auto age = api.barrier.staleness();
    if (age && age->count() <= wanted.getMaxStalenessMs()) {
      got = {schema::Consistency::MAX_STALENESS_MS, static_cast<std::uint64_t>(age->count())};
      return at_once();
    }
  }
  // Use the read barrier in three cases: a linearizable read; state that may be too stale (this
  // also refreshes the bound for later reads); and an unknown level from a newer schema, for which
  // the strongest level is always correct.
  got = {schema::Consistency::LINEARIZABLE, 0};
  return api.barrier.wait(deadline);
}

// Before a stale read: runs a barrier if this member's rules are too old, or if they deny a read
// and so may lack a new right. If that barrier fails, the client is sent to another member.
rpc::Task<Status> refresh_rules(Context& api, const Caller& caller,
                                capnp::List<schema::Read>::Reader reads) {
  bool allowed = true;
  for (const auto read : reads) {
    allowed = allowed && (!api.validator.check(read).ok() ||
                          api.gate.may_read(caller, decode(read.getRange())).ok());
  }
  if (allowed && api.gate.check_rules_age().ok()) co_return Status::success();
  const Status caught_up = co_await api.gate.catch_up();
  const Status age = api.gate.check_rules_age();
  co_return allowed || !age.ok() ? age : caught_up;
}

std::size_t bytes_of(const RangeResult& range) {
  constexpr std::size_t kRecordOverhead = 64;
  std::size_t bytes = range.sunk_bytes + range.sunk_items * kRecordOverhead;
  for (const KeyValue& item : range.items) {
    bytes += item.key.size() + item.value.size() + kRecordOverhead;
  }
  return bytes;
}

// Appends the slice `next` to the earlier slices of a read. Its count is already cumulative,
// because the cursor carries it.
void join(RangeResult& whole, RangeResult&& next) {
  if (whole.items.empty()) whole.items.swap(next.items);
  whole.items.insert(whole.items.end(), std::make_move_iterator(next.items.begin()),
                     std::make_move_iterator(next.items.end()));
  whole.sunk_items += next.sunk_items;
  whole.sunk_bytes += next.sunk_bytes;
  whole.count = next.count;
  whole.revision = next.revision;
  whole.more = next.more;
  whole.cursor = std::move(next.cursor);
  whole.resume = next.resume;
}

// The reads of one call. All see the revision at which the first began, even if they take several
// turns of the loop.
class ReadBatch {
 public:
  ReadBatch(Context& api, const Caller& caller, capnp::List<schema::Read>::Reader reads, Lane lane,
            const DirectRead::Sink* sink)
      : api_(api),
        caller_(caller),
        reads_(reads),
        sink_(sink),
        small_(lane == Lane::kSmall),
        bytes_max_(std::min(api.options.limits.response_bytes_max,
                            small_ ? Scheduler::kSmallBytes : SIZE_MAX)),
        revision_(api.deps.state.revision()) {
    results_.reserve(reads.size());
  }

  // Reads about `records_max` records.
  Scheduler::Slice advance(std::size_t records_max) {
    const std::size_t bytes_before = bytes_;
    std::size_t records = 0;
    while (!done() && records < records_max) {
      if (!unfinished_) begin();
      if (unfinished_) {
        records +=
            selected_ ? select_more(records_max - records) : read_more(records_max - records);
      }
      if (done() || (unfinished_ && small_) || api_.scheduler.timer().is_over()) break;
    }
    return {.done = done(),
            .records = records,
            .bytes = bytes_ - bytes_before,
            .bytes_held = bytes_ + (selected_ ? selected_->bytes_held() : 0)};
  }

  const std::vector<Result<RangeResult>>& results() const { return results_; }
  std::size_t bytes() const { return bytes_; }
  bool full() const { return bytes_ >= bytes_max_; }

  // Moves the items of small and selected reads to the sink, which already has all others.
  void flush_to_sink() {
    for (std::size_t i = 0; i < results_.size(); ++i) {
      if (!results_[i].ok()) continue;
      bytes_ -= bytes_of(*results_[i]);
      for (const KeyValue& item : results_[i]->items) (*sink_)(i, ItemView::of(item));
      results_[i]->items.clear();
    }
  }

 private:
  bool done() const { return results_.size() == reads_.size() && !unfinished_; }

  void begin() {
    const auto read = reads_[static_cast<unsigned>(results_.size())];
    if (Status status = api_.validator.check(read); !status.ok()) {
      results_.emplace_back(status.error());
      return;
    }
    if (api_.gate.enabled()) {
      if (Status status = api_.gate.may_read(caller_, decode(read.getRange())); !status.ok()) {
        results_.emplace_back(status.error());
        return;
      }
    }
    if (read.getWholeDeletes() && read.getRevision() != 0) {
      const Status whole = api_.deps.state.check_whole_deletes(decode(read.getRange()),
                                                               Revision(read.getRevision()));
      if (!whole.ok()) {
        results_.emplace_back(whole.error());
        return;
      }
    }
    if (full()) {
      results_.emplace_back(
          make_overload(ErrorCause::kResponseSize, {},
                        "earlier results have filled the response: send this read "
                        "in a call of its own"));
      return;
    }
    cursor_ = view(read.getCursor());
    if (read.hasSelection()) {
      RangeQuery query = query_of(read);
      // The same page in both lanes: advance() bounds a small read.
      query.bytes_max = api_.options.limits.response_bytes_max - bytes_;
      auto selected = SelectedRead::begin(query, *to_selection(read.getSelection()));
      if (!selected) {
        results_.emplace_back(selected.error());
        return;
      }
      selected_.emplace(std::move(*selected));
    }
    RangeResult empty;
    empty.revision = revision_;
    results_.emplace_back(std::move(empty));
    unfinished_ = true;
  }

  RangeQuery query_of(schema::Read::Reader read) const {
    RangeQuery query;
    query.range = decode(read.getRange());
    query.revision = Revision(read.getRevision());
    // A cursor carries its own revision.
    if (query.revision.is_zero() && cursor_.empty()) query.revision = revision_;
    query.limit = read.getLimit();
    query.cursor = cursor_;
    query.keys_only = read.getKeysOnly();
    query.count_only = read.getCountOnly();
    query.skip_reserved = read.getSkipReserved() || api_.gate.hides_nodes(caller_, query.range);
    // A large value would be read in vain, and delay the small reads behind it.
    query.at_least_one = !small_;
    query.timer = &api_.scheduler.timer();
    return query;
  }

  // These two return how many records were read.
  std::size_t select_more(std::size_t records_max) {
    const auto records = selected_->advance(api_.deps.state, records_max);
    if (records && !selected_->done()) return *records;
    if (records) {
      results_.back() = std::move(*selected_).finish();
      bytes_ += bytes_of(*results_.back()) + results_.back()->cursor.size();
    } else {
      results_.back() = records.error();
    }
    selected_.reset();
    unfinished_ = false;
    return records ? *records : 1;
  }

  std::size_t read_more(std::size_t records_max) {
    const auto read = reads_[static_cast<unsigned>(results_.size() - 1)];
    RangeResult& whole = *results_.back();
    RangeQuery query = query_of(read);
    if (query.limit != 0) query.limit -= whole.items.size() + whole.sunk_items;
    const ItemSink sink = [this](const ItemView& item) { (*sink_)(results_.size() - 1, item); };
    // A small read may be discarded, and start again as a large one.
    if (sink_ != nullptr && !small_) query.sink = &sink;
    query.resume = whole.resume;
    query.bytes_max = bytes_max_ - bytes_;
    query.scan_max = records_max;
    auto slice = api_.deps.state.range(query);
    if (!slice) {
      results_.back() = slice.error();
      unfinished_ = false;
      return 1;
    }
    const std::size_t records = std::max(slice->scanned, std::size_t{1});
    bytes_ += bytes_of(*slice);
    join(whole, std::move(*slice));
    cursor_ = whole.cursor;
    const bool at_limit =
        read.getLimit() != 0 && whole.items.size() + whole.sunk_items >= read.getLimit();
    unfinished_ = whole.more && !at_limit && !full();
    if (!unfinished_) bytes_ += cursor_.size();
    return records;
  }

  Context& api_;
  const Caller& caller_;
  capnp::List<schema::Read>::Reader reads_;
  const DirectRead::Sink* sink_;  // or null
  bool small_;
  std::size_t bytes_max_;
  std::size_t bytes_ = 0;
  Revision revision_;
  std::vector<Result<RangeResult>> results_;
  // The last element of results_ needs another slice, starting at cursor_.
  bool unfinished_ = false;
  std::string cursor_;
  std::optional<SelectedRead> selected_;  // if that read has a selection
};

void answer(Context& api, ReadCall& call, const Caller& caller, const ReadBatch& reading,
            const Got& got) {
  const auto& results = reading.results();
  const auto reads = call.getParams().getReads();
  auto out = call.getResults(
      capnp::MessageSize{reading.bytes() / sizeof(capnp::word) + results.size() * 12 + 24, 0});
  api.fill(out.initHeader());
  encode_got(got, out.initGot());
  auto list = out.initResults(static_cast<unsigned>(results.size()));
  for (unsigned i = 0; i < results.size(); ++i) {
    if (results[i].ok()) {
      encode(*results[i], list[i].initRange());
      list[i].getRange().setSelected(reads[i].hasSelection());
    } else {
      api.fail(api.gate.record(caller, kReadMethod, results[i].error()).error(),
               list[i].initFailure());
    }
  }
}

// `reading` is null if the call failed.
void count_reads(Context& api, const CallerPtr& caller, capnp::List<schema::Read>::Reader reads,
                 const ReadBatch* reading) {
  for (unsigned i = 0; i < reads.size(); ++i) {
    const bool found = reading != nullptr && reading->results()[i].ok();
    api.activity->count_read(caller, reads[i], found ? bytes_of(*reading->results()[i]) : 0);
  }
}

// `reading` is empty before the first slice, so that a queued read does not pick a revision that
// could be compacted while it waits.
Scheduler::Slice read_slice(Context& api, const Caller& caller,
                            capnp::List<schema::Read>::Reader reads, Lane lane,
                            const DirectRead::Sink* sink, std::optional<ReadBatch>& reading) {
  if (!reading) reading.emplace(api, caller, reads, lane, sink);
  if (lane == Lane::kLarge) return reading->advance(api.options.limits.scan_keys_per_slice);
  Scheduler::Slice slice = reading->advance(Scheduler::kSmallRecords);
  if (reading->full()) slice.done = false;
  if (!slice.done) reading.reset();
  return slice;
}

// What follows the barrier. Its frame is large, so it is a coroutine of its own: the waiting reads
// do not hold one each, and those that finish at once reuse the same memory.
rpc::Task<void> read_and_answer(Context& api, Flow& flow, ReadCall& call, const CallerPtr& caller,
                                const DirectRead::Sink* sink, const Got& got, Instant deadline,
                                RequestTimer& timer) {
  const auto reads = call.getParams().getReads();
  std::optional<ReadBatch> reading;
  Status authenticated;
  timer.enter(Stage::kQueued);
  auto slice = [&](Lane lane) {
    timer.enter(Stage::kServing);
    authenticated = api.gate.authenticate(*caller);
    if (!authenticated.ok()) return Scheduler::Slice{.records = 1};
    return read_slice(api, *caller, reads, lane, sink, reading);
  };
  Status status = co_await api.scheduler.read(flow, Lane::kSmall, deadline, std::ref(slice));
  if (status.ok()) status = api.gate.record(*caller, kReadMethod, authenticated);
  count_reads(api, caller, reads, status.ok() ? &*reading : nullptr);
  if (!status.ok()) co_return refuse(api, call, status.error());
  if (sink != nullptr) reading->flush_to_sink();
  answer(api, call, *caller, *reading, got);
}

void encode(const KeyVersion& version, schema::KeyVersion::Builder out) {
  out.setRevision(version.revision.value());
  out.setDeleted(version.deleted);
  out.setValue(to_data(version.value));
  out.setTimeMs(version.time_ms);
  out.setAuthor(to_text(version.author));
  out.setCreateRevision(version.create_revision.value());
  out.setVersion(version.version);
  out.setLease(version.lease.value());
}

// One page of a key's history, read in slices.
struct HistoryPage {
  std::string cursor;
  std::vector<KeyVersion> items = {};
  std::size_t bytes = 0;

  Scheduler::Slice fill(const Context& api, HistoryCall& call) {
    const std::string_view key = view(call.getParams().getKey());
    const std::size_t asked = call.getParams().getLimit();
    const std::size_t limit = std::min(asked == 0 ? SIZE_MAX : asked, limits::kHistoryItemsMax);
    auto found = api.deps.state.history({.key = key,
                                         .limit = limit - items.size(),
                                         .cursor = cursor,
                                         .timer = &api.scheduler.timer(),
                                         .bytes_taken = bytes});
    if (!found) {
      refuse(api, call, found.error());
      return {.records = 1};
    }
    const std::size_t records = found->items.size();
    for (KeyVersion& item : found->items) {
      bytes += key.size() + item.value.size();
      items.push_back(std::move(item));
    }
    cursor = std::move(found->cursor);
    if (records > 0 && !cursor.empty() && items.size() < limit) {
      return {.done = false, .records = records, .bytes_held = bytes};
    }
    auto out = respond(api, call);
    auto versions = out.initVersions(list_size(items.size()));
    for (unsigned i = 0; i < versions.size(); ++i) encode(items[i], versions[i]);
    out.setCursor(to_data(cursor));
    out.setCompactRevision(found->compacted.value());
    return answered(call, records);
  }
};

}  // namespace

Status check_joined(Context& api) {
  const auto why = api.deps.peers.why_not_serving();
  // A restored member has its data before its cluster's first start.
  if (!why || (!api.deps.state.revision().is_zero() &&
               api.deps.node.status().configuration.contains(api.options.self))) {
    return Status::success();
  }
  return make_error(ErrorCode::kNoQuorum, "{}", *why);
}

rpc::Task<void> serve_read(Context& api, Flow& flow, ReadCall call, CallerPtr caller,
                           const DirectRead::Sink* sink) {
  const auto params = call.getParams();
  const auto reads = params.getReads();
  if (Status status = api.validator.check_call_size(reads.size(), 0); !status.ok()) {
    co_return refuse(api, call, status.error());
  }
  RequestTimer timer(api.requests, caller->author);
  timer.add(Operation::kGet, reads.size());
  timer.enter(Stage::kReadBarrier);
  Got got;
  const Instant deadline = api.deadline(params.getDeadlineMs());
  Status status = co_await wait_for_consistency(api, params.getConsistency(), deadline, got);
  const bool is_weak = got.which != schema::Consistency::LINEARIZABLE;
  if (status.ok() && is_weak) status = check_joined(api);
  if (status.ok() && is_weak && (api.gate.enabled() || api.gate.is_catching_up())) {
    status = co_await refresh_rules(api, *caller, reads);
  }
  if (!status.ok()) {
    count_reads(api, caller, reads, nullptr);
    co_return refuse(api, call, status.error());
  }
  co_await read_and_answer(api, flow, call, caller, sink, got, deadline, timer);
}

rpc::Task<void> serve_history(Context& api, Flow& flow, HistoryCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  const KeyRange key{.begin = view(call.getParams().getKey())};
  HistoryPage page{.cursor = std::string(view(call.getParams().getCursor()))};
  co_await read_if_allowed(
      api, flow, call, *caller, "Kv.history", deadline, Lane::kListings,
      [&] { return api.gate.may_read(*caller, key); }, [&] { return page.fill(api, call); });
}

rpc::Task<void> serve_revision_at(Context& api, Flow&, RevisionAtCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  Status status = co_await api.barrier.wait(deadline);
  if (status.ok())
    status = api.gate.record(*caller, "Kv.revisionAt", api.gate.authenticate(*caller));
  if (!status.ok()) co_return refuse(api, call, status.error());
  const std::uint64_t now_ms = api.deps.clock.wall_ms();
  std::uint64_t time_ms = call.getParams().getTimeMs();
  if (call.getParams().getAgo()) time_ms = now_ms - std::min(now_ms, time_ms);
  // The leader's clock, which dates the changes, may be ahead of this member's.
  const State& state = api.deps.state;
  const std::uint64_t present_ms = std::max(now_ms, state.time_of(state.revision()));
  if (time_ms > present_ms + kClockToleranceMs) {
    co_return refuse(api, call,
                     make_error(ErrorCode::kInvalidArgument,
                                "that time is in the future: the cluster's time is {}",
                                format_time(present_ms)));
  }
  const auto found = state.certain_revision_at(time_ms, now_ms);
  if (!found) co_return refuse(api, call, found.error());
  auto out = respond(api, call);
  out.setRevision(found->value());
}

}  // namespace coord::service
