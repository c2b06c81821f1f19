// Maintenance.readLog: committed entries for an archive (service/backup/archive). A member never
// waits for the caller, so an archive that falls behind `log-bytes-kept` gets kCompacted.
#include <algorithm>
#include <optional>
#include <utility>

#include "raft/base/limits.h"
#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/state/digest.h"

namespace coord::service {

namespace {

using LogSlice = raft::Log::Slice;

constexpr std::size_t kLogAnswerBytes = 1 * limits::kMiB;
// How long the log is kept for an archive that has stopped. This covers a weekend.
constexpr std::chrono::hours kArchiveAbsenceMax{72};

// The state at one instant after a read barrier.
struct LogEndNow {
  StatePosition position;
  Revision revision;
  bool has_digest = false;
};

Error never_had(raft::LogId entry) {
  return make_error(ErrorCode::kWrongCluster,
                    "the cluster's log never had entry {} of term {}: its disks were put back to "
                    "an older copy",
                    entry.index, entry.term);
}

// The entries after `after`, up to at most `end`, which is applied.
rpc::Task<Result<LogSlice>> entries_after(Context& api, Index after, raft::LogId end) {
  if (after >= end.index) co_return LogSlice{end, {}};
  const raft::Core& core = api.deps.node.core();
  auto cached = core.entries(after.next(), end.index, kLogAnswerBytes);
  if (!cached.empty()) co_return LogSlice{core.at(after).value(), std::move(cached)};
  const rpc::FifoMutex::Guard guard = co_await api.reading_log.lock();
  co_return co_await api.deps.disk.read_log(after.next(), end.index, kLogAnswerBytes);
}

void encode_entries(const LogSlice& slice, schema::Maintenance::ReadLogResults::Builder out) {
  auto items = out.initEntries(list_size(slice.entries.size()));
  unsigned next = 0;
  for (const raft::Entry& entry : slice.entries) {
    auto item = items[next++];
    item.setTerm(entry.id.term.value());
    item.setType(static_cast<std::uint8_t>(entry.type));
    item.setPayload(to_data(entry.payload.view()));
  }
}

void encode_end(const LogEndNow& end, std::uint64_t time_ms, schema::LogEnd::Builder out) {
  out.setTerm(end.position.applied.term.value());
  out.setIndex(end.position.applied.index.value());
  out.setRevision(end.revision.value());
  out.setTimeMs(time_ms);
  out.setDigest(end.position.digest);
  out.setDigestFormat(end.has_digest ? kDigestFormat : 0);
}

}  // namespace

rpc::Task<void> serve_read_log(Context& api, Flow& flow, ReadLogCall call, CallerPtr caller) {
  const auto asked = call.getParams();
  const ClusterId cluster(asked.getCluster());
  const raft::LogId after{Term(asked.getTerm()), Index(asked.getIndex())};
  const Instant deadline = api.deadline(asked.getDeadlineMs());
  // One at a time for each connection, which bounds the memory of the answers.
  const rpc::FifoMutex::Guard guard =
      co_await flow.reads[static_cast<std::size_t>(Lane::kListings)].lock();

  // Read before the barrier, which then covers every write that was acknowledged by this time.
  const std::uint64_t time_ms = api.deps.clock.wall_ms();
  std::optional<LogEndNow> end;
  const auto note_end = [&] {
    const State& state = api.deps.state;
    end = LogEndNow{state.position(), state.revision(), state.has_comparable_digest()};
    return Scheduler::Slice{.records = 1};
  };
  const auto may = [&] { return api.gate.may_back_up(*caller); };
  co_await read_if_allowed(api, flow, call, *caller, "Maintenance.readLog", deadline, Lane::kLarge,
                           may, note_end);
  if (!end) co_return;
  if (!cluster.is_zero() && cluster != api.options.cluster) {
    const Error error = make_error(ErrorCode::kWrongCluster, "this is cluster {:016x}, not {:016x}",
                                   api.options.cluster.value(), cluster.value());
    co_return refuse(api, call, error);
  }

  api.archive_expected_until = api.deps.clock.now() + kArchiveAbsenceMax;
  if (!cluster.is_zero() && after.index.is_zero()) api.archive_gap_ms = time_ms;
  const raft::LogId applied = end->position.applied;
  const Result<LogSlice> slice =
      co_await entries_after(api, after.index.is_zero() ? applied.index : after.index, applied);
  if (!slice.ok()) co_return refuse(api, call, slice.error());
  if (!after.index.is_zero() && slice->previous != after) {
    co_return refuse(api, call, never_had(after));
  }
  if (asked.getStoredMs() != 0) api.archived_ms = std::min(asked.getStoredMs(), time_ms);
  auto out = respond(api, call);
  encode_entries(*slice, out);
  if (slice->previous.index + slice->entries.size() == applied.index) {
    encode_end(*end, time_ms, out.initEnd());
  }
}

}  // namespace coord::service
