// All that a front end sees of the service. It translates its protocol into calls of the Cap'n
// Proto services, in-process, so every protocol passes the same gate, validator and scheduler.
// Reads and writes are plain calls (direct_calls.h).
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/common.h>

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/records.h"
#include "service/admission/pools.h"
#include "service/admission/request_limits.h"
#include "service/api/direct_calls.h"
#include "service/api/profile.h"
#include "service/api/tree/feed.h"
#include "service/auth/secrets.h"
#include "service/replica/clock.h"
#include "service/watch/direct_sink.h"
#include "service/watch/shared_watches.h"

namespace coord::service {

// A client's connection, as operators see it: see Endpoint::list_connection.
struct ClientLink {
  std::string_view protocol = {};  // a literal
  // The connection closes once both hold. Its client then connects again with its current files.
  std::function<bool()> ends_with_certificate = [] { return false; };
  bool certificate_expired = false;
  // The connection will be closed within seconds. Its protocol should end it between requests.
  bool is_leaving = false;
  std::function<void()> on_leaving = {};
};

// The description of one client's connection.
struct ClientPeer {
  std::string address = {};                 // HOST:PORT
  std::function<void()> logged_in = [] {};  // called at each login
  // Returns null if the client has read nearly all responses, else a promise for when it has.
  std::function<kj::Maybe<kj::Promise<void>>()> backlog = {};
  // The same for the member's memory budget. Large reads wait for it.
  std::function<kj::Maybe<kj::Promise<void>>()> room = {};
  bool encrypted = false;
  std::string certificate_name = {};     // the common name of a verified client certificate
  std::string certificate_subject = {};  // its whole subject name
  std::vector<std::string> certificate_uris = {};  // as in rpc::Certificate
  // Null unless it may log in. Shared, because a connection has several copies of this.
  std::shared_ptr<const LoginCertificate> certificate = {};
  // That certificate is a member's. It allows what --join and --rebuild need, without a user.
  bool member_certificate = false;
  // It has no verified certificate, its port is bound beyond loopback, and the member is not
  // `insecure`. The gate serves it only while access control is on.
  bool is_exposed = false;
  // The user of this client of the tree while it has no login, unless that is an administrator.
  std::string default_user = {};
  ProtocolProfile profile = {};
  using WeakSlot = std::weak_ptr<void>;  // of a ClientQuotas::Slot
  // Connections that share this count as one towards the quotas. Null: it counts by itself.
  std::shared_ptr<WeakSlot> shared_slot = {};
  std::shared_ptr<ClientLink> link = {};  // null: it is not listed
  PoolHolderPtr holder = {};              // null: it neither evicts nor is evicted
  // From Endpoint::open_tree. Only such a connection may read and write the tree.
  std::shared_ptr<TreeFeed> tree = {};
  // If it is set, Endpoint::connect stores the connection's direct calls there.
  std::shared_ptr<DirectCalls>* direct = nullptr;

  // For a connection that can carry several: the protocol of its current request.
  void set_protocol(std::string_view literal) const {
    if (link != nullptr) link->protocol = literal;
  }
};

// Sets ClientLink::on_leaving until the result is destroyed. The link may be null.
[[nodiscard]] inline auto when_leaving(std::shared_ptr<ClientLink> link,
                                       std::function<void()> end) {
  if (link != nullptr) link->on_leaving = std::move(end);
  return kj::defer([link = std::move(link)] {
    if (link != nullptr) link->on_leaving = nullptr;
  });
}

// A member that drains waits for the next request of a connection that was used this recently.
// Closing the connection instead could hit that request on the wire.
inline constexpr kj::Duration kRecentUse = 500 * kj::MILLISECONDS;

// One member's service. It must outlive its front ends, and the capabilities that connect()
// returns.
class Endpoint {
 public:
  virtual const Clock& clock() const = 0;
  // The bootstrap capability for one connection, or for one of its logins.
  virtual schema::Coord::Client connect(ClientPeer peer) = 0;
  // Shows a connection to operators until the promise is dropped, and sets `peer.link`, so that the
  // calls of all its logins count for it. Resolves when an operator closes it. ClientPort does this
  // for every protocol.
  virtual kj::Promise<void> list_connection(ClientPeer& peer) = 0;

  // Whether this member knows a leader.
  virtual bool has_leader() const = 0;
  // Resolves at the next change of leadership, which includes learning of a leader.
  virtual kj::Promise<void> leader_changed() = 0;
  // This member's term, if it leads and all others could serve its clients.
  virtual std::optional<Term> term_with_fit_followers() const = 0;
  // This member's header, as of now.
  virtual void fill_header(schema::Header::Builder header) const = 0;
  // Whether this member asks its clients to use other members: see Drain.
  virtual bool sends_clients_away() const = 0;
  // Resolves when streams must end for that reason.
  virtual kj::Promise<void> streams_must_end() = 0;

  // A feed for ClientPeer::tree, to be given to connect() once. Null if the member has no service
  // yet.
  virtual std::shared_ptr<TreeFeed> open_tree() = 0;
  virtual TreeCounts tree_counts() const = 0;
  virtual bool has_jobs() const = 0;

  // A sink's capability, by which the Watch service recognizes it as direct.
  virtual schema::WatchSink::Client direct_sink(kj::Own<DirectSink> sink) = 0;
  // For a capability that Watch.share has returned.
  virtual kj::Promise<SharedWatches*> shared_watches(schema::Watch::Client& shared) = 0;

  // These two check no rights: show their results only after a call that did.
  // Whether the lease waits for a lock and holds none, at that revision or later. False if unknown.
  virtual bool only_waits(LeaseId lease, Revision revision) const = 0;
  // Whether this acquire only repeats one that is queued, so that Lock.await can replace it.
  virtual kj::Promise<bool> is_queued(schema::Write::Reader acquire) = 0;

  // Whether the write has the form by which a holder releases.
  virtual bool is_release(schema::Write::Reader write) const = 0;
  // As in ClientQuotas.
  virtual std::uint64_t own_rate(std::string_view client) const = 0;

 protected:
  ~Endpoint() = default;
};

}  // namespace coord::service
