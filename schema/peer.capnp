# The protocol between members: raft/core/message.h on the wire.
@0xcae34fd82707e417;

using Cxx = import "/capnp/c++.capnp";
$Cxx.namespace("coord::schema");
using Api = import "coord.capnp";
using Log = import "log.capnp";

interface Peer {
  # The bootstrap capability of the peer port.
  greet @0 (greeting :Greeting)
        -> (session :PeerSession, failure :Text, code :UInt16, incarnation :UInt64,
            acceptsBulk :Bool);
  # The handshake. Refused if it is meant for another cluster or member, or comes from a member that
  # was removed or has lost its disk. Then there is no session, but a message and an ErrorCode of
  # raft/base/error.h. `incarnation` is that of the answering member. `acceptsBulk` is unused.

  identify @1 () -> (identity :PeerIdentity);
  # The identity of this server. Needs no handshake, so it works before the server is added.

  claim @2 (address :Text, incarnation :UInt64)
        -> (cluster :UInt64, member :UInt64, failure :Text, code :UInt16);
  # Asks the leader for the id of the learner that is reserved at `address`, where the caller must
  # answer `identify` with that incarnation. Only one incarnation ever gets the id. On a refusal,
  # `member` is zero.
}

struct Greeting {
  cluster @0 :UInt64;
  from @1 :UInt64;
  to @2 :UInt64;
  protocol @3 :UInt16;        # kProtocol in raft/transport/protocol.h
  incarnation @4 :UInt64;     # of the sender's disk: chosen at random when the disk was new
  address @5 :Text;           # HOST:PORT at which peers that do not know the sender can dial it
  bulk @6 :Bool;              # the second connection: see raft::Channel
}

struct PeerIdentity {
  cluster @0 :UInt64;         # 0: it has not settled on a cluster id yet
  member @1 :UInt64;
  name @2 :Text;
  incarnation @3 :UInt64;
  empty @4 :Bool;             # it is not in any configuration yet, and waits to be added
  version @5 :Text;
  clientAddress @6 :Text;
  initialCluster @7 :Text;    # the initial members as NAME=HOST:PORT,...; empty: it joined later
  level @8 :UInt16;           # the highest feature level that it supports; 0 means 1

  # For first starts: see service/membership/first_start.h.
  origin @9 :UInt64;          # the id that follows from its member list and backup
  vote @10 :UInt64;           # the cluster id that it has voted for; 0: none
  waitsFor @11 :Text;         # human-readable: why its first start is not complete

  enrolment @12 :Enrolment;
}

struct Enrolment {
  # For members with a cluster file: see raft::Enrolment in raft/core/configuration.h.
  applies @0 :Bool;
  holds @1 :UInt64;
  founds @2 :UInt64;
  leaderAddress @3 :Text;
  vacancies @4 :Text;
  problem @5 :Text;
}

interface PeerSession {
  deliver @0 (messages :List(Message)) -> (replies :List(Message));
  # Returns when there are replies, or a little later with none. Most messages have a reply, which
  # thus needs no call of its own in the other direction.
  service @1 () -> (service :Capability);
  # The target of forwarded requests: a Forward.
}

interface Forward extends(Api.Kv, Api.Lease, Api.Maintenance, Api.Membership) {
  # Requests that only the leader can serve, forwarded for another member's client. A member that is
  # not the leader refuses (notLeader) instead of forwarding again, which prevents loops.
  publishMember @0 (member :Api.MemberInfo) -> (failure :Api.Failure);

  digests @1 (format :UInt16) -> (digests :List(StateDigest), format :UInt16);
  # Digests of this member's state at some log indexes, in order. Any member answers. Digests are
  # comparable only within one format; a request for another format gets none.

  waitsFor @2 () -> (reason :Text);
  # A human-readable reason why this member does not take part in elections yet; empty if it does.

  condition @3 (padding :Data) -> (condition :MemberCondition);
  # What the leader must know about each member. Any member answers, but the first release does not
  # implement this call. `padding` is ignored: it tests whether full packets arrive.

  commitAuth @4 (command :Log.AuthCommand, origin :Api.Origin, deadlineMs :UInt32)
             -> (index :UInt64, unconfirmed :List(Text), failure :Api.Failure);
  # Commits a change of users, roles or tokens; see Auth.change. `index`: at or after its entry.

  awaitApplied @5 (index :UInt64, deadlineMs :UInt32) -> (failure :Api.Failure);
  # Returns when this member has applied that entry. Any member answers.

  status @6 () -> (status :Api.MemberStatus);
  # For Cluster.statusOf. Any member answers.

  events @7 () -> (events :List(Api.ClusterEvent));
  # For Cluster.events: this member's own records. Any member answers.

  announce @8 (event :Api.ClusterEvent) -> ();
  # An event for this member to record. Of kind "leader": why the sender gives up leadership.

  writeEach @9 SharedCalls -> SharedAnswers;
  renewEach @10 SharedCalls -> SharedAnswers;
  # Several calls of Kv.write or of Lease.renew. They begin in order, and each is served by
  # itself. Returns when all have ended.
}

struct SharedCalls {
  calls @0 :List(Data);
  # The parameters of each, as a flat message. So each has its own limits on traversal and nesting,
  # which one client cannot use up for the others.
}

struct SharedAnswers {
  answers @0 :List(Answer);   # one for each call, in order
  struct Answer {
    union {
      results @0 :AnyPointer;
      large @1 :LargeAnswer;  # the results would make this message too large, or are not ready
    }
  }
  interface LargeAnswer {
    fetch @0 () -> (results :AnyPointer);
  }
}

struct MemberCondition {
  level @0 :UInt16;           # the highest feature level that it supports
  room @1 :Room;              # disk space for new data
  noRoom @2 :Text;            # if space is short: human-readable, which disk and how much is left
  unreached @3 :List(UInt64); # the voters that it has no working connection to
  restartRisk @4 :Text;       # human-readable: why it might not come back from a restart
  noSnapshot @5 :Text;        # human-readable: why it cannot take the leader's snapshot
  memberList @6 :Text;        # the members in its cluster file; empty: it has no such file
  clusterFileProblem @7 :Text;  # as in Api.MemberProgress
  # For the choice of a leader: see service/health/succession.h.
  priority @8 :UInt32;
  draining @9 :Bool;
  stopping @10 :Bool;
  leader @11 :UInt64;         # the one that it knows
  uptimeMs @12 :UInt64;
  # These two are explained in service/health/fitness.h.
  stallMs @13 :UInt32;
  logWriteMs @14 :UInt32;
  wallMs @15 :UInt64;         # its machine's clock, since 1970
  expired @16 :Bool;          # a certificate that one of its ports requires has expired
  commitsNothing @17 :Bool;   # it leads: see service/health/commit_watch.h
  signingKeys @18 :List(UInt64);  # of its jwt-issuers, ascending: see key_name() in service/auth/jwt.h

  enum Room { enough @0; short @1; none @2; }
}

struct EventFile {
  # The content of a member's file cluster-events.
  origin @0 :UInt64;          # these two identify the data directory
  incarnation @1 :UInt64;
  events @2 :List(Api.ClusterEvent);
}

struct StateDigest {
  index @0 :UInt64;
  digest @1 :UInt64;
}

struct Message {
  cluster @0 :UInt64;
  from @1 :UInt64;
  to @2 :UInt64;
  term @3 :UInt64;
  union {
    voteRequest @4 :VoteRequest;
    voteReply @5 :VoteReply;
    appendRequest @6 :AppendRequest;
    appendReply @7 :AppendReply;
    heartbeat @8 :Heartbeat;
    heartbeatReply @9 :HeartbeatReply;
    timeoutNow @10 :Void;
    readIndexRequest @11 :UInt64;    # id
    readIndexReply @12 :ReadIndexReply;
    snapshotChunk @13 :SnapshotChunk;
    snapshotReply @14 :SnapshotReply;
  }
}

struct LogId {
  term @0 :UInt64;
  index @1 :UInt64;
}
struct VoteRequest {
  preVote @0 :Bool;
  transfer @1 :Bool;
  last @2 :LogId;
}
struct VoteReply {
  preVote @0 :Bool;
  granted @1 :Bool;
  committed @2 :LogId;   # the voter's newest known committed entry, if relevant to the candidate
  last @3 :UInt64;       # the voter's last index
}
struct AppendRequest {
  previous @0 :LogId;
  commit @1 :UInt64;
  round @2 :UInt64;
  entries @3 :List(Entry);    # indexes follow `previous` without a gap
}
struct Entry {
  term @0 :UInt64;
  type @1 :UInt8;
  payload @2 :Data;
}
struct AppendReply {
  accepted @0 :Bool;
  match @1 :UInt64;
  rejected @2 :UInt64;
  hint @3 :LogId;
  round @4 :UInt64;
}
struct Heartbeat {
  commit @0 :UInt64;
  round @1 :UInt64;
  heldByAll @2 :UInt64;
}
struct HeartbeatReply {
  round @0 :UInt64;
  lags @1 :Bool;
}
struct SnapshotChunk {
  last @0 :LogId;             # the last entry that the snapshot contains
  size @1 :UInt64;            # total bytes
  id @2 :UInt64;              # distinguishes it from any other snapshot of the same entry
  offset @3 :UInt64;
  data @4 :Data;
  number @5 :UInt64;          # increases with each chunk sent, including retransmissions
}
struct SnapshotReply {
  last @0 :LogId;
  received @1 :UInt64;        # contiguous bytes stored
  id @2 :UInt64;
  number @3 :UInt64;          # of the chunk that this answers
}
struct ReadIndexReply {
  id @0 :UInt64;
  granted @1 :Bool;
  index @2 :UInt64;
}
