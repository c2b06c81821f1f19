// Makes a running member follow its cluster file. Every member dials its peers at their listed
// addresses. The leader also polls the listed addresses, and takes the steps of
// roster_step.h.
//
// Loop thread.
#pragma once

#include <kj/async-io.h>

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>

#include "raft/transport/transport.h"
#include "service/api/context.h"
#include "service/membership/local_membership.h"
#include "service/membership/problem_log.h"
#include "service/membership/roster_step.h"
#include "service/settings/config.h"

namespace coord::service {

// Asks all the addresses at once.
rpc::Task<Identifications> identify_all(kj::Network& network, kj::Timer& timer,
                                        std::set<std::string> addresses);

class Roster final {
 public:
  using Addresses = std::map<MemberId, std::string>;

  // In addresses(): a listed server that is no member. Real ids have 63 bits.
  static constexpr MemberId kNobody{~std::uint64_t{0}};

  struct Dependencies {
    const ServerConfig& config;
    raft::Node& node;
    kj::Network& peer_ports;
    const LocalMembership& membership;
    Context& api;
    Worker& disk;
    Clock clock;
    // The result of addresses() may have changed.
    std::function<void()> redial;
  };

  explicit Roster(Dependencies dependencies);

  // The members to dial and their addresses, given those in the configuration.
  Addresses addresses(Addresses configured) const;
  const ClusterFile& file() const { return watch_.file(); }
  const MemberList& listed() const { return file().members; }
  // The list, unless a voter is known to have no cluster file. For changes by hand.
  MemberList governing_list() const;
  raft::Enrolment enrolment() const;
  // Why the file is not in effect. Empty if it is.
  std::string problem() const;
  // What to do if the cluster has lost the data of a majority. Otherwise empty.
  std::string advice() const;

 private:
  // What the leader knows about a member, in this term.
  struct Report {
    Instant active_at;
    std::optional<std::string> list = {};
  };

  rpc::Task<void> follow_file();
  rpc::Task<void> run();
  rpc::Task<void> lead();
  rpc::Task<Status> take(RosterStep step);
  rpc::Task<void> look_for_members();
  RosterFacts facts() const;
  std::string name_of(MemberId member, const std::string& address) const;
  void save_copy();

  const Dependencies deps_;
  ClusterFileWatch watch_;
  ProblemLog waiting_;
  // Of a leader.
  Term term_;
  std::map<MemberId, Report> reports_;
  MemberList vacancies_;
  Instant vacancies_until_{};  // by the boot clock; a deposed leader must not report them for long
  std::string last_step_;      // a step that fails is logged once
  // While there is no leader: the cluster's members at the listed addresses.
  Addresses found_;
  Instant had_leader_at_ = deps_.clock.now();
  kj::Promise<void> following_ = nullptr;
  kj::Promise<void> running_ = nullptr;
};

}  // namespace coord::service
