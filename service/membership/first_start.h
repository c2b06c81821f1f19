// The first start of an initial member: decides whether it may take part in consensus, and under
// which cluster id. Pure: LocalMembership feeds it, and stores its record.
//
// A member cannot distinguish its first start from a start after losing its disk: in both cases the
// settings name it and the disk is blank (empty, or restored from a backup). In the second case a
// cluster exists that may rely on its votes and entries. Three rules keep it out of that cluster,
// and from founding a second one.
//
// 1. It listens first. A cluster redials its members, so a handshake from a peer that the list does
// not name shows that this address belongs to a cluster. A cluster of one has no other evidence.
// Nor is a cluster founded while a listed peer belongs to another one.
//
// 2. The founders agree on a new id. The id in the identity, the origin, follows from the member
// list and the backup, so it would be the same after the loss of all disks. Each founder votes once
// for a hash of the incarnations that it sees, and settles on the id that has the most votes
// however the missing ones turn out. Votes differ only if a peer starts or fails meanwhile. A
// cluster of one has a random origin, and keeps it. A cluster that version 0.1 or 0.2 founded has
// its origin as its id too, and the rules treat that id like any other.
//
// 3. The first-start quorum. In a cluster of n, g peers must accept its handshake, where g is the
// smallest number with 2 g > n - 1. A previous incarnation had to do the same. Any two sets of g
// among the n - 1 peers intersect, so at least one peer has recorded the previous incarnation
// (incarnations.h) and rejects the new one, unless that peer has lost its disk too. A previous
// incarnation that never reached its quorum never voted or acknowledged anything.
//
//   n  2  3  4  5  7
//   g  1  2  2  3  4   = n - majority + 1
//
// A member that starts after the founding takes the id under which g peers accept it. It never
// takes one from fewer, or disks that are lost one after another would hand the id on.
//
// Limit: if g + 1 listed members are blank and no other member is in reach, they found a second
// cluster, with another id. A member that joins later has a new member id, so it does not wait.
#pragma once

#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "raft/core/core.h"
#include "raft/transport/transport.h"
#include "service/directory/data_directory.h"

namespace coord::service {

// Whether the member is an initial one that has never taken part in consensus with this disk.
bool needs_first_start(const Identity& identity, const raft::Restored& restored,
                       bool has_participated);

// How long a blank member listens: longer than the pause between two attempts to dial it.
Duration listening_time(const std::string& peer_address, Duration election_timeout);

// The error of a member whose disk is not the one that `known_by` has on record.
Error lost_disk(const std::string& name, const std::string& known_by);
// The error of a blank member that the member at `address` has dialled as one of `cluster`.
Error claimed_by(const std::string& name, ClusterId cluster, const std::string& address);

class FirstStart {
 public:
  // `record` is the one stored by an earlier run.
  FirstStart(Identity identity, FoundingRecord record);

  // The result of asking a listed peer.
  void surveyed(MemberId peer, const Result<raft::Survey>& survey);
  // A member of `cluster`, which advertises `address`, has dialled this member.
  void dialled(ClusterId cluster, const std::string& address);
  void end_listening() { listening_ = false; }
  // Acts on the inputs so far. The caller must store record() before any peer sees it. After an
  // error this member must stop for good.
  [[nodiscard]] Status decide();

  const FoundingRecord& record() const { return record_; }
  // Zero until it is settled.
  ClusterId cluster() const;
  bool is_complete() const;
  // Whether that peer's rejection of this member's disk or id is to be believed.
  bool heeds(const raft::Survey& survey) const;
  // Whether the peer must be asked again.
  bool awaits(MemberId peer) const;

  bool has_asked_all() const { return count(Kind::kNotAsked) == 0; }
  // The peers that the next step waits for.
  std::vector<MemberId> missing() const;
  // A message that lists them. `describe` returns a peer's name, with the cause if it is
  // unreachable.
  std::string text(const std::function<std::string(MemberId)>& describe) const;

 private:
  enum class Kind {
    kNotAsked,
    kAbsent,        // it is silent, or blank with another origin
    kBlank,         // it has this origin, and has not settled on an id
    kAccepting,     // it has this origin and an id, and has accepted this member
    kOtherCluster,  // it has an id, and does not accept this member; silence does not change that
  };
  struct Peer {
    Kind kind = Kind::kNotAsked;
    Incarnation incarnation = {};
    ClusterId vote = {};  // with kAccepting, the id that it has settled on
  };
  struct Claim {
    ClusterId cluster;
    std::string address;
  };

  bool is_alone() const { return peers_.empty(); }
  std::size_t quorum() const { return is_alone() ? 0 : peers_.size() / 2 + 1; }
  std::size_t count(Kind kind) const;
  std::size_t acceptances(ClusterId cluster) const;
  bool has_done_its_part(const Peer& peer) const;
  bool may_be_late() const;
  ClusterId own_vote() const;
  ClusterId winner() const;

  Identity identity_;
  FoundingRecord record_;
  std::map<MemberId, Peer> peers_;
  std::optional<Claim> claim_;
  bool has_seen_blank_peer_ = false;
  bool listening_ = true;
};

}  // namespace coord::service
