// A holder that grants, renews and revokes leases at a member of its choice, and reports every
// answer to the RenewalChecker. It speaks RPC itself, because libcoord renews early and often: the
// next renewal would hide a fault of the last.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "tests/sim/cluster/client.h"
#include "tests/sim/cluster/renewal_checker.h"

namespace coord::sim::cluster {

// No call throws. A call must not continue after this object is destroyed.
class Renewer {
 public:
  Renewer(ClientHost& host, RenewalChecker& checker) : host_(host), checker_(checker) {}

  ClientHost& host() { return host_; }
  RenewalChecker& checker() { return checker_; }
  // Connects and logs in, which other calls do when needed. With users, that takes a commit.
  rpc::Task<void> prepare(Host member);
  // Grants a lease that holds a lock. Returns nothing unless both were acknowledged.
  rpc::Task<std::optional<LeaseId>> grant(Host member, milliseconds ttl);

  struct Call {
    Host member = 1;
    std::vector<LeaseId> leases = {};
    bool urgent = false;
  };
  // For each lease, RenewResult.lostAt, or its own failure or that of the call.
  using Answers = std::vector<Result<std::uint64_t>>;
  rpc::Task<Answers> renew(Call call);

  enum class Loss : std::uint8_t { kRevoke, kBreak };
  // Revokes the lease, or breaks its lock.
  rpc::Task<void> inflict(Host member, LeaseId lease, Loss loss);

 private:
  struct Link {
    kj::Own<rpc::Connection> connection;
    capnp::Response<schema::Coord::LoginResults> login;
    bool has_user;
  };
  using LinkPtr = std::shared_ptr<Link>;

  rpc::Task<LinkPtr> link_to(Host member);
  template <class Results, class Make>
  rpc::Task<Result<capnp::Response<Results>>> send(Host member, Duration timeout, Make make);

  ClientHost& host_;
  RenewalChecker& checker_;
  std::map<Host, LinkPtr> links_;
};

// Leases that are renewed once, or at the last moment, or just after a revocation or a break.
// `members` returns how many there are.
rpc::Task<void> use_renewals(Renewer& renewer, std::function<Host()> members);

}  // namespace coord::sim::cluster
