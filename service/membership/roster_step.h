// The leader's next change of membership towards the cluster file. Pure.
//
// Silence alone never removes a member: either the file omits it, or a server without its data
// answers at its listed address. The core refuses a change that leaves no live quorum.
#pragma once

#include <map>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "raft/base/types.h"
#include "service/membership/applicant_step.h"

namespace coord::service {

struct RosterFacts {
  struct Member {
    MemberId id;
    std::string name;
    std::string address;  // in the configuration
    bool is_voter = true;
    bool is_active = true;
    bool is_caught_up = true;
    bool is_gone = false;  // silent for longer than a restart takes
    // The list that it last reported: empty if it has no cluster file, nullopt if it has not yet.
    std::optional<std::string> list = {};
  };

  ClusterId cluster;
  MemberId self;
  ClusterFile file;
  std::vector<Member> members = {};  // of the configuration
  Identifications found = {};        // at addresses_to_ask()
};

struct RosterStep {
  enum class Kind { kNone, kPromote, kDemote, kAdd, kRemove, kMove, kHandOver };
  Kind kind = Kind::kNone;
  std::string text = {};  // what it does; with kNone, what it waits for, if anything
  MemberId member = {};
  std::string name = {};                           // kAdd
  std::map<MemberId, std::string> addresses = {};  // kMove: all of them
};

// The listed addresses at which no active member is known to be.
std::set<std::string> addresses_to_ask(const RosterFacts& facts);
// The listed names that no member has. Empty unless the voters agree on the list.
MemberList vacancies(const RosterFacts& facts);
RosterStep next_step(const RosterFacts& facts);

// For a member without a leader, which has asked all listed addresses: the voters whose data is
// known to be lost, if the others are no majority. Otherwise empty.
std::vector<std::string> lost_majority(const RosterFacts& facts);

}  // namespace coord::service
