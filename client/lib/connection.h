// A logged-in connection to one member, with the member's identity and service capabilities.
//
// Shared by everything with calls outstanding on it; only the Directory closes it. After close() or
// a disconnect, every outstanding and later call fails. I/O thread.
#pragma once

#include <kj/async-io.h>

#include <memory>
#include <optional>
#include <string>

#include "client/lib/environment.h"
#include "coord/values.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/task.h"

namespace coord::internal {

class Connection final {
 public:
  // What the member reported about the cluster at login.
  struct LoginInfo {
    ResponseHeader header;
    std::vector<MemberInfo> members;
    Index members_version;  // see Header.members
    MemberId leader;
    bool watches_are_shared = false;  // see schema::Watch.share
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
  // Fulfilled when the member has closed its end.
  kj::Promise<void> on_disconnect() { return rpc_->on_disconnect(); }

  // Rate limits: the earliest times for the next liveness probe and the next membership query.
  Instant next_probe{};
  Instant next_query{};

  // These are valid only before close().
  // When data last arrived from the member.
  kj::TimePoint last_received() const { return rpc_->last_received(); }
  schema::Kv::Client& kv() { return *kv_; }
  schema::Watch::Client& watch() { return *watch_; }
  schema::Lease::Client& lease() { return *lease_; }
  schema::Lock::Client& lock() { return *lock_; }
  schema::Cluster::Client& cluster() { return *cluster_; }
  schema::Maintenance::Client& maintenance() { return *maintenance_; }
  schema::Membership::Client& membership() { return *membership_; }
  // Calls fail as unimplemented on a member from before logins.
  schema::Auth::Client& auth() { return *auth_; }

 private:
  friend rpc::Task<Result<std::shared_ptr<Connection>>> connect(Environment& environment,
                                                                std::string address,
                                                                std::string client_name,
                                                                std::string& pending_step);
  rpc::Task<Status> log_in(Environment& environment, std::string client_name);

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
  LoginInfo login_info_;
};

// Fails with kUnreachable, kUnsupported (not a client port), or the member's login error.
// `pending_step` always describes the pending step, as the error message for a caller that times
// out.
rpc::Task<Result<std::shared_ptr<Connection>>> connect(Environment& environment,
                                                       std::string address, std::string client_name,
                                                       std::string& pending_step);

}  // namespace coord::internal
