#include "service/membership/rebuild.h"

#include <fmt/ranges.h>
#include <kj/exception.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "raft/storage/log.h"
#include "raft/storage/posix_file_system.h"
#include "raft/transport/transport.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/task.h"
#include "service/directory/member_files.h"
#include "service/membership/join.h"
#include "service/membership/reserved_place.h"
#include "service/state/state.h"

namespace coord::service {

namespace {

constexpr milliseconds kIdentifyTimeout{2000};
// Per request; long enough for an election.
constexpr std::uint32_t kDeadlineMs = 5000;
constexpr auto kAnswerTimeout = (kDeadlineMs + 1000) * kj::MILLISECONDS;
constexpr auto kDialTimeout = 2 * kj::SECONDS;
// Transient errors, such as an election or a concurrent membership change, are retried.
constexpr int kTries = 6;
constexpr auto kRetryDelay = 500 * kj::MILLISECONDS;

// --- Requests to the other members' client ports -------------------------------------------------

template <class T>
using Ask = std::function<rpc::Task<Result<T>>(schema::Membership::Client)>;

// Tries the addresses in order and returns the first response.
template <class T>
rpc::Task<Result<T>> ask_any(Dialer dialer, std::vector<std::string> addresses, Ask<T> ask) {
  std::string reasons;
  for (const std::string& address : addresses) {
    try {
      auto dialling = dial_cluster(dialer, address);
      const auto connection =
          co_await dialer.loop.timer().timeoutAfter(kDialTimeout, std::move(dialling).promise());
      auto asking = ask(connection->services().getMembership());
      co_return co_await dialer.loop.timer().timeoutAfter(kAnswerTimeout,
                                                          std::move(asking).promise());
    } catch (const kj::Exception& exception) {
      reasons +=
          fmt::format("{}{}: {}", reasons.empty() ? "" : "; ", address, raft::reason_of(exception));
    }
  }
  co_return make_error(ErrorCode::kUnreachable, "cannot reach any other member: {}", reasons);
}

struct CatchUpProgress {
  MemberId id;
  bool caught_up = false;
  bool active = false;
};

using AllProgress = std::vector<CatchUpProgress>;

rpc::Task<Result<AllProgress>> ask_progress(schema::Membership::Client members) {
  auto request = members.progressRequest();
  request.setDeadlineMs(kDeadlineMs);
  const auto answer = co_await request.send();
  if (answer.hasFailure()) co_return to_error(answer.getFailure());
  AllProgress all;
  for (const auto member : answer.getMembers()) {
    all.push_back({MemberId(member.getId()), member.getCaughtUp(), member.getRecentlyActive()});
  }
  co_return all;
}

using FillChange = std::function<void(schema::MemberChange::Builder)>;

rpc::Task<Result<MemberId>> ask_change(schema::Membership::Client members, FillChange fill) {
  auto request = members.changeRequest();
  request.setDeadlineMs(kDeadlineMs);
  fill(request.initChange());
  const auto answer = co_await request.send();
  if (answer.hasFailure()) co_return to_error(answer.getFailure());
  co_return MemberId(answer.getMember());
}

rpc::Task<Result<MemberId>> change_members(Dialer dialer, std::vector<std::string> others,
                                           FillChange change) {
  return ask_any<MemberId>(dialer, std::move(others), [change](schema::Membership::Client members) {
    return ask_change(std::move(members), change);
  });
}

// --- Finding the other members -------------------------------------------------------------------

// The peer addresses in the log's last configuration. Empty if the log is unreadable or has none.
std::set<std::string> peers_in_log(const DataDirectory& data, const Identity& identity) {
  raft::PosixFileSystem files;
  if (!data.has_log()) return {};
  const auto log = raft::Log::open(files, {.directory = data.anchored(data.log()),
                                           .cluster = identity.cluster,
                                           .member = identity.member,
                                           .prepare_in_background = false,
                                           .defer_repair = true});
  if (!log.ok()) return {};
  std::set<std::string> peers;
  const raft::RecoveredLog end = (*log)->recovered();
  for (Index from = end.first_index; from <= end.last.index;) {
    const auto slice = (*log)->read(from, end.last.index, limits::kMiB);
    if (!slice.ok() || slice->entries.empty()) break;
    for (const raft::Entry& entry : slice->entries) {
      if (entry.type != raft::EntryType::kConfiguration) continue;
      const auto configuration = raft::decode_configuration(entry.payload.span());
      if (!configuration) continue;
      peers.clear();
      for (const auto& [id, address] : configuration->addresses) {
        if (id != identity.member) peers.insert(address);
      }
    }
    from = slice->entries.back().id.index.next();
  }
  return peers;
}

std::set<std::string> known_peers(const ServerConfig& config, const DataDirectory& data,
                                  const std::optional<Identity>& identity) {
  std::set<std::string> peers;
  if (identity) {
    peers = peers_in_log(data, *identity);
    for (const auto& [id, member] : identity->initial) {
      if (id != identity->member) peers.insert(member.peer_address);
    }
  }
  for (const auto& [name, address] : config.initial_cluster) {
    if (name != config.name) peers.insert(address);
  }
  peers.insert(config.join_peers.begin(), config.join_peers.end());
  peers.erase(config.advertise_peer);
  return peers;
}

// The cluster's description, and the client address that returned it. `wanted` is the required
// cluster id, if known.
using DescribedAt = std::pair<ClusterInfo, std::string>;
Result<DescribedAt> find_others(Dialer dialer, const ServerConfig& config,
                                const std::set<std::string>& peers,
                                std::vector<std::string> clients, std::optional<ClusterId> wanted) {
  std::string reasons;
  std::optional<ClusterId> other_cluster;
  std::optional<DescribedAt> leaderless;  // second choice: it may be left from an earlier cluster
  const auto note = [&reasons](const std::string& reason) {
    reasons += (reasons.empty() ? "" : "; ") + reason;
  };
  for (const std::string& peer : peers) {
    const auto found =
        raft::identify(dialer.peer_ports, dialer.loop.timer(), peer, kIdentifyTimeout)
            .promise()
            .wait(dialer.loop.wait_scope());
    if (!found.ok()) {
      note(found.error().message);
    } else if (found->cluster.is_zero()) {
      note(fmt::format("{} has no usable data either", peer));
    } else if (found->client_address.empty()) {
      note(fmt::format("{} advertises no client address", peer));
    } else {
      clients.push_back(found->client_address);
    }
  }
  for (const std::string& client : clients) {
    if (client == config.advertise_client) continue;
    auto found = describe_cluster(dialer, client);
    if (!found.ok()) {
      note(found.error().message);
    } else if (wanted && found->id != *wanted) {
      other_cluster = found->id;
    } else if (found->has_leader) {
      return DescribedAt(std::move(*found), client);
    } else if (!leaderless) {
      leaderless.emplace(std::move(*found), client);
    }
  }
  if (leaderless) return std::move(*leaderless);
  if (other_cluster) {
    return make_error(
        ErrorCode::kWrongCluster,
        "{} holds the data of the cluster {:016x}, but the members in reach belong to "
        "{:016x}, so nothing was changed. The directory is left from an earlier "
        "cluster, or was restored from a backup. To give up its data, empty it and "
        "run --rebuild again",
        config.data_dir.string(), wanted->value(), other_cluster->value());
  }
  if (reasons.empty()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} lists no other member to rebuild from. If there are others, add --join "
                      "HOST:PORT,... (their client addresses)",
                      config.data_dir.string());
  }
  return make_error(ErrorCode::kUnreachable,
                    "cannot reach any member to rebuild from: {}. If they have moved, add --join "
                    "HOST:PORT,... (their client addresses)",
                    reasons);
}

// --- The steps -----------------------------------------------------------------------------------

bool is_transient(const Error& error) {
  switch (error.code) {
    case ErrorCode::kNotLeader:
    case ErrorCode::kNoQuorum:
    case ErrorCode::kDeadlineExceeded:
    case ErrorCode::kOverloaded:
    case ErrorCode::kUnreachable:
    case ErrorCode::kConnectionLost:
    case ErrorCode::kChangeInFlight:
    case ErrorCode::kNotCaughtUp:
    case ErrorCode::kWouldLoseQuorum:
    case ErrorCode::kShuttingDown:
    case ErrorCode::kInUse:
      return true;
    default:
      return false;
  }
}

// Retries transient errors, running the loop in between. Elections, and
// noticing that a member has stopped, take longer with a longer election timeout.
template <class Try>
auto with_retries(Dialer dialer, const ServerConfig& config, const Try& attempt) {
  const auto tries_max = std::max<std::int64_t>(
      kTries, 3 * config.election / milliseconds(kRetryDelay / kj::MILLISECONDS));
  auto result = attempt();
  for (int tries = 1; tries < tries_max && !result.ok() && is_transient(result.error()); ++tries) {
    dialer.loop.timer().afterDelay(kRetryDelay).wait(dialer.loop.wait_scope());
    result = attempt();
  }
  return result;
}

// The members that correspond to this directory: by id, or by name in case the identity file is
// lost or an earlier rebuild already replaced it.
std::vector<MemberRecord> previous_members(const ClusterInfo& cluster, MemberId id,
                                           const std::string& name) {
  std::vector<MemberRecord> previous;
  for (const auto& member : cluster.members) {
    if (member.name == name || member.id == id) previous.push_back(member);
  }
  return previous;
}

Status check_that_none_runs(Dialer dialer, const ServerConfig& config,
                            const std::vector<std::string>& others,
                            const std::vector<MemberRecord>& previous) {
  // Retry, because a member that has just stopped counts as active for an election timeout.
  return with_retries(dialer, config, [&]() -> Status {
    const auto progress =
        ask_any<AllProgress>(dialer, others, ask_progress).promise().wait(dialer.loop.wait_scope());
    if (!progress.ok()) {
      return make_error(progress.error().code,
                        "the other members have no quorum without this one, so nothing was "
                        "changed; start them first: {}",
                        progress.error().message);
    }
    for (const CatchUpProgress& member : *progress) {
      const auto old_member = std::find_if(previous.begin(), previous.end(),
                                           [&](const auto& each) { return each.id == member.id; });
      if (old_member == previous.end() || !member.active) continue;
      return make_error(ErrorCode::kInUse,
                        "the member {} at {} is running, with another data directory: stop it "
                        "first, or give this one another --name",
                        old_member->name, old_member->peer_address);
    }
    return {};
  });
}

Status remove_from_cluster(Dialer dialer, const ServerConfig& config,
                           const std::vector<std::string>& others, const MemberRecord& old_member) {
  return with_retries(dialer, config, [&]() -> Status {
    const FillChange remove = [&old_member](schema::MemberChange::Builder change) {
      change.setRemove(old_member.id.value());
    };
    const auto removed =
        change_members(dialer, others, remove).promise().wait(dialer.loop.wait_scope());
    if (removed.ok() || removed.error().code == ErrorCode::kMemberNotFound) return {};
    return make_error(removed.error().code, "the old {} cannot be removed from the cluster: {}",
                      old_member.name, removed.error().message);
  });
}

// A mistyped --data-dir or a swapped disk must not cost the cluster a second member.
Status check_names_and_addresses(const ClusterInfo& cluster, const ServerConfig& config,
                                 const std::vector<MemberRecord>& previous) {
  for (const MemberRecord& member : cluster.members) {
    const bool is_previous = std::ranges::contains(previous, member.id, &MemberRecord::id);
    const bool has_our_address = member.peer_address == config.advertise_peer;
    if (!is_previous && has_our_address) {
      return make_error(ErrorCode::kMemberExists,
                        "the member '{}' has the peer address {}, so nothing was changed: correct "
                        "--name or --listen-peer, or remove that member first",
                        member.name, member.peer_address);
    }
    if (is_previous && !has_our_address && member.name != config.name) {
      return make_error(
          ErrorCode::kWrongMember,
          "the data directory {} belongs to the member '{}', this is '{}', so nothing "
          "was changed: correct --data-dir or --name",
          config.data_dir.string(), member.name, config.name);
    }
  }
  return {};
}

FillChange add_learner(const ServerConfig& config) {
  return [&config](schema::MemberChange::Builder change) {
    auto wanted = change.initAddLearner();
    wanted.setName(config.name.c_str());
    wanted.setPeerAddress(config.advertise_peer.c_str());
  };
}

// Asks the cluster to add `fresh` while the old member still has its name. The leader checks the
// name after the caller's rights and after it has found `fresh` at its address, so that refusal
// shows that nothing else is in the way.
Status check_that_it_can_be_added(Dialer dialer, const ServerConfig& config, const Identity& fresh,
                                  const std::vector<std::string>& others,
                                  kj::ConnectionReceiver& peer_port, MemberTls& tls) {
  const auto answering = answer_probes({peer_port, tls, dialer.loop.timer()}, config, fresh);
  return with_retries(dialer, config, [&]() -> Status {
    const auto added = change_members(dialer, others, add_learner(config))
                           .promise()
                           .wait(dialer.loop.wait_scope());
    if (added.ok() || added.error().code == ErrorCode::kMemberExists) return {};
    return make_error(added.error().code,
                      "the cluster could not add this member again, so nothing was changed: {}",
                      added.error().message);
  });
}

// The cluster whose data the directory holds, which no other cluster may replace. None if it has
// never taken part in consensus, or is marked as removed, as a cluster of one that was started by
// mistake is.
std::optional<ClusterId> cluster_with_data_in(const DataDirectory& data,
                                              const std::optional<Identity>& identity) {
  const std::optional<Error> unusable = data.why_unusable();
  const auto founding = DataDirectory::read_founding(data.path());
  if (!identity || !founding || !data.has_participated() ||
      (unusable && unusable->code == ErrorCode::kMemberRemoved)) {
    return std::nullopt;
  }
  return cluster_of(*identity, *founding);
}

}  // namespace

Status begin_rebuild(Dialer dialer, const ServerConfig& config, kj::ConnectionReceiver& peer_port,
                     MemberTls& tls) {
  auto data = DataDirectory::lock(config.data_dir);
  if (!data) return data.error();
  std::optional<Identity> identity;
  if (const auto owner = DataDirectory::read_identity(config.data_dir); owner.ok()) {
    identity = *owner;
  } else {
    spdlog::warn("{}; this member is known by its name, {}", owner.error().message, config.name);
  }
  const auto plan = data->rebuild_plan();
  if (!plan) return plan.error();
  const std::optional<Error> unusable = data->why_unusable();
  if (Status status = data->check_reset(); !status.ok()) {
    return make_error(status.error().code, "nothing was changed: {}", status.error().message);
  }
  // An interrupted rebuild has given up the data already, and may have deleted any of the files.
  const std::optional<ClusterId> own_cluster =
      *plan ? std::nullopt : cluster_with_data_in(*data, identity);
  std::vector<std::string> clients = config.join;
  if (*plan) clients.insert(clients.end(), (*plan)->others.begin(), (*plan)->others.end());
  const std::set<std::string> peers = known_peers(config, *data, identity);
  const std::string stamp = stamp_member_files(data->path());
  const auto found = find_others(dialer, config, peers, std::move(clients), own_cluster);
  if (!found) return found.error();
  const auto& [cluster, asked_at] = *found;
  const std::vector<MemberRecord> previous =
      previous_members(cluster, own_cluster ? identity->member : MemberId(), config.name);
  if (Status status = check_names_and_addresses(cluster, config, previous); !status.ok()) {
    return status;
  }
  if (previous.size() == cluster.members.size()) {
    return make_error(
        ErrorCode::kInvalidArgument,
        "this member, {}, is the only one in its cluster: there is no other member to rebuild from",
        config.name);
  }
  // Keep the address that worked: the members may not know each other's client addresses yet.
  RebuildPlan next{.member = {}, .learner = false, .others = {asked_at}};
  for (const auto& member : cluster.members) {
    const bool is_previous =
        std::any_of(previous.begin(), previous.end(),
                    [&](const auto& old_member) { return old_member.id == member.id; });
    if (is_previous) {
      next.learner = cluster.learners.contains(member.id);
    } else if (!member.client_address.empty() && member.client_address != asked_at) {
      next.others.push_back(member.client_address);
    }
  }
  if (Status status = check_that_none_runs(dialer, config, next.others, previous); !status.ok())
    return status;
  const Identity fresh = new_identity(cluster, config.name);
  if (std::ranges::contains(previous, config.name, &MemberRecord::name)) {
    Status status = check_that_it_can_be_added(dialer, config, fresh, next.others, peer_port, tls);
    if (!status.ok()) return status;
  }

  if (Status status = data->check_unchanged(stamp); !status.ok()) return status;
  spdlog::warn(
      "rebuilding this member, {}: {}. It is replaced by a new member of the same name, and its "
      "data in {} by the cluster's",
      config.name, unusable ? unusable->message : "--rebuild was given", config.data_dir.string());
  for (const auto& old_member : previous) {
    if (Status status = remove_from_cluster(dialer, config, next.others, old_member); !status.ok())
      return status;
  }
  next.member = fresh.member;
  if (Status status = data->check_unchanged(stamp); !status.ok()) return status;
  return data->reset_for_rebuild(fresh, next);
}

namespace {

// Attempts the next step: add as a learner, then promote. Returns true when the rebuild is
// complete.
rpc::Task<Result<bool>> advance(Dialer dialer, const ServerConfig& config,
                                const RebuildPlan& plan) {
  const auto progress = co_await ask_any<AllProgress>(dialer, plan.others, ask_progress);
  if (!progress.ok()) co_return progress.error();
  const auto self =
      std::find_if(progress->begin(), progress->end(),
                   [&](const CatchUpProgress& member) { return member.id == plan.member; });
  if (self != progress->end() && !self->caught_up) co_return false;
  if (self != progress->end() && plan.learner) co_return true;
  const bool must_join = self == progress->end();
  const FillChange promote = [&plan](schema::MemberChange::Builder change) {
    change.setPromote(plan.member.value());
  };
  const auto changed =
      co_await change_members(dialer, plan.others, must_join ? add_learner(config) : promote);
  if (!changed.ok()) co_return changed.error();
  co_return !must_join;
}

rpc::Task<void> finish(Dialer dialer, const ServerConfig& config, DataDirectory& data,
                       RebuildPlan plan) {
  std::string logged;
  for (;;) {
    const auto done = co_await advance(dialer, config, plan);
    if (done.ok() && *done) break;
    const std::string problem =
        done.ok() || done.error().code == ErrorCode::kNotCaughtUp ? "" : done.error().message;
    if (!problem.empty() && problem != logged) {
      spdlog::warn("the rebuild is blocked and will retry: {}", printable(problem));
    }
    logged = problem;
    co_await dialer.loop.timer().afterDelay(kRetryDelay);
  }
  if (const Status ended = data.end_rebuild(); !ended.ok()) {
    spdlog::error("{}", ended.error().message);
    co_return;
  }
  spdlog::info("rebuild complete: this member, {}, has caught up{}", config.name,
               plan.learner ? "" : " and is a voter");
}

}  // namespace

kj::Promise<void> finish_rebuild(Dialer dialer, const ServerConfig& config, DataDirectory& data) {
  const auto plan = data.rebuild_plan();
  if (!plan.ok()) spdlog::error("{}", plan.error().message);
  if (!plan.ok() || !*plan) return kj::READY_NOW;
  RebuildPlan next = **plan;
  next.others.insert(next.others.end(), config.join.begin(), config.join.end());
  return finish(dialer, config, data, std::move(next))
      .promise()
      .eagerlyEvaluate([](kj::Exception&& error) {
        spdlog::error("the rebuild failed and will resume at the next start: {}",
                      error.getDescription().cStr());
      });
}

}  // namespace coord::service
