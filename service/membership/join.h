// Cluster discovery for --join and --rebuild: queries existing members at their client addresses,
// which are the ones that operators know. Loop thread; the synchronous functions run the loop while
// they wait.
#pragma once

#include <set>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/loop.h"
#include "schema/rpc/task.h"
#include "service/directory/data_directory.h"
#include "service/settings/config.h"
#include "service/state/results.h"

namespace coord::service {

// How this member reaches the others: each network uses TLS if that kind of port does.
struct Dialer {
  rpc::Loop& loop;
  kj::Network& client_ports;
  kj::Network& peer_ports;
};

// A logged-in connection to a member's client port.
class ClusterConnection {
 public:
  using Login = capnp::Response<schema::Coord::LoginResults>;
  ClusterConnection(kj::Own<rpc::Connection> connection, Login login)
      : connection_(kj::mv(connection)), login_(kj::mv(login)) {}

  ClusterId cluster() const { return ClusterId(login_.getHeader().getClusterId()); }
  schema::Services::Reader services() const { return login_.getServices(); }

 private:
  kj::Own<rpc::Connection> connection_;
  Login login_;
};
// Throws if the member cannot be reached, or refuses the login.
rpc::Task<kj::Own<ClusterConnection>> dial_cluster(Dialer dialer, std::string address);

// Converts a failure, and adds what to do if access control has refused this member.
Error to_error(schema::Failure::Reader failure);

struct ClusterInfo {
  ClusterId id;
  std::vector<MemberRecord> members;
  std::set<MemberId> learners;
  bool has_leader = false;
};
// Fetches the cluster's id and members from a client address. Error: kUnreachable.
Result<ClusterInfo> describe_cluster(Dialer dialer, const std::string& address);
// Creates an identity with an unused member id and a new incarnation.
Identity new_identity(const ClusterInfo& cluster, const std::string& name);

// Creates an identity in the cluster at `config.join`. Errors: kUnreachable (no address responds),
// kMemberExists (the name or the peer address is taken).
Result<Identity> find_cluster(Dialer dialer, const ServerConfig& config);

}  // namespace coord::service
