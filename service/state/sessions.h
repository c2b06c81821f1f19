// Exactly-once writes: each session keeps the replies that its client has not acknowledged, so a
// retry gets the original reply and applies nothing.
//
// The replies are kept in memory, because every numbered write touches its session; save() writes
// the changed sessions to the tables. The leases determine which sessions exist: a session without
// replies need not be here.
#pragma once

#include <cstddef>
#include <map>
#include <optional>
#include <vector>

#include "service/state/digest.h"
#include "service/state/lease_table.h"
#include "service/state/results.h"

namespace coord::service {

// Identifies a write within its session.
struct RequestNumber {
  LeaseId session;
  Sequence sequence;
  Sequence first_outstanding;
};

class Sessions {
 public:
  Sessions(Tables& tables, TableWriter& writer, Digest& digest, const LeaseTable& leases);

  // Returns the reply to send without applying the request: its original reply, or an error. If it
  // returns nothing, apply the request and remember() the result. Discards the replies before
  // `first_outstanding`.
  //
  // kSessionExpired: this attempt was not applied. An earlier one may have been, and the client
  //   must keep track of whether it sent one.
  // kReplyDiscarded: the request was acknowledged, so its first attempt may have been applied.
  // kOverloaded: the session has too many unacknowledged replies.
  std::optional<WriteResult> lookup(const RequestNumber& request, Revision now);
  // No effect if the write ended its own session.
  void remember(const RequestNumber& request, const WriteResult& result);

  // Replaces a remembered reply. No effect if there is none.
  void replace(LeaseId session, Sequence sequence, const WriteResult& result);

  // Call when the session's lease ends.
  void forget(LeaseId session);

  void save();

 private:
  struct Reply {
    WriteResult result;
    std::size_t bytes = 0;
  };
  struct ReplyCache {
    Sequence floor;  // every lower sequence has been acknowledged
    std::map<Sequence, Reply> replies;
    std::size_t bytes = 0;  // of all replies
    bool dirty = false;
  };

  ReplyCache* find(LeaseId id);
  std::optional<Error> admit(ReplyCache& session, const RequestNumber& request) const;
  void raise_floor(LeaseId id, ReplyCache& session, Sequence floor);
  void mark_dirty(LeaseId id, ReplyCache& session);
  void load();

  Tables& tables_;
  TableWriter& writer_;
  Digest& digest_;
  const LeaseTable& leases_;
  std::map<LeaseId, ReplyCache> sessions_;
  std::vector<LeaseId> dirty_;
};

}  // namespace coord::service
