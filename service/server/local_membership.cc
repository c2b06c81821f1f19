#include "service/server/local_membership.h"

#include <spdlog/spdlog.h>

#include <utility>
#include <variant>

#include "service/state/printable.h"

namespace coord::service {

namespace {
constexpr kj::Duration kClaimLogInterval = 10 * kj::MINUTES;
}

LocalMembership::LocalMembership(DataDirectory& data, Identity identity, std::string peer_address,
                                 const Incarnations::Known& incarnations,
                                 FirstStartQuorum first_start, const State& state, kj::Timer& timer,
                                 Worker& disk, Handlers handlers)
    : data_(data),
      identity_(std::move(identity)),
      peer_address_(std::move(peer_address)),
      handlers_(std::move(handlers)),
      incarnations_(data.incarnations(), incarnations, disk, handlers_.failed),
      first_start_(std::move(first_start)),
      state_(state),
      timer_(timer),
      disk_(disk),
      stop_task_(kj::READY_NOW) {}

void LocalMembership::begin(const raft::Configuration& configuration) {
  apply_configuration(configuration);
  if (first_start_.reached()) start_participating();
  if (const auto why = why_not_serving()) spdlog::info("{}", *why);
}

void LocalMembership::on_fact(const raft::Fact& fact) {
  if (const auto* changed = std::get_if<raft::ConfigurationChanged>(&fact)) {
    apply_configuration(changed->configuration);
  }
  if (std::holds_alternative<raft::Removed>(fact)) removed();
  if (const auto* forgotten = std::get_if<raft::EntriesForgotten>(&fact)) {
    stop_as_outdated(
        fmt::format("was put back to an older copy: it ends with entry {}, and this member, {}, "
                    "had acknowledged entries up to {}. Its later votes and entries are lost, so "
                    "it must not take part in consensus",
                    forgotten->last.index, identity_.name, forgotten->acknowledged));
  }
  if (const auto* contradicted = std::get_if<raft::StateContradicted>(&fact)) {
    stop_as_outdated(
        fmt::format("has entries that the cluster has lost: other members' disks were put back to "
                    "older copies, and the cluster has continued without the entries that this "
                    "member, {}, has from {} (or earlier) to {}",
                    identity_.name, contradicted->theirs.index, contradicted->committed.index));
  }
}

void LocalMembership::apply_configuration(const raft::Configuration& configuration) {
  is_member_ = configuration.contains(identity_.member);
  is_alone_ = is_member_ && configuration.members().size() == 1;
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
  if (state_.was_removed(other.member)) co_return removed();
  auto admission = incarnations_.admit(other.member, other.incarnation);
  Status admitted = co_await std::move(admission);
  if (admitted.ok() && state_.was_removed(other.member)) co_return removed();
  co_return admitted;
}

void LocalMembership::on_handshake(MemberId other) {
  if (!first_start_.accepted_by(other)) return;
  if (first_start_.reached()) start_participating();
  spdlog::info("{}", first_start_.reached()
                         ? "enough peers have accepted this member: it takes part in consensus"
                         : first_start_.text(handlers_.describe));
}

void LocalMembership::refused(MemberId other, const Error& error) {
  if (error.code == ErrorCode::kMemberRemoved) return removed();
  if (error.code != ErrorCode::kWrongIncarnation || std::exchange(stopping_, true)) return;
  Error why = make_error(
      error.code,
      "member {} knows this member, {}, with a different disk: its data directory was lost or "
      "replaced. Its votes and acknowledged entries are gone, so it must not take part in "
      "consensus. To restore it from the others, start it once with --rebuild and its usual "
      "settings. (A cluster that has never had a leader has nothing to lose: empty the data "
      "directories of all its members and restart them.)",
      other, identity_.name);
  stop(std::move(why));
}

// If a cluster of one has grown and its first member loses its disk, that member starts a new
// cluster of one, and the others still dial it. Only a brand-new, empty cluster can be in that
// situation. The claim is unauthenticated, so a cluster that holds data only logs it.
void LocalMembership::dialled_by_other_cluster(ClusterId other, const std::string& address) {
  if (!is_a_new_cluster_of_one()) return log_claim(other, address);
  if (std::exchange(stopping_, true)) return;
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
  stop(std::move(error));
}

// True if abandoning this cluster loses nothing: this process created it, and it has had no writes.
bool LocalMembership::is_a_new_cluster_of_one() const {
  return data_.is_new() && identity_.initial.size() == 1 && is_alone_ && !state_.configuration() &&
         state_.revision() == Revision() && state_.lease_count() == 0;
}

void LocalMembership::log_claim(ClusterId other, const std::string& address) {
  if (claim_logged_at_ && timer_.now() - *claim_logged_at_ < kClaimLogInterval) return;
  claim_logged_at_ = timer_.now();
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
void LocalMembership::start_participating() {
  if (Status status = data_.mark_participated(); !status.ok()) handlers_.failed(status.error());
}

void LocalMembership::removed() {
  if (std::exchange(stopping_, true)) return;
  Error error = make_error(
      ErrorCode::kMemberRemoved,
      "this member, {}, was removed from the cluster and cannot start with this data directory "
      "again. To add it back, start it once with --rebuild and its usual settings",
      identity_.name);
  stop_task_ = mark_and_stop(std::move(error));
}

void LocalMembership::stop_as_outdated(const std::string& what) {
  if (std::exchange(stopping_, true)) return;
  stop_task_ = mark_and_stop(
      make_error(ErrorCode::kCorrupt, "the data directory {} {}", data_.path().string(), what));
}

void LocalMembership::stop(Error error) {
  stop_task_ = kj::evalLater([this, error = std::move(error)] {
                 handlers_.ended(error);
               }).eagerlyEvaluate(nullptr);
}

rpc::Task<void> LocalMembership::mark_and_stop(Error error) {
  const kj::TimePoint earliest = timer_.now() + kShutdownDelay.count() * kj::MILLISECONDS;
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

std::optional<std::string> LocalMembership::why_not_serving() const {
  if (!first_start_.reached()) return first_start_.text(handlers_.describe);
  if (is_member_) return std::nullopt;
  if (!identity_.joined()) return "this member is not in the cluster's configuration";
  if (data_.is_being_rebuilt()) return "this member is being rebuilt and has not rejoined yet";
  return fmt::format(
      "this member waits to be added to the cluster: coordctl member add {} --peer {}",
      identity_.name, peer_address_);
}

}  // namespace coord::service
