#include "service/server/place.h"

#include <spdlog/spdlog.h>

#include <utility>
#include <variant>

#include "service/state/printable.h"

namespace coord::service {

namespace {
constexpr kj::Duration kClaimAgain = 10 * kj::MINUTES;
}

Place::Place(DataDirectory& data, Identity identity, std::string peer_address,
             const Incarnations::Known& met, Probation probation, const State& state,
             kj::Timer& timer, Worker& disk, Handlers handlers)
    : data_(data),
      identity_(std::move(identity)),
      peer_address_(std::move(peer_address)),
      handlers_(std::move(handlers)),
      incarnations_(data.met(), met, disk, handlers_.failed),
      probation_(std::move(probation)),
      state_(state),
      timer_(timer),
      disk_(disk),
      end_(kj::READY_NOW) {}

void Place::begin(const raft::Configuration& configuration) {
  follow(configuration);
  if (probation_.over()) take_part();
  if (const auto why = why_it_does_not_serve()) spdlog::info("{}", *why);
}

void Place::on_fact(const raft::Fact& fact) {
  if (const auto* changed = std::get_if<raft::ConfigurationChanged>(&fact)) {
    follow(changed->configuration);
  }
  if (std::holds_alternative<raft::Removed>(fact)) removed();
  if (const auto* forgotten = std::get_if<raft::EntriesForgotten>(&fact)) {
    is_outdated(
        fmt::format("was put back to an older copy: it ends with entry {}, and this member, {}, "
                    "had acknowledged entries up to {}. Its later votes and entries are lost, so "
                    "it must not take part in consensus",
                    forgotten->last.index, identity_.name, forgotten->acknowledged));
  }
  if (const auto* contradicted = std::get_if<raft::StateContradicted>(&fact)) {
    is_outdated(
        fmt::format("has entries that the cluster has lost: other members' disks were put back to "
                    "older copies, and the cluster has continued without the entries that this "
                    "member, {}, has from {} (or earlier) to {}",
                    identity_.name, contradicted->theirs.index, contradicted->committed.index));
  }
}

void Place::follow(const raft::Configuration& configuration) {
  is_member_ = configuration.contains(identity_.member);
  is_alone_ = is_member_ && configuration.members().size() == 1;
  incarnations_.members_are(configuration);
  handlers_.peers(configuration.addresses);
  std::vector<MemberId> voters = configuration.voters;
  std::erase(voters, identity_.member);
  handlers_.other_voters(std::move(voters));
}

rpc::Task<Status> Place::meet(raft::Introduction other) {
  const auto removed = [&] {
    return make_error(ErrorCode::kMemberRemoved, "member {} was removed from the cluster",
                      other.member);
  };
  if (state_.was_removed(other.member)) co_return removed();
  auto meeting = incarnations_.meet(other.member, other.incarnation);
  Status met = co_await std::move(meeting);
  if (met.ok() && state_.was_removed(other.member)) co_return removed();
  co_return met;
}

void Place::greeted(MemberId other) {
  if (!probation_.accepted_by(other)) return;
  if (probation_.over()) take_part();
  spdlog::info("{}", probation_.over()
                         ? "enough peers have accepted this member: it takes part in consensus"
                         : probation_.text(handlers_.describe));
}

void Place::refused(MemberId other, const Error& error) {
  if (error.code == ErrorCode::kMemberRemoved) return removed();
  if (error.code != ErrorCode::kWrongIncarnation || std::exchange(ending_, true)) return;
  Error why = make_error(
      error.code,
      "member {} knows this member, {}, with a different disk: its data directory was lost or "
      "replaced. Its votes and acknowledged entries are gone, so it must not take part in "
      "consensus. To restore it from the others, start it once with --rebuild and its usual "
      "settings. (A cluster that has never had a leader has nothing to lose: empty the data "
      "directories of all its members and restart them.)",
      other, identity_.name);
  end(std::move(why));
}

// If a cluster of one has grown and its first member loses its disk, that member starts a new
// cluster of one, and the others still dial it. Only a brand-new, empty cluster can be in that
// situation. The claim is unauthenticated, so a cluster that holds data only logs it.
void Place::claimed(ClusterId other, const std::string& address) {
  if (!is_a_new_cluster_of_one()) return tell_of_claim(other, address);
  if (std::exchange(ending_, true)) return;
  Error error = make_error(
      ErrorCode::kWrongIncarnation,
      "this member, {}, started its own cluster on an empty disk, but others know it as a member "
      "of the cluster {:016x}. This data directory is now unusable. If that cluster is new, "
      "--initial-cluster was forgotten here: empty the data directory and start this member with "
      "the same list as the others. Otherwise this member has lost its disk: start it once with "
      "--rebuild and --join HOST:PORT,... (client addresses of that cluster's members)",
      identity_.name, other.value());
  // Block the loop on purpose, so that no write is accepted in the meantime.
  if (Status status = data_.mark_removed(error.message); !status.ok()) {
    return handlers_.failed(status.error());
  }
  end(std::move(error));
}

// True if abandoning this cluster loses nothing: this process created it, and it has had no writes.
bool Place::is_a_new_cluster_of_one() const {
  return data_.is_new() && identity_.initial.size() == 1 && is_alone_ && !state_.configuration() &&
         state_.revision() == Revision() && state_.lease_count() == 0;
}

void Place::tell_of_claim(ClusterId other, const std::string& address) {
  if (claim_told_ && timer_.now() - *claim_told_ < kClaimAgain) return;
  claim_told_ = timer_.now();
  spdlog::error(
      "the member at {} expects this member, {}, to be in the cluster {:016x}, but it is in "
      "{:016x}. {}",
      printable(address), identity_.name, other.value(), identity_.cluster.value(),
      identity_.initial.size() == 1
          ? "This member started its own cluster. If that was unintended, empty its data directory "
            "and start it with the same --initial-cluster as the others, or with --join"
          : "Most likely --initial-cluster differs between members: compare them. Otherwise one of "
            "the two has the data directory of an older cluster");
}

// Must run before the first message, vote or entry.
void Place::take_part() {
  if (Status status = data_.mark_begun(); !status.ok()) handlers_.failed(status.error());
}

void Place::removed() {
  if (std::exchange(ending_, true)) return;
  Error error = make_error(
      ErrorCode::kMemberRemoved,
      "this member, {}, was removed from the cluster and cannot start with this data directory "
      "again. To add it back, start it once with --rebuild and its usual settings",
      identity_.name);
  end_ = leave(std::move(error));
}

void Place::is_outdated(const std::string& what) {
  if (std::exchange(ending_, true)) return;
  end_ = leave(
      make_error(ErrorCode::kCorrupt, "the data directory {} {}", data_.path().string(), what));
}

void Place::end(Error error) {
  end_ = kj::evalLater([this, error = std::move(error)] {
           handlers_.ended(error);
         }).eagerlyEvaluate(nullptr);
}

rpc::Task<void> Place::leave(Error error) {
  const kj::TimePoint earliest = timer_.now() + kGrace.count() * kj::MILLISECONDS;
  auto marked = kj::newPromiseAndFulfiller<Status>();
  marked_ = kj::mv(marked.fulfiller);
  disk_.run(
      [&data = data_, error] {
        return error.code == ErrorCode::kMemberRemoved ? data.mark_removed(error.message)
                                                       : data.mark_damaged(error.message);
      },
      [this](Status status) { marked_->fulfill(std::move(status)); });
  const Status status = co_await kj::mv(marked.promise);
  if (!status.ok()) {
    handlers_.failed(status.error());
    co_return;
  }
  co_await timer_.atTime(earliest);
  handlers_.ended(error);
}

std::optional<std::string> Place::why_it_does_not_serve() const {
  if (!probation_.over()) return probation_.text(handlers_.describe);
  if (is_member_) return std::nullopt;
  if (!identity_.joined()) return "this member is not in the cluster's configuration";
  if (data_.is_being_rebuilt()) return "this member is being rebuilt and has not rejoined yet";
  return fmt::format(
      "this member waits to be added to the cluster: coordctl member add {} --peer {}",
      identity_.name, peer_address_);
}

}  // namespace coord::service
