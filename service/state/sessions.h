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
#include <string>
#include <string_view>
#include <vector>

#include "service/state/digest.h"
#include "service/state/encoding.h"
#include "service/state/leases.h"
#include "service/state/results.h"

namespace coord::service {

// Identifies a write within its session.
struct RequestNumber {
  LeaseId session;
  Sequence sequence;
  Sequence first_outstanding;
  std::uint32_t fingerprint = 0;  // Write.fingerprint; zero matches any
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
  // kInvalidArgument: the reply with that number is to another request.
  // kOverloaded: the session has too many unacknowledged replies.
  std::optional<WriteResult> lookup(const RequestNumber& request, Revision now);
  bool was_answered(LeaseId session, Sequence sequence) const;
  // True if a request with a higher sequence has been applied. Call after lookup() found no reply.
  bool was_overtaken(const RequestNumber& request) const;
  // No effect if the write ended its own session.
  void remember(const RequestNumber& request, const WriteResult& result);

  // Replaces a remembered reply. No effect if there is none.
  void replace(LeaseId session, Sequence sequence, const WriteResult& result);

  // Discards the replies of a session that exists, and refuses all sequences that its connection
  // may have used. Returns the first one that is accepted.
  Sequence attach(LeaseId session);
  std::uint64_t attachments(LeaseId session) const;

  // Call when the session's lease ends.
  void forget(LeaseId session);

  void save();

 private:
  struct Reply {
    WriteResult result;
    std::size_t bytes = 0;
    std::uint32_t fingerprint = 0;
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

// The encoding of replies. A session's record in kSessions is:
//
//   version u8, floor u64, replies u32 times (sequence u64, result)
//
// If a reply has a fingerprint, the version is 2, and a fingerprint u32 follows each sequence.
// A result is revision u64, kind u8, then the fields of that kind, as listed by the visit()
// functions in sessions.cc. An optional is prefixed with a u8, a list with a u32.

void encode_result(const WriteResult& result, std::string& out);  // appends
[[nodiscard]] bool decode_result(Decoder& in, WriteResult& result);

// The approximate size of a result: its keys and values, plus a constant for each field. It bounds
// a session's unacknowledged replies and goes into the digest, so it must be the same on every
// member. It therefore ignores the text of error messages, which any version may reword.
std::size_t weight(const WriteResult& result);

}  // namespace coord::service
