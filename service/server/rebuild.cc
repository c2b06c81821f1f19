#include "service/server/rebuild.h"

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

#include "raft/storage/log.h"
#include "raft/storage/posix_file_system.h"
#include "raft/transport/transport.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/task.h"
#include "service/server/join.h"
#include "service/state/printable.h"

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
      auto dialled = dialer.loop.timer().timeoutAfter(kDialTimeout, std::move(dialling).promise());
      const auto connection = co_await kj::mv(dialled);
      auto asking = ask(connection->services().getMembership());
      auto asked = dialer.loop.timer().timeoutAfter(kAnswerTimeout, std::move(asking).promise());
      co_return co_await kj::mv(asked);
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

// --- Finding the other members -------------------------------------------------------------------

// The peer addresses in the log's last configuration. Empty if the log is unreadable or has none.
std::set<std::string> peers_in_log(const DataDirectory& data, const Identity& identity) {
  raft::PosixFileSystem files;
  std::error_code error;
  if (!std::filesystem::exists(data.log(), error)) return {};
  const auto log = raft::Log::open(files, {.directory = data.log(),
                                           .cluster = identity.cluster,
                                           .member = identity.member,
                                           .prepare_in_background = false});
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
      note(fmt::format("{} belongs to another cluster, {:016x}", client, found->id.value()));
    } else {
      return DescribedAt(std::move(*found), client);
    }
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

// Retries transient errors up to kTries times, running the loop in between.
template <class Try>
auto with_retries(Dialer dialer, const Try& attempt) {
  auto result = attempt();
  for (int tries = 1; tries < kTries && !result.ok() && is_transient(result.error()); ++tries) {
    dialer.loop.timer().afterDelay(kRetryDelay).wait(dialer.loop.wait_scope());
    result = attempt();
  }
  return result;
}

// The members that correspond to this directory: by id, or by name in case the identity file is
// lost or an earlier rebuild already replaced it.
std::vector<MemberRecord> previous_members(const ClusterInfo& cluster,
                                           const std::optional<Identity>& identity,
                                           const std::string& name) {
  std::vector<MemberRecord> previous;
  for (const auto& member : cluster.members) {
    // Member ids are unique only within a cluster.
    const bool has_id =
        identity && identity->cluster == cluster.id && identity->member == member.id;
    if (member.name == name || has_id) {
      previous.push_back(member);
    }
  }
  return previous;
}

Status check_that_none_runs(Dialer dialer, const std::vector<std::string>& others,
                            const std::vector<MemberRecord>& previous) {
  // Retry, because a member that has just stopped counts as active for an election timeout.
  return with_retries(dialer, [&]() -> Status {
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

Status remove_from_cluster(Dialer dialer, const std::vector<std::string>& others,
                           const MemberRecord& old_member) {
  return with_retries(dialer, [&]() -> Status {
    const auto removed = ask_any<MemberId>(dialer, others,
                                           [&old_member](schema::Membership::Client members) {
                                             return ask_change(std::move(members),
                                                               [id = old_member.id](auto change) {
                                                                 change.setRemove(id.value());
                                                               });
                                           })
                             .promise()
                             .wait(dialer.loop.wait_scope());
    if (removed.ok() || removed.error().code == ErrorCode::kMemberNotFound) return {};
    return make_error(removed.error().code, "the old {} cannot be removed from the cluster: {}",
                      old_member.name, removed.error().message);
  });
}

// Files that may lie in the data directory, and that the cluster cannot give back.
std::vector<std::filesystem::path> files_to_keep(const ServerConfig& config) {
  std::vector<std::filesystem::path> files = {config.audit_log, config.data_dir / "audit.log"};
  for (const rpc::TlsFiles& tls : {config.client_tls.files, config.peer_tls.files}) {
    files.insert(files.end(), {tls.ca, tls.certificate, tls.key});
  }
  return files;
}

}  // namespace

Status begin_rebuild(Dialer dialer, const ServerConfig& config) {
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
  if (*plan && identity && identity->member == (*plan)->member && !unusable) {
    spdlog::info("resuming the interrupted rebuild of {}", config.data_dir.string());
    return {};
  }

  // A directory marked as removed may hold a cluster of one that was started by mistake.
  const bool is_of_the_cluster =
      identity && !(unusable && unusable->code == ErrorCode::kMemberRemoved);
  std::vector<std::string> clients = config.join;
  if (*plan) clients.insert(clients.end(), (*plan)->others.begin(), (*plan)->others.end());
  const auto found =
      find_others(dialer, config, known_peers(config, *data, identity), std::move(clients),
                  is_of_the_cluster ? std::optional(identity->cluster) : std::nullopt);
  if (!found) return found.error();
  const auto& [cluster, asked_at] = *found;
  const std::vector<MemberRecord> previous = previous_members(cluster, identity, config.name);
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
  if (Status status = check_that_none_runs(dialer, next.others, previous); !status.ok())
    return status;

  spdlog::warn(
      "rebuilding this member, {}: {}. It is replaced by a new member of the same name, and the "
      "contents of {} by the cluster's data",
      config.name, unusable ? unusable->message : "its data directory shows no damage",
      config.data_dir.string());
  for (const auto& old_member : previous) {
    if (Status status = remove_from_cluster(dialer, next.others, old_member); !status.ok())
      return status;
  }
  const Identity fresh = new_identity(cluster, config.name);
  next.member = fresh.member;
  return data->reset_for_rebuild(fresh, next, files_to_keep(config));
}

namespace {

// Attempts the next step: add as a learner, then promote. Returns true when the rebuild is
// complete.
rpc::Task<Result<bool>> advance(Dialer dialer, const ServerConfig& config,
                                const RebuildPlan& plan) {
  auto asking = ask_any<AllProgress>(dialer, plan.others, ask_progress);
  const auto progress = co_await std::move(asking);
  if (!progress.ok()) co_return progress.error();
  const auto self =
      std::find_if(progress->begin(), progress->end(),
                   [&](const CatchUpProgress& member) { return member.id == plan.member; });
  if (self != progress->end() && !self->caught_up) co_return false;
  if (self != progress->end() && plan.learner) co_return true;
  const bool must_join = self == progress->end();
  const FillChange change = [&config, &plan, must_join](schema::MemberChange::Builder builder) {
    if (!must_join) return builder.setPromote(plan.member.value());
    auto wanted = builder.initAddLearner();
    wanted.setName(config.name.c_str());
    wanted.setPeerAddress(config.advertise_peer.c_str());
  };
  auto changing =
      ask_any<MemberId>(dialer, plan.others, [&change](schema::Membership::Client members) {
        return ask_change(std::move(members), change);
      });
  const auto changed = co_await std::move(changing);
  if (!changed.ok()) co_return changed.error();
  co_return !must_join;
}

rpc::Task<void> finish(Dialer dialer, const ServerConfig& config, DataDirectory& data,
                       RebuildPlan plan) {
  std::string logged;
  for (;;) {
    auto advancing = advance(dialer, config, plan);
    const auto done = co_await std::move(advancing);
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
