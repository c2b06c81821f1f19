// Queues of linearizable reads that wait for a read index (Raft §6.4): one on the leader, for its
// own and its peers' reads, and one on other members, for reads that they forward to the leader.
#pragma once

#include <deque>
#include <optional>
#include <vector>

#include "raft/core/message.h"

namespace coord::raft {

class Fingerprint;

// Reads that wait for the leader to confirm its leadership. Owned by the Leader role.
//
// A read waits for a round that starts after its arrival; earlier rounds prove nothing about it.
// Its index is the commit index at the start of that round. It is released when a majority has
// acknowledged the round.
class LeaderReads {
 public:
  struct Asker {
    MemberId member;
    ReadId id;
  };
  struct Ready {
    std::vector<Asker> askers;
    Index index;
  };

  explicit LeaderReads(std::size_t waiting_max) : waiting_max_(waiting_max) {}

  // False: the queue is full.
  bool add(Asker asker);
  // True if reads are waiting and no read round is in flight. One new round serves them all.
  bool want_round() const { return !waiting_.empty() && rounds_.empty(); }
  void start(Round round, Index commit);
  // Every round up to `round` was acknowledged by a majority.
  std::vector<Ready> acknowledged(Round round);
  // Takes all reads, to refuse them.
  std::vector<Asker> drain();
  std::size_t size() const { return size_; }

  void add_to(Fingerprint& fingerprint) const;

 private:
  struct Started {
    Round round;
    Ready reads;
  };

  std::size_t waiting_max_;
  std::vector<Asker> waiting_;
  std::deque<Started> rounds_;
  std::size_t size_ = 0;
};

// Reads on a non-leader, kept until the leader returns an index or they time out. Reads that wait
// at the same time share one request.
class AskedReads {
 public:
  struct Expired {
    ReadId id;
    bool was_asked;
  };

  // `first_request` is the first request id. Ids must differ from those used before a restart: a
  // late reply to an old request would carry a stale index.
  AskedReads(std::size_t waiting_max, ReadId first_request)
      : waiting_max_(waiting_max), next_request_(first_request) {}

  // False: the queue is full.
  bool add(ReadId id, Instant deadline);
  // Returns the id of a request to send to `leader` for the reads not yet forwarded, if any.
  std::optional<ReadId> ask(MemberId leader);
  // No reply is expected any more: all reads must be forwarded again.
  void forget_asking();
  // Takes the reads that a reply to `request` covers.
  std::vector<ReadId> answered(MemberId by, ReadId request);
  std::vector<Expired> expired(Instant now);
  // Takes all reads.
  std::vector<ReadId> drain();
  Instant deadline() const { return reads_.empty() ? Instant::max() : reads_.front().deadline; }

  void add_to(Fingerprint& fingerprint) const;

 private:
  struct Asked {
    ReadId id;
    Instant deadline;
    ReadId request;  // zero: not forwarded yet
    MemberId leader;
  };

  std::size_t waiting_max_;
  ReadId next_request_;
  std::deque<Asked> reads_;  // in order of arrival, and so of deadline
};

}  // namespace coord::raft
