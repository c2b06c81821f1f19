// A connection to one member, with the member's identity and service capabilities, and the Dialer
// that opens it.
//
// Shared by everything with calls outstanding on it; only the Directory closes it. After close() or
// a disconnect, every outstanding and later call fails. I/O thread.
#pragma once

#include <kj/async-io.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/lib/routing/environment.h"
#include "coord/auth.h"
#include "coord/values.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/task.h"

namespace coord::rpc {
class TlsContext;
}

namespace coord::internal {

class Connection final : public std::enable_shared_from_this<Connection> {
 public:
  // What the member reported about the cluster at login.
  struct LoginInfo {
    ResponseHeader header;
    std::vector<MemberInfo> members;
    Index members_version;  // see Header.members
    MemberId leader;
    std::string user;  // empty: anonymous
    // Anonymous while access control is on. `members` and `leader` are then unknown.
    bool locked_out = false;
  };
  // A password, a token, or neither.
  struct Credentials {
    std::string user = {};
    std::string_view password = {};
    std::string_view token = {};
    bool limited_token = false;
  };
  struct LoginReply {
    Status status = {};
    ClusterId cluster = {};  // also set if the login failed
    std::string user = {};
    Secret token = {};  // if this login created one
    milliseconds ttl{0};
  };

  Connection(std::string address, kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer);
  ~Connection();
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;

  const std::string& address() const { return address_; }
  MemberId member() const { return login_info_.header.member; }
  const LoginInfo& login_info() const { return login_info_; }
  bool closed() const { return rpc_ == nullptr; }
  void close();
  // Throws DISCONNECTED after close(), as a call would.
  void require_open() const;
  // Resolves when the member has responded at all.
  kj::Promise<void> ping();
  // Sends an anonymous login, only for the member's answer and LoginInfo::header. Throws if the
  // connection fails.
  rpc::Task<Status> greet(Environment& environment, const std::string& client_name);
  // May be repeated. The credentials are read before it returns. Throws if the connection fails.
  rpc::Task<LoginReply> log_in(Environment& environment, const std::string& client_name,
                               const Credentials& credentials);
  // Fulfilled when the member has closed its end.
  kj::Promise<void> on_disconnect() { return rpc_->on_disconnect(); }

  // Rate limits: the earliest times for the next liveness probe and the next membership query.
  Instant next_probe{};
  Instant next_query{};
  // The leader that the member last named; zero after it has failed to reach one.
  MemberId named_leader;
  // Wraps the calls that another member can take over. See Directory::set_aside().
  kj::Canceler calls;
  // Size of the batches in flight. Behind many bytes a call may wait for long: the link may be
  // slow, and a member that is short of memory postpones reading large messages.
  std::size_t batch_bytes = 0;
  bool congested() const { return batch_bytes > 64 * 1024; }
  // See Directory::bypass().
  std::shared_ptr<Connection> bypass;
  std::optional<Instant> opening_bypass_since;
  // The member's last response asked its clients to use other members.
  bool draining = false;
  bool renewing = false;  // for the next login, as in schema::ClientInfo
  // Nonzero while a client that stays avoids the member, and higher for a more recent failure.
  std::uint64_t passed_over = 0;
  // Identifies the token of the last successful login, for Logins. Zero: none that it keeps.
  std::uint64_t token_number = 0;
  // Dropping a response sends its Finish. This one is kept until the next renewal, with which the
  // Finish then shares a packet: an idle client wakes the leader once for each, not twice.
  kj::Maybe<capnp::Response<schema::Lease::RenewResults>> last_renewal;
  // The number of successful logins.
  std::uint64_t logins() const { return logins_; }

  // These are valid only after a login, and before close().
  // When data last arrived from the member.
  kj::TimePoint last_received() const { return rpc_->last_received(); }
  schema::Kv::Client& kv() { return *kv_; }
  schema::Watch::Client& watch() { return *watch_; }
  schema::Lease::Client& lease() { return *lease_; }
  schema::Lock::Client& lock() { return *lock_; }
  schema::Cluster::Client& cluster() { return *cluster_; }
  schema::Maintenance::Client& maintenance() { return *maintenance_; }
  schema::Membership::Client& membership() { return *membership_; }
  schema::Auth::Client& auth() { return *auth_; }
  schema::Group::Client& group() { return *group_; }

 private:
  capnp::Request<schema::Coord::LoginParams, schema::Coord::LoginResults> login_request(
      Environment& environment, const std::string& client_name);
  void adopt(schema::Services::Reader services);

  std::string address_;
  std::unique_ptr<rpc::Connection> rpc_;
  std::optional<schema::Kv::Client> kv_;
  std::optional<schema::Watch::Client> watch_;
  std::optional<schema::Lease::Client> lease_;
  std::optional<schema::Lock::Client> lock_;
  std::optional<schema::Cluster::Client> cluster_;
  std::optional<schema::Maintenance::Client> maintenance_;
  std::optional<schema::Membership::Client> membership_;
  std::optional<schema::Auth::Client> auth_;
  std::optional<schema::Group::Client> group_;
  LoginInfo login_info_;
  std::uint64_t logins_ = 0;
};

// Opens connections, over TLS if the options say so. While a name lookup fails or is slow, uses
// the result of the last one.
class Dialer final : private kj::TaskSet::ErrorHandler {
 public:
  // Gets the numeric addresses that each successful lookup has found.
  using OnLookup = std::function<void(const std::string& address, std::vector<std::string> found)>;

  Dialer(Environment& environment, TlsOptions tls, OnLookup on_lookup)
      : environment_(environment), tls_(std::move(tls)), on_lookup_(std::move(on_lookup)) {}

  // Fails with kTls if the TLS files cannot be used, and throws if the address cannot be reached.
  // `pending_step` always describes the pending step, as the message for a caller that times out.
  rpc::Task<Result<std::shared_ptr<Connection>>> dial(std::string address,
                                                      std::string& pending_step);
  // Connects to one of the numeric addresses that OnLookup got. Throws if that fails.
  rpc::Task<std::shared_ptr<Connection>> dial_at(std::string address, std::string numeric);
  // Changes when the TLS files for new connections do.
  std::uint64_t tls_version();
  // Resolves the address now, in case DNS is down when it is needed. Only after a dial() succeeded.
  void prefetch(const std::string& address) { (void)look_up(address); }

 private:
  using Resolved = std::shared_ptr<kj::Own<kj::NetworkAddress>>;

  // The lookup continues if the promise is dropped.
  kj::Promise<Resolved> look_up(const std::string& address);
  void taskFailed(kj::Exception&&) override {}

  Environment& environment_;
  const TlsOptions tls_;
  const OnLookup on_lookup_;
  std::shared_ptr<rpc::TlsContext> tls_context_;  // null until the files have been loaded
  kj::Own<kj::Network> tls_network_;              // likewise
  std::map<std::string, Resolved> resolved_;      // the last successful lookups
  kj::TaskSet lookups_{*this};
};

// Converts an exception of dial() or a login: kTls, kUnsupported (not a client port) or
// kUnreachable.
Error connect_failure(const std::string& address, const kj::Exception& exception);

}  // namespace coord::internal
