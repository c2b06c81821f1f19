#include "service/membership/join.h"

#include <kj/debug.h>
#include <kj/exception.h>

#include <algorithm>
#include <utility>

#include "schema/coord.capnp.h"
#include "schema/identity.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/task.h"
#include "service/directory/random.h"

namespace coord::service {

namespace {

constexpr auto kAskTimeout = 5 * kj::SECONDS;
// A cluster that was started together with this member has no id for a few seconds.
constexpr int kFirstStartTries = 16;
constexpr auto kFirstStartPause = 250 * kj::MILLISECONDS;

[[noreturn]] void throw_failure(schema::Failure::Reader failure) {
  kj::throwFatalException(kj::Exception(kj::Exception::Type::FAILED, __FILE__, __LINE__,
                                        kj::str(to_error(failure).message.c_str())));
}

rpc::Task<ClusterInfo> ask(Dialer dialer, std::string address) {
  const auto connection = co_await dial_cluster(dialer, address);
  auto members = co_await connection->services().getCluster().membersRequest().send();
  if (members.hasFailure()) throw_failure(members.getFailure());
  ClusterInfo found;
  found.id = connection->cluster();
  found.has_leader = members.getLeader() != 0;
  for (const auto member : members.getMembers()) {
    found.members.push_back({.id = MemberId(member.getId()),
                             .name = member.getName().cStr(),
                             .peer_address = member.getPeerAddress().cStr(),
                             .client_address = member.getClientAddress().cStr()});
    if (member.getLearner()) found.learners.insert(MemberId(member.getId()));
  }
  co_return found;
}

Status check_name_and_address_unused(const ClusterInfo& found, const ServerConfig& config) {
  for (const MemberRecord& member : found.members) {
    if (member.name == config.name) {
      return make_error(ErrorCode::kMemberExists,
                        "the cluster has a member named '{}' already, at {}: choose another "
                        "--name, or remove that member first. If this is that member and it has "
                        "lost its disk, add --rebuild",
                        member.name, member.peer_address);
    }
    if (member.peer_address == config.advertise_peer && member.name.empty()) {
      return make_error(ErrorCode::kMemberExists,
                        "the cluster has reserved a place at {}: take it with --join-peers instead "
                        "of --join, or remove that member first",
                        member.peer_address);
    }
    if (member.peer_address == config.advertise_peer) {
      return make_error(ErrorCode::kMemberExists,
                        "the member '{}' already has the peer address {}: choose another "
                        "--listen-peer, or remove that member first",
                        member.name, member.peer_address);
    }
  }
  return {};
}

}  // namespace

Error to_error(schema::Failure::Reader failure) {
  Error error =
      make_error(static_cast<ErrorCode>(failure.getCode()), "{}", failure.getMessage().cStr());
  if (error.code == ErrorCode::kTls) {
    error.message =
        "it accepts only TLS: start this member with --tls-cert, --tls-key and --tls-ca";
  } else if (error.code == ErrorCode::kUnauthenticated ||
             (error.code == ErrorCode::kPermissionDenied &&
              !error.message.ends_with(kShutOutText))) {
    error.message =
        "access control is on, so --join and --rebuild need TLS on the client ports and a member's "
        "certificate from a CA in their --tls-ca. If they have a cluster file, it must list this "
        "member. --rebuild also needs an administrator named like that certificate, until it is "
        "complete: coordctl user add NAME --role admin --no-password. Without TLS, "
        "use a cluster file, or set insecure and disable access control meanwhile";
  }
  return error;
}

rpc::Task<kj::Own<ClusterConnection>> dial_cluster(Dialer dialer, std::string address) {
  auto parsed =
      co_await dialer.client_ports.parseAddress(kj::StringPtr(address.c_str(), address.size()));
  for (int tries = 1;; ++tries) {
    auto stream = co_await parsed->connect();
    auto connection = rpc::Connection::client(kj::mv(stream), dialer.loop.timer());
    auto login = connection->bootstrap().castAs<schema::Coord>().loginRequest();
    login.initClient().setName("coordd");
    login.getClient().setAdministrative(true);  // no quota of the cluster may keep a member out
    auto logged_in = co_await login.send();
    if (!logged_in.hasFailure()) {
      co_return kj::heap<ClusterConnection>(kj::mv(connection), kj::mv(logged_in));
    }
    if (to_error(logged_in.getFailure()).code != ErrorCode::kNoQuorum ||
        tries == kFirstStartTries) {
      throw_failure(logged_in.getFailure());
    }
    co_await dialer.loop.timer().afterDelay(kFirstStartPause);
  }
}

Result<ClusterInfo> describe_cluster(Dialer dialer, const std::string& address) {
  std::string reason;
  try {
    ClusterInfo found = dialer.loop.timer()
                            .timeoutAfter(kAskTimeout, ask(dialer, address).promise())
                            .wait(dialer.loop.wait_scope());
    if (!found.id.is_zero()) return found;
    reason = "it belongs to no cluster";
  } catch (const kj::Exception& exception) {
    const bool timed_out = exception.getType() == kj::Exception::Type::OVERLOADED;
    const bool other = exception.getType() == kj::Exception::Type::UNIMPLEMENTED;
    reason = timed_out ? "timed out"
             : other   ? "not a client port (is it a peer port?)"
                       : exception.getDescription().cStr();
  }
  return make_error(ErrorCode::kUnreachable, "{}: {}", address, reason);
}

Identity new_identity(const ClusterInfo& cluster, const std::string& name) {
  Identity identity{
      .cluster = cluster.id, .member = {}, .name = name, .incarnation = random_id<Incarnation>()};
  const auto taken = [&] {
    return std::any_of(cluster.members.begin(), cluster.members.end(),
                       [&](const auto& member) { return member.id == identity.member; });
  };
  // 63 random bits, so the id does not collide with that of a removed member either.
  while (identity.member.is_zero() || taken()) identity.member = random_id<MemberId>();
  return identity;
}

Result<Identity> find_cluster(Dialer dialer, const ServerConfig& config) {
  std::string reasons;
  for (const std::string& address : config.join) {
    const auto found = describe_cluster(dialer, address);
    if (!found) {
      reasons += (reasons.empty() ? "" : "; ") + found.error().message;
      continue;
    }
    if (Status status = check_name_and_address_unused(*found, config); !status.ok())
      return status.error();
    return new_identity(*found, config.name);
  }
  return make_error(ErrorCode::kUnreachable, "cannot reach any member in --join: {}", reasons);
}

}  // namespace coord::service
