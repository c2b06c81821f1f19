#include "tests/sim/member.h"

#include <spdlog/logger.h>

#include <algorithm>

#include "raft/core/inspect/describe.h"
#include "raft/core/quorum.h"
#include "raft/node/durable_log.h"
#include "raft/storage/format.h"
#include "raft/storage/segment.h"
#include "tests/sim/stage.h"

namespace coord::sim {

namespace {

constexpr std::size_t kInboxMax = 10'000;

spdlog::logger& silent() {
  static spdlog::logger logger("sim");
  logger.set_level(spdlog::level::off);
  return logger;
}

// A log that starts after `base`, as if everything before had been cut.
std::vector<std::byte> segment_after(raft::LogId base, MemberId member, std::size_t bytes) {
  std::vector<std::byte> segment(bytes);
  const raft::SegmentHeader header{.cluster = kCluster,
                                   .member = member,
                                   .number = 1,
                                   .seed = raft::first_seed(kCluster, member),
                                   .hard_state = {.term = base.term, .vote = {}},
                                   .previous = base,
                                   .file_bytes = bytes};
  raft::encode_segment_header(
      header, std::span<std::byte, raft::kBlockBytes>(segment.data(), raft::kBlockBytes));
  return segment;
}

}  // namespace

Member::Member(Stage& stage, Checker& checker, Observer& observer, MemberId id)
    : stage_(stage),
      checker_(checker),
      observer_(observer),
      id_(id),
      flushed_(stage.swarm.base, stage.swarm.configuration.contains(id) ? stage.swarm.configuration
                                                                        : raft::Configuration{}),
      state_(flushed_) {
  Prng& rng = stage_.clock_rng;
  clock_offset_ = seconds(rng.below(1000));
  const std::uint64_t drift = stage_.swarm.clock_drift;
  clock_rate_ = static_cast<std::int64_t>(1000 - drift + rng.below(2 * drift + 1));
  if (!stage_.swarm.base.index.is_zero()) {
    files_.put(log_options().directory / raft::segment_name(1),
               segment_after(stage_.swarm.base, id_, log_options().first_segment_bytes));
  }
}

Member::~Member() = default;

raft::LogOptions Member::log_options() const {
  return {.directory = "/log",
          .cluster = kCluster,
          .member = id_,
          .segment_bytes = stage_.swarm.segment_bytes,
          .first_segment_bytes = stage_.swarm.segment_bytes,
          .prepare_in_background = false};
}

// -------------------------------------------------------------------------------------------------
// The process

void Member::start() {
  if (!down() || halted_) return;
  ++life_;
  open();
}

void Member::open() {
  files_.begin(raft::testing::FaultFileSystem::Work::kOther);
  auto opened = raft::Log::open(files_, log_options());
  opening_ = true;
  opening_failed_.reset();
  if (opened.ok()) {
    opened_ = std::move(*opened);
  } else {
    opening_failed_ = opened.error();
  }
  stage_.after(stage_.about(stage_.disk_rng, stage_.swarm.sync_mean) + Duration(1),
               Opened{number(), life_});
}

void Member::handle(const Opened& action) {
  if (!is(action.life) || !opening_) return;
  files_.finish();
  opening_ = false;
  if (opening_failed_) return refuse(*opening_failed_);
  if (!damaged) check_tail();
  begin(std::move(opened_));
}

// Bytes that a crash left after the end of the log would be mistaken for records once the log has
// grown that far. Records that a failed sync left in the cache would be lost in a power cut.
void Member::check_tail() {
  std::uint64_t newest = 0;
  const auto names = files_.list(log_options().directory);
  if (!names.ok()) return;
  for (const std::string& name : *names) {
    newest = std::max(newest, raft::parse_segment_name(name).value_or(0));
  }
  if (newest == 0) return;
  const auto path = log_options().directory / raft::segment_name(newest);
  const std::vector<std::byte>& bytes = files_.bytes(path);
  const auto header = raft::check_segment_header(path, bytes, kCluster, id_, newest);
  if (!header.ok()) return;
  const auto file = files_.open(path, raft::FileSystem::Mode::kOpenExisting);
  raft::SegmentReader content(path, *file.value(), bytes.size());
  const auto end = raft::scan_records(path, content, header->seed,
                                      [](const raft::Record&, auto, auto) { return std::nullopt; });
  const auto rest = std::span(bytes).subspan(end.value());
  if (std::any_of(rest.begin(), rest.end(), [](std::byte byte) { return byte != std::byte{}; })) {
    violated("member {} starts with data after the end of its log, {} of {}", id_, end.value(),
             path.string());
  }
  if (std::ranges::mismatch(bytes, files_.durable_bytes(path)).in1 < bytes.end() - std::ssize(rest))
    violated("member {} starts with records that are not durable, in {}", id_, path.string());
}

void Member::begin(std::unique_ptr<raft::Log> log) {
  auto restored = raft::restore(*log, flushed_.applied(), flushed_.configuration(), installed_);
  if (!restored.ok()) return refuse(restored.error());
  stage_.log_event("{} starts with {} entries after {}, {}", id_, restored->entries.size(),
                   restored->applied, raft::describe(restored->hard_state));
  checker_.started(id_, *restored, installed_.index);
  if (flushed_.applied().index > stage_.swarm.base.index) {
    stage_.reached(Situation::kRestartedFromFlush);
  }
  state_ = flushed_;
  log_ = std::make_unique<SimLog>(SimLog::Surroundings{stage_, checker_, files_}, id_, life_,
                                  std::move(log), restored->first_index);
  snapshots_ = std::make_unique<SimSnapshots>(
      stage_, SimSnapshots::Host{
                  .number = number(),
                  .later = [this](Duration delay,
                                  std::function<void()> work) { later(delay, std::move(work)); },
                  .flushed = [this]() -> const State& { return flushed_; },
                  .install = [this](State state) { install(std::move(state)); }});
  raft::CoreOptions options = stage_.swarm.core;
  options.cluster = kCluster;
  options.self = id_;
  // Deliberately the same after every restart: the driver should draw a new seed, but the core must
  // not depend on that.
  options.seed = stage_.swarm.core.seed + id_.value();
  node_ = std::make_unique<raft::Node>(
      raft::NodeOptions{.core = options,
                        .snapshots = stage_.swarm.snapshots,
                        .log_bytes_kept = stage_.swarm.log_bytes_kept,
                        .log_entries_kept = stage_.swarm.log_entries_kept},
      std::move(*restored),
      raft::Node::Dependencies{.log = *log_,
                               .peers = *this,
                               .state_machine = *this,
                               .observer = *this,
                               .snapshots = *snapshots_,
                               .clock = [this] { return local(); },
                               .logger = &silent()},
      local());
  before_ = node_->status();
  stage_.after(time_to_flush(), Flush{Flush::Stage::kBegin, number(), life_});
  request_turn();
}

void Member::refuse(const Error& error) {
  stage_.log_event("{} refuses to start: {}", id_, error.message);
  if (disk_full) return exit_on_error(error);
  if (!damaged) violated("member {} refuses to start: {}", id_, error.message);
  stage_.reached(Situation::kDamageFound);
  halted_ = true;
  end_process();
}

void Member::exit_on_error(const Error& error) {
  stage_.log_event("{} stops: {}", id_, error.message);
  stage_.reached(Situation::kStoppedByDisk);
  files_.kill(stage_.nemesis_rng.next());
  end_process();
  observer_.on_stopped(*this);
}

void Member::crash(End end) {
  if (down()) return;
  const bool writing = checker_.writes(id_);
  end_process();
  const std::uint64_t seed = stage_.nemesis_rng.next();
  const auto loss = end == End::kPowerCut ? files_.power_cut(seed) : files_.kill(seed);
  stage_.log_event("{} {}{}{}", id_, end == End::kPowerCut ? "loses power" : "is killed",
                   loss.cut_short ? " in the middle of it" : "",
                   loss.torn ? ", a write is torn" : "");
  if (writing) stage_.reached(Situation::kCrashWithWritesPending);
  if (loss.torn) stage_.reached(Situation::kTornBatch);
}

void Member::end_process() {
  node_.reset();
  log_.reset();
  snapshots_.reset();
  works_.clear();
  works_end_ = {};
  opened_.reset();
  opening_ = false;
  flushing_.reset();
  inbox_.clear();
  wake_at_.reset();
  paused_ = turn_requested_ = false;
  events_since_turn_ = 0;
}

void Member::pause() {
  stage_.log_event("{} pauses", id_);
  paused_ = true;
}

void Member::resume() {
  if (!paused_) return;
  stage_.log_event("{} resumes", id_);
  paused_ = false;
  // All that has arrived meanwhile is one turn.
  const Life life = life_;
  resuming_ = true;
  for (const auto& each : std::exchange(inbox_, {})) {
    if (is(life)) each();
  }
  resuming_ = false;
  if (is(life)) pump();
}

// -------------------------------------------------------------------------------------------------
// Events

template <class Event>
void Member::step(Event event) {
  if (paused_) return run([this, event]() mutable { step(std::move(event)); });
  event(*node_);
  check_after_events(1);
  request_turn();
}

void Member::run(std::function<void()> work) {
  if (!paused_) return work();
  if (inbox_.size() < kInboxMax) inbox_.push_back(std::move(work));
}

void Member::receive(raft::Message message, Instant sent) {
  if (stage_.trace.keeps_text()) stage_.log_event("[{}] {}", id_, raft::describe(message));
  // Like the transport, which refuses the handshake of a removed member.
  if (state_.is_removed(message.from)) return observer_.on_refused(message.from);
  step([this, sent, message = std::move(message)](raft::Node& node) mutable {
    const Receipt receipt(message, sent);
    const std::optional<raft::LogId> contested = contested_by(message);
    const bool may_listen =
        node.role() != raft::RoleName::kLeader && !checker_.may_ignore_candidates(id_, local());
    node.receive(std::move(message));
    note(receipt, may_listen);
    if (contested && node.core().at(contested->index) != contested) {
      checker_.truncated(id_, *contested, receipt.term);
    }
  });
}

// The first entry of the log that conflicts with the message.
std::optional<raft::LogId> Member::contested_by(const raft::Message& message) const {
  const auto* append = std::get_if<raft::AppendRequest>(&message.body);
  if (append == nullptr) return std::nullopt;
  for (const raft::Entry& entry : append->entries) {
    const std::optional<raft::LogId> own = node_->core().at(entry.id.index);
    if (own && *own != entry.id) return own;
  }
  return std::nullopt;
}

Member::Receipt::Receipt(const raft::Message& message, Instant sent_)
    : from(message.from), term(message.term), sent(sent_) {
  const raft::MessageBody& body = message.body;
  from_leader = std::holds_alternative<raft::AppendRequest>(body) ||
                std::holds_alternative<raft::Heartbeat>(body) ||
                std::holds_alternative<raft::SnapshotChunk>(body);
  answers_leader = std::holds_alternative<raft::AppendReply>(body) ||
                   std::holds_alternative<raft::HeartbeatReply>(body) ||
                   std::holds_alternative<raft::SnapshotReply>(body);
  if (const auto* request = std::get_if<raft::VoteRequest>(&body)) {
    campaign = !request->pre_vote;
    transfer = campaign && request->transfer;
  }
}

void Member::note(const Receipt& receipt, bool may_listen) {
  if (node_->term() == receipt.term) {
    if (receipt.campaign) checker_.heard_campaign(id_, receipt.from, receipt.term);
    if (receipt.answers_leader) checker_.answered(id_, receipt.from, receipt.term, local());
    if (receipt.from_leader && node_->leader() == receipt.from) {
      checker_.followed(id_, receipt.from, receipt.term, receipt.sent, local());
    }
  }
  // A member with a current leader ignores vote requests, except in a leadership transfer (Raft
  // §3.10).
  const bool must_listen = receipt.campaign && (receipt.transfer || may_listen);
  if (must_listen && node_->term() < receipt.term) {
    violated("member {} ignores the campaign of {} for term {}, {}", id_, receipt.from,
             receipt.term,
             receipt.transfer ? "which its leader asked for" : "although it has no leader");
  }
}

void Member::hint(PeerHint::What what, MemberId peer) {
  const bool closed = what == PeerHint::What::kClosed;
  stage_.log_event("[{}] {} {}", id_, peer, closed ? "closed" : "unreachable");
  if (closed && !paused_ && node_->leader() == peer) {
    stage_.reached(Situation::kConnectionCloseHint);
  }
  step([closed, peer](raft::Node& node) {
    closed ? node.peer_closed(peer) : node.peer_unreachable(peer);
  });
}

void Member::handle(const DiskDone& action) {
  if (!is(action.life) || !log_) return;
  auto completion = log_->done();
  if (!completion.ok()) {
    const Error error = completion.error();
    // A running member found damage: it must stop.
    if (damaged && error.code == ErrorCode::kCorrupt) stage_.reached(Situation::kDamageFound);
    return exit_on_error(error);
  }
  if (stage_.trace.keeps_text()) stage_.log_event("[{}] disk done", id_);
  step([completion = std::move(*completion)](raft::Node& node) { completion(node); });
}

void Member::later(Duration delay, std::function<void()> work) {
  works_end_ = std::max(works_end_, stage_.now + delay);
  works_.push_back(std::move(work));
  stage_.schedule.add(works_end_, Work{number(), life_});
}

void Member::handle(const Work& action) {
  if (!is(action.life) || !node_) return;
  const auto work = std::move(works_.front());
  works_.pop_front();
  step([work](raft::Node&) { work(); });
}

// Atomic, like the replacement of a file.
void Member::install(State state) {
  stage_.log_event("[{}] its state is now as of {}", id_, state.applied());
  stage_.reached(Situation::kSnapshotInstalled);
  checker_.installed(id_, state);
  installed_ = state.applied();
  flushed_ = state_ = std::move(state);
  flushing_.reset();
  observer_.on_skipped_by_snapshot(*this, installed_.index);
  // Crash between installing the state and resetting the log.
  if (stage_.swarm.crash_every > Duration(0) && stage_.disk_rng.chance(1, 8)) {
    stage_.after(up_to(stage_.disk_rng, stage_.swarm.sync_mean), Crash{number(), life_});
  }
}

void Member::handle(const Wake& action) {
  if (!is(action.life) || wake_at_ != stage_.now) return;
  wake_at_.reset();
  if (paused_ || !node_) return;
  if (local() >= node_->deadline()) {
    pump();
  } else {
    schedule_wake();
  }
}

void Member::handle(const Turn& action) {
  if (!is(action.life)) return;
  turn_requested_ = false;
  if (!paused_) pump();
}

void Member::request_turn() {
  if (resuming_) return;
  if (stage_.swarm.turn_max == Duration(0) || stage_.healed) return pump();
  if (turn_requested_) return;
  turn_requested_ = true;
  stage_.after(up_to(stage_.clock_rng, stage_.swarm.turn_max), Turn{number(), life_});
}

void Member::notify_removed() {
  if (!node_) return;
  stage_.reached(Situation::kRemovedMemberRefused);
  removed_ = true;
  step([](raft::Node&) {});
}

void Member::pump() {
  if (events_since_turn_ > 1) stage_.reached(Situation::kManyEventsInOneOutput);
  events_since_turn_ = 0;
  const Index applied = node_->applied();
  const bool tick = local() >= node_->deadline();
  node_->pump(local());
  if (tick) stage_.log_event("[{}] tick", id_);
  check_after_events((tick ? 1 : 0) + (node_->applied() > applied ? 1 : 0));
  checker_.knows_committed(id_, before_.term, before_.commit, before_.configuration);
  checker_.after_turn(before_, local());
  check_transfer_timeout();
  check_reads();
  events_since_turn_ = 0;
  if (removed_) {
    stage_.log_event("{} was removed and exits", id_);
    halted_ = true;
    files_.kill(stage_.nemesis_rng.next());
    end_process();
    return observer_.on_stopped(*this);
  }
  schedule_wake();
}

void Member::check_after_events(int events) {
  stage_.events += static_cast<std::uint64_t>(events);
  events_since_turn_ += events;
  raft::CoreStatus status = node_->status();
  checker_.after_event(node_->core(), status, before_, stage_.now);
  check_bounds(status);
  if (status.term != before_.term || status.transferring_to != before_.transferring_to) {
    transferring_since_ = local();
  }
  cover(status);
  Trace& trace = stage_.trace;
  trace.mix(static_cast<std::uint64_t>(stage_.now.time_since_epoch().count()) ^ id_.value() << 56);
  trace.mix(status.term.value() ^ status.last.index.value() << 20 ^ status.commit.value() << 40);
  trace.mix(static_cast<std::uint64_t>(status.role) ^ status.durable.value() << 8 ^
            state_.digest());
  before_ = std::move(status);
}

// A leadership transfer must time out (Raft §3.10), at the latest in the first turn after its
// deadline, which for a paused process is the first after it resumes.
void Member::check_transfer_timeout() const {
  const raft::CoreOptions& options = stage_.swarm.core;
  if (before_.role != raft::RoleName::kLeader || before_.transferring_to.is_zero() ||
      local() - transferring_since_ <= options.election_timeout_min + options.heartbeat_interval) {
    return;
  }
  violated("member {} has been transferring leadership to {} for {} ms", id_,
           before_.transferring_to, (local() - transferring_since_) / milliseconds(1));
}

// A sole voter must answer reads at once: no reply will ever arrive to trigger them later.
void Member::check_reads() const {
  if (reads_waiting_ == 0 || !before_.confirmed || before_.applied < before_.commit ||
      !raft::decides_alone(before_.configuration, id_)) {
    return;
  }
  violated("member {} is the only voter, and {} reads are still waiting", id_, reads_waiting_);
}

// A leader's uncommitted bytes are bounded, and it commits only what is on its own disk.
void Member::check_bounds(const raft::CoreStatus& status) const {
  if (status.role != raft::RoleName::kLeader) return;
  const bool as_before = before_.role == status.role && before_.term == status.term;
  const raft::CoreOptions& options = stage_.swarm.core;
  // A configuration is always accepted, and so is a single entry of any size.
  if (as_before && status.configuration_index == before_.configuration_index &&
      before_.uncommitted_bytes > 0 && status.uncommitted_bytes > before_.uncommitted_bytes &&
      status.uncommitted_bytes > options.uncommitted_bytes_max) {
    violated("member {} accepts {} uncommitted bytes", id_, status.uncommitted_bytes);
  }
  if (as_before && status.commit > before_.commit && status.commit > status.durable) {
    violated("member {} commits {}, and its disk ends at {}", id_, status.commit, status.durable);
  }
}

void Member::cover(const raft::CoreStatus& status) {
  if (status.commit > status.durable) stage_.reached(Situation::kCommitAheadOfDisk);
  if (status.commit > before_.commit && status.configuration.members().size() == 1) {
    stage_.reached(Situation::kSingleMemberCommit);
  }
}

void Member::schedule_wake() {
  const Instant deadline = node_->deadline();
  if (deadline == Instant::max()) return;
  const Instant at = global(deadline);
  if (wake_at_ && *wake_at_ <= at) return;
  wake_at_ = at;
  stage_.schedule.add(at, Wake{number(), life_});
}

Duration Member::time_to_flush() {
  const bool rarely = stage_.swarm.uneven_flushes && id_.value() % 3 == 0;
  return exponential(stage_.disk_rng, stage_.swarm.flush_every * (rarely ? 10 : 1));
}

void Member::handle(const Flush& action) {
  if (!is(action.life) || !node_) return;
  if (action.stage == Flush::Stage::kBegin) {
    stage_.after(time_to_flush() + microseconds(1), action);
    if (paused_ || flushing_ || state_.applied() == flushed_.applied()) return;
    flushing_ = state_;
    stage_.after(2 * exponential(stage_.disk_rng, stage_.swarm.sync_mean) + Duration(1),
                 Flush{Flush::Stage::kDone, number(), life_});
    return;
  }
  if (!flushing_) return;  // a snapshot has taken its place
  flushed_ = std::move(*flushing_);
  flushing_.reset();
  step([through = flushed_.applied()](raft::Node& node) { node.flushed(through); });
}

}  // namespace coord::sim
