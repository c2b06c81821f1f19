// The part of the tree's API that is not Cap'n Proto: one connection's events, and what its front
// end needs to order them against replies. See "The tree" in service/api/README.md.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/coord.capnp.h"
#include "schema/tree.capnp.h"
#include "schema/tree.h"

namespace coord::service {

struct TreeEvent {
  using Type = NodeEventType;
  Revision revision;
  Type type = Type::kCreated;
  std::shared_ptr<const std::string> path;  // shared by the connections that get the event
  bool was_missed = false;  // while disconnected; `revision` is then later than the change
};

// Reads between the writes of a session. Each runs just before this member applies a later write
// of the session, so the writes need not wait for it. Must not outlive its feed or the service.
class HeldReads {
 public:
  struct Place {
    Sequence next_write{};
    // Of the writes in flight before it: their operations, and the size of the largest.
    std::size_t operations = 0;
    std::size_t write_bytes_max = 0;
  };

  virtual ~HeldReads() noexcept = default;

  virtual std::size_t size() const = 0;
  // The next result, or nothing if the feed has ended. Runs the read if no write has, so this
  // member must have reached the revisions of the writes before it.
  virtual std::optional<schema::TreeReadResult::Reader> take() = 0;
};

// Destroying a feed removes its watches. The services of its connection keep it alive.
class TreeFeed {
 public:
  struct SessionCheck {
    milliseconds ttl{0};
    std::uint32_t attaches = 0;  // the upper half of its first sequence
    bool is_usable = false;      // by the connection's present login
    bool is_imported = false;    // so it has no owner
    bool has_nodes = false;
  };
  // The operation for which a write was refused as a whole.
  struct Blame {
    std::uint32_t position = 0;
    bool node_exists = false;  // it creates a node that the client may know to exist
  };
  struct SaslReply {
    std::optional<std::string> token = {};
    std::string id = {};    // for ACLs; empty before the last step
    bool has_user = false;  // after the last: a login without credentials yields that user
  };

  virtual ~TreeFeed() noexcept = default;

  // `changed` is called when events were queued or are no longer withheld, or the feed has ended,
  // possibly from within State::apply. It must only record bytes() and wake a coroutine. Set it to
  // null before what it uses is destroyed.
  virtual void on_change(std::function<void()> changed) = 0;
  // Removes the oldest event, unless its revision is above `up_to`.
  virtual std::optional<TreeEvent> take(Revision up_to) = 0;
  // The memory of the queued events, which the front end must charge to its budget.
  virtual std::size_t bytes() const = 0;
  // An error once the feed has ended: events may be missing, and the connection must close.
  //   kNoQuorum, kShuttingDown, kCompacted (a snapshot replaced the state), kOverloaded (too many
  //   events or results), kUnauthenticated (the login has ended), kQuotaExceeded (its watches
  //   cannot be restored), and those of follow_session().
  virtual const Status& status() const = 0;

  // The newest that this member has applied, with its events queued. Zero while they are withheld.
  virtual Revision revision() const = 0;
  // Resolves once this member has applied that revision, or with kDeadlineExceeded.
  virtual kj::Promise<Status> reached(Revision revision, Instant deadline) = 0;
  // zxid = revision + base. Changes only if the feed ends.
  virtual std::uint64_t zxid_base() const = 0;

  // Holds the first of these reads for the session that the feed follows: as many as are cheap and
  // need no barrier, and of those before one write either all or none. Null if it holds none. Call
  // it before the writes are sent. `reads` must outlive the result.
  virtual std::unique_ptr<HeldReads> hold(capnp::List<schema::TreeRead>::Reader reads,
                                          std::vector<HeldReads::Place> places) = 0;

  // Adds an id for the ACLs of nodes. It counts for the calls from now on, and for all events.
  // False if the connection has too many ids, or the id is too long. A duplicate is ignored.
  virtual bool add_id(std::string_view scheme, std::string_view id) = 0;
  // One step of a SASL login, after the connection's first Coord.login. Copies the token; nothing
  // stands for a malformed packet. kUnauthenticated is a refusal. No step may follow an error.
  virtual kj::Promise<Result<SaslReply>> answer_sasl(std::optional<std::string_view> token) = 0;
  // Whether the connection acts as ClientPeer::default_user.
  virtual bool has_default_user() const = 0;
  // By this member's state. The first operation if no other is the cause.
  virtual Blame blame(schema::Write::Reader write, ErrorCode refusal) const = 0;

  // For a handshake, which may precede the login: a read barrier that gives up after a second.
  virtual kj::Promise<Status> catch_up() = 0;
  // By this member's state. Nothing if there is no such session, or its password is another.
  virtual std::optional<SessionCheck> check_session(LeaseId session,
                                                    std::string_view password_hash) const = 0;
  // Renews a session that check_session() has found, for a client that has not logged in yet.
  // kUnauthenticated: its owner's password is not the one with which it began.
  virtual kj::Promise<Status> renew_by_secret(LeaseId session, Instant deadline) = 0;
  // The nonce for a session's grant. It tells renew_by_secret() when the session began.
  virtual std::uint64_t session_nonce() const = 0;
  // Ends the feed when the session ends (kSessionExpired), or when an attach gives it a higher
  // first sequence (kReplyDiscarded). Session zero stops that.
  virtual void follow_session(LeaseId session, Sequence first) = 0;
};

// By this member's state.
struct TreeCounts {
  std::uint64_t nodes = 0;
  std::uint64_t ephemerals = 0;
  std::uint64_t last_zxid = 0;
  std::uint64_t watches = 0;
  std::uint64_t watched_paths = 0;
  std::uint64_t watching_connections = 0;
};

}  // namespace coord::service
