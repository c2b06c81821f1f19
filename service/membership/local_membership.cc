#include "service/membership/local_membership.h"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <cstdlib>
#include <string_view>
#include <utility>
#include <variant>

#include "raft/base/printable.h"
#include "raft/storage/log.h"
#include "raft/storage/posix_file_system.h"
#include "schema/rpc/sync.h"
#include "service/state/access/access_control.h"
#include "service/state/command_reader.h"

namespace coord::service {

namespace {
constexpr kj::Duration kClaimLogInterval = 10 * kj::MINUTES;
constexpr kj::Duration kMarkRetryInterval = 10 * kj::SECONDS;
constexpr kj::Duration kSurveyPauseMin = 10 * kj::MILLISECONDS;
constexpr kj::Duration kSurveyPauseMax = 500 * kj::MILLISECONDS;
// In the markers of every version, before the index.
constexpr std::string_view kHadAcknowledged = "had acknowledged entries up to ";
}  // namespace

LocalMembership::LocalMembership(DataDirectory& data, Identity identity, const Options& options,
                                 const State& state, kj::Timer& timer, Worker& disk,
                                 Handlers handlers)
    : data_(data),
      identity_(std::move(identity)),
      peer_address_(options.peer_address),
      listening_time_(options.listening_time),
      has_cluster_file_(options.has_cluster_file),
      was_added_first_(options.was_added_first),
      handlers_(std::move(handlers)),
      incarnations_(data.anchored(data.incarnations()), options.incarnations, disk,
                    handlers_.failed),
      state_(state),
      timer_(timer),
      disk_(disk),
      progress_at_(timer.now()),
      stop_task_(kj::READY_NOW) {
  // The leader takes the remaining steps of a rebuild.
  if (has_cluster_file_ && data.is_being_rebuilt()) {
    if (const Status ended = data.end_rebuild(); !ended.ok())
      spdlog::error("{}", ended.error().message);
  }
  if (options.is_first_start) first_start_.emplace(identity_, data.founding());
}

ClusterId LocalMembership::cluster() const {
  return first_start_ ? first_start_->cluster() : cluster_of(identity_, data_.founding());
}

raft::FoundingStatus LocalMembership::founding_status() const {
  const bool waits = first_start_ && !first_start_->missing().empty();
  return {.origin = identity_.cluster,
          .vote = data_.founding().vote,
          .waits_for = waits ? first_start_->text(handlers_.describe) : ""};
}

void LocalMembership::begin(const raft::Configuration& configuration) {
  follow_level();
  apply_configuration(configuration);
  if (!first_start_) {
    start_participating();
    if (const auto why = why_not_serving()) spdlog::info("{}", *why);
    return;
  }
  for (const auto& [id, member] : identity_.initial) {
    if (id == identity_.member) continue;
    first_start_tasks_.push_back(
        survey_repeatedly(id, member.peer_address).promise().eagerlyEvaluate(nullptr));
  }
  first_start_tasks_.push_back(listen().promise().eagerlyEvaluate(nullptr));
}

rpc::Task<void> LocalMembership::listen() {
  // In steps, so that the time cannot pass while this process is stalled and reads no handshake.
  constexpr int kSteps = 10;
  for (int step = 0; step < kSteps && listening_time_ > Duration(0); ++step) {
    co_await timer_.afterDelay(to_kj(listening_time_ / kSteps));
    progress_at_ = timer_.now();
  }
  if (!first_start_) co_return;
  first_start_->end_listening();
  advance_first_start();
}

rpc::Task<void> LocalMembership::survey_repeatedly(MemberId peer, std::string address) {
  while (first_start_ && !stopping_) {
    if (first_start_->awaits(peer)) {
      const Result<raft::Survey> found = co_await handlers_.survey(peer, address);
      if (!first_start_) break;
      if (found.ok() && found->refusal && first_start_->heeds(*found)) {
        refused(peer, *found->refusal);
      }
      first_start_->surveyed(peer, found);
      advance_first_start();
    }
    // Founding takes a few quick rounds, but the wait for a peer may take days.
    co_await timer_.afterDelay(
        std::clamp((timer_.now() - progress_at_) / 2, kSurveyPauseMin, kSurveyPauseMax));
  }
}

// Blocks the loop for its few writes: no peer may see a vote or an id that a crash could undo.
void LocalMembership::advance_first_start() {
  if (stopping_) return;
  if (Status status = first_start_->decide(); !status.ok()) return stop_as_claimed(status.error());
  if (const FoundingRecord record = first_start_->record(); record != data_.founding()) {
    if (Status status = data_.set_founding(record); !status.ok()) {
      stopping_ = true;
      return handlers_.failed(status.error());
    }
    progress_at_ = timer_.now();
    if (!record.cluster.is_zero()) handlers_.settled();
  }
  if (first_start_->is_complete()) {
    start_participating();
    first_start_.reset();
    spdlog::info("the first start is complete: this member takes part in the cluster {:016x}",
                 cluster().value());
  } else if (first_start_->missing() != missing_) {
    missing_ = first_start_->missing();
    has_logged_missing_ = missing_.empty();
    progress_at_ = timer_.now();
  } else if (first_start_->has_asked_all() && timer_.now() - progress_at_ >= kSurveyPauseMax &&
             !std::exchange(has_logged_missing_, true)) {
    spdlog::info("{}", first_start_->text(handlers_.describe));
  }
}

void LocalMembership::on_fact(const raft::Fact& fact) {
  if (const auto* changed = std::get_if<raft::ConfigurationChanged>(&fact)) {
    apply_configuration(changed->configuration);
  }
  if (std::holds_alternative<raft::Removed>(fact)) removed();
  if (const auto* forgotten = std::get_if<raft::EntriesForgotten>(&fact)) {
    stop_as_outdated(fmt::format(
        "was put back to an older copy: it ends with entry {}, and this member, {}, "
        "{}{}. Its later votes and entries are lost, so "
        "it must not take part in consensus, unless the newest files are put back",
        forgotten->last.index, identity_.name, kHadAcknowledged, forgotten->acknowledged));
  }
  if (const auto* contradicted = std::get_if<raft::StateContradicted>(&fact)) {
    stop_as_outdated(
        fmt::format("{}: other members' disks were put back to "
                    "older copies, and the cluster has continued without the entries that this "
                    "member, {}, has from {} (or earlier) to {}",
                    kHasLostEntries, identity_.name, contradicted->theirs.index,
                    contradicted->committed.index));
  }
}

std::span<const raft::Entry> LocalMembership::until_unmarked_raise(
    std::span<const raft::Entry> entries) {
  if (marked_level_ == kFeatureLevel) return entries;
  // A malformed entry and an unknown level are left to the state.
  const auto may_apply = [this](const raft::Entry& entry) {
    if (entry.type != raft::EntryType::kCommand) return true;
    std::uint16_t level = 0;
    kj::runCatchingExceptions([&] {
      CommandReader reader(entry.payload);
      if (reader.get().isRaiseLevel()) level = reader.get().getRaiseLevel();
    });
    return level <= state_.level() || level > kFeatureLevel || mark_level(level);
  };
  return {entries.begin(), std::ranges::find_if_not(entries, may_apply)};
}

// A failure is not fatal: the disk may be full, and the old version stops at the level too.
bool LocalMembership::mark_level(std::uint16_t level) {
  if (level <= marked_level_) return true;
  if (mark_failed_at_ && timer_.now() - *mark_failed_at_ < kMarkRetryInterval) return true;
  if (level <= marking_level_) return false;
  marking_level_ = level;
  disk_.run([&data = data_, level] { return data.mark_level(level); },
            [this, level](const Status& marked) { on_marked(level, marked); });
  return false;
}

void LocalMembership::on_marked(std::uint16_t level, const Status& marked) {
  if (marking_level_ == level) marking_level_ = 0;
  if (marked.ok()) {
    marked_level_ = level;
    spdlog::info("feature level {}: the data needs version {} or later", level,
                 oldest_version(level));
  } else if (!std::exchange(mark_failed_at_, timer_.now())) {
    spdlog::warn("cannot record feature level {} in the identity file yet: {}", level,
                 marked.error().message);
  }
}

void LocalMembership::apply_configuration(const raft::Configuration& configuration) {
  is_member_ = configuration.contains(identity_.member);
  members_ = configuration.members().size();
  incarnations_.set_members(configuration);
  handlers_.peers(configuration.addresses);
  std::vector<MemberId> voters = configuration.voters;
  std::erase(voters, identity_.member);
  handlers_.other_voters(std::move(voters));
}

rpc::Task<Status> LocalMembership::admit(raft::Introduction other) {
  const auto removed = [&] {
    return make_error(ErrorCode::kMemberRemoved, "member {} was removed from the cluster",
                      other.member);
  };
  // The incarnation comes first: another disk is another member, whose id was never removed.
  Status admitted = co_await incarnations_.admit(other.member, other.incarnation);
  if (admitted.ok() && state_.was_removed(other.member)) co_return removed();
  co_return admitted;
}

void LocalMembership::refused(MemberId other, const Error& error) {
  if (error.code == ErrorCode::kMemberRemoved) return removed();
  if (error.code != ErrorCode::kWrongIncarnation) return;
  // After the first start, a quorum has accepted this disk. A minority that rejects it is left from
  // an earlier cluster with the same id, which version 0.2 gave to all with the same list.
  refused_by_.insert(other);
  if (!first_start_ && 2 * refused_by_.size() <= members_) return;
  if (first_start_ && has_cluster_file_) return stop_as_claimed(error);
  if (std::exchange(stopping_, true)) return;
  stop(lost_disk(identity_.name, handlers_.describe(other)));
}

// The claim is unauthenticated, and may come from the remains of an earlier cluster, so a cluster
// that holds data only logs it.
void LocalMembership::dialled_by_other_cluster(ClusterId other, const std::string& address) {
  if (first_start_ && data_.founding().cluster.is_zero())
    return first_start_->dialled(other, address);
  if (!is_a_new_cluster_of_one()) return log_claim(other, address);
  stop_as_claimed(claimed_by(identity_.name, other, address));
}

// True if abandoning this cluster loses nothing: this process created it, and no client has written
// to it. The cluster takes its first revision by itself.
bool LocalMembership::is_a_new_cluster_of_one() const {
  if (!data_.is_new() || identity_.initial.size() != 1 || members_ != 1 || state_.configuration() ||
      state_.revision() > state_.founded_at() || state_.lease_count() > 0 ||
      state_.access().enabled()) {
    return false;
  }
  const auto keys = state_.range({.range = {.kind = KeyRange::Kind::kPrefix}, .limit = 1});
  return keys.ok() && keys->items.empty();
}

// The marker keeps a restart from founding the cluster while the claimant is out of reach.
void LocalMembership::stop_as_claimed(Error error) {
  if (std::exchange(stopping_, true)) return;
  if (has_cluster_file_) {
    error = make_error(ErrorCode::kMemberRemoved,
                       "this member, {}, was known to a cluster before its first start",
                       identity_.name);
  }
  // Block the loop on purpose, so that no write is accepted in the meantime.
  if (Status status = data_.mark_removed(error.message); !status.ok()) {
    return handlers_.failed(status.error());
  }
  stop(std::move(error));
}

std::optional<std::string> LocalMembership::claim_warning() const {
  if (!claim_logged_at_ || timer_.now() - *claim_logged_at_ > 2 * kClaimLogInterval) return {};
  return "another cluster counts this member as its own, and may also grant locks: see the log";
}

void LocalMembership::log_claim(ClusterId other, const std::string& address) {
  if (claim_logged_at_ && timer_.now() - *claim_logged_at_ < kClaimLogInterval) return;
  claim_logged_at_ = timer_.now();
  spdlog::error(
      "the member at {} expects this member, {}, to be in the cluster {:016x}, but it is in "
      "{:016x}. {}",
      printable(address), identity_.name, other.value(), cluster().value(),
      identity_.initial.size() == 1
          ? "This member started its own cluster. If it was restored to replace the other, stop "
            "the other's members. If its cluster was unintended, empty its data directory "
            "and start it with the same --initial-cluster as the others, or with --join"
          : "One of the two has another --initial-cluster, was restored from a backup without the "
            "other, or has the data directory of an earlier cluster. If this cluster was restored "
            "to replace the other, stop the other's members. Otherwise, to make one a member of "
            "the other's cluster, empty its data directory and start it once with --rebuild");
}

// Must run before the first message, vote or entry.
void LocalMembership::start_participating() {
  if (Status status = data_.mark_participated(); !status.ok()) handlers_.failed(status.error());
}

void LocalMembership::removed() {
  if (std::exchange(stopping_, true)) return;
  Error error = make_error(
      ErrorCode::kMemberRemoved, "this member, {}, was removed from the cluster{}", identity_.name,
      has_cluster_file_
          ? ""
          : " and cannot start with this data directory "
            "again. To add it back, start it once with --rebuild and its usual settings");
  stop_task_ = mark_and_stop(std::move(error));
}

void LocalMembership::stop_as_outdated(const std::string& what) {
  if (std::exchange(stopping_, true)) return;
  stop_task_ = mark_and_stop(
      make_error(ErrorCode::kCorrupt, "the data directory {} {}", data_.path().string(), what));
}

// Blocks the loop on purpose, so that nothing more is read from the state.
void LocalMembership::outvoted(const Error& error) {
  if (const Status marked = data_.mark_damaged(error.message); !marked.ok()) {
    spdlog::error("cannot mark the data directory as damaged: {}", marked.error().message);
  }
  handlers_.failed(error);
}

void LocalMembership::stop(Error error) {
  stop_task_ = kj::evalLater([this, error = std::move(error)] {
                 handlers_.ended(error);
               }).eagerlyEvaluate(nullptr);
}

rpc::Task<void> LocalMembership::mark_and_stop(Error error) {
  const kj::TimePoint earliest = timer_.now() + kShutdownDelay.count() * kj::MILLISECONDS;
  // The program that removed the member may be emptying its directory now, and would miss a new
  // file.
  const bool is_removed = error.code == ErrorCode::kMemberRemoved;
  if (is_removed) co_await timer_.atTime(earliest);
  auto marked = kj::newPromiseAndFulfiller<Status>();
  marked_ = kj::mv(marked.fulfiller);
  disk_.run(
      [&data = data_, error, is_removed] {
        return is_removed ? data.mark_removed(error.message) : data.mark_damaged(error.message);
      },
      [this](Status status) { marked_->fulfill(std::move(status)); });
  const Status status = co_await kj::mv(marked.promise);
  if (!status.ok()) {
    handlers_.failed(status.error());
    co_return;
  }
  if (!is_removed) co_await timer_.atTime(earliest);
  handlers_.ended(error);
}

std::optional<std::string> LocalMembership::why_not_serving() const {
  if (first_start_) return first_start_->text(handlers_.describe);
  if (is_member_) return std::nullopt;
  if (!identity_.joined()) return "this member is not in the cluster's configuration";
  if (has_cluster_file_) return "this member waits for the leader to add it";
  if (was_added_first_) return "this member waits for the leader's entries";
  if (data_.is_being_rebuilt()) return "this member is being rebuilt and has not rejoined yet";
  return fmt::format(
      "this member waits to be added to the cluster: coordctl member add {} --peer {}",
      identity_.name, peer_address_);
}

void unmark_if_log_is_back(const std::filesystem::path& directory, const Identity& identity) {
  const auto data = DataDirectory::lock(directory);
  const auto marker = data.ok() ? data->why_unusable() : std::nullopt;
  if (!marker || !data->has_log()) return;
  const std::size_t at = marker->message.find(kHadAcknowledged);
  if (at == std::string::npos) return;
  const Index acknowledged(
      std::strtoull(marker->message.c_str() + at + kHadAcknowledged.size(), nullptr, 10));
  raft::PosixFileSystem files;
  const auto log = raft::Log::open(files, {.directory = data->anchored(data->log()),
                                           .cluster = identity.cluster,
                                           .member = identity.member,
                                           .prepare_in_background = false,
                                           .defer_repair = true});
  if (!log.ok() || acknowledged.is_zero() || (*log)->recovered().last.index < acknowledged) return;
  if (data->unmark_damaged().ok()) spdlog::info("the log has entry {} again", acknowledged);
}

}  // namespace coord::service
