// This member's connections to the tree: matches the events of nodes against their watches, and
// ends their feeds when they can no longer be trusted.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "service/api/connection.h"
#include "service/api/tree/feed.h"
#include "service/api/tree/sweeper.h"
#include "service/api/tree/watch_table.h"
#include "service/watch/quorum_monitor.h"
#include "service/watch/source.h"

namespace coord::service {

class TreeHub;
struct SaslExchange;

// Only its destructor may run after the hub's, because calls can keep it alive.
class TreeConnection final : public TreeFeed {
 public:
  TreeConnection(Context& api, TreeHub& hub);
  ~TreeConnection() noexcept override;

  // Null unless the peer is a client of the tree.
  static TreeConnection* of(const ClientPeer& peer) {
    return static_cast<TreeConnection*>(peer.tree.get());
  }

  void on_change(std::function<void()> changed) override { changed_ = std::move(changed); }
  std::optional<TreeEvent> take(Revision up_to) override;
  std::size_t bytes() const override { return bytes_; }
  const Status& status() const override { return status_; }
  Revision revision() const override;
  kj::Promise<Status> reached(Revision revision, Instant deadline) override;
  std::uint64_t zxid_base() const override;
  std::unique_ptr<HeldReads> hold(capnp::List<schema::TreeRead>::Reader reads,
                                  std::vector<HeldReads::Place> places) override;
  bool add_id(std::string_view scheme, std::string_view id) override;
  // In tree/sasl_login.cc.
  kj::Promise<Result<SaslReply>> answer_sasl(std::optional<std::string_view> token) override;
  bool has_default_user() const override { return caller() != nullptr && caller()->by_default; }
  Blame blame(schema::Write::Reader write, ErrorCode refusal) const override;  // in tree/writes.cc
  kj::Promise<Status> catch_up() override;
  std::optional<SessionCheck> check_session(LeaseId session,
                                            std::string_view password_hash) const override;
  kj::Promise<Status> renew_by_secret(LeaseId session, Instant deadline) override;
  std::uint64_t session_nonce() const override;
  void follow_session(LeaseId session, Sequence first) override;

  // Its login decides which events the feed gets.
  void bind(const std::shared_ptr<ApiConnection>& connection);
  void encode_ids(schema::Origin::Builder origin) const;
  // The identity of a user that the client has proven by SASL, or empty.
  const std::string& sasl_identity() const { return sasl_identity_; }
  // Requires that the feed has not ended.
  WatchTable::Watcher& watcher() { return *watcher_; }
  // Queues the event, or returns false if the client may not see it. `acl` is the node's.
  bool offer(const TreeEvent& event, std::string_view acl);
  // Only the first reason counts.
  void end(Error reason);

 private:
  friend class TreeHub;
  class Held;  // in tree/held_reads.cc

  CallerPtr caller() const;  // null unless bound
  rpc::Task<Result<SaslReply>> step_sasl(CallerPtr who, std::optional<std::string> token);
  bool may_see(const Caller& who, const TreeEvent& event) const;
  void stop_withholding();
  void on_reloaded();
  void check_login();
  void note_name(std::string_view user);
  Status check_names() const;
  Status check_certificate();

  Context& api_;
  TreeHub& hub_;
  std::weak_ptr<ApiConnection> connection_;
  std::shared_ptr<MeteredLink> link_;             // holds Watcher::shown
  std::unique_ptr<WatchTable::Watcher> watcher_;  // null once the feed has ended
  std::vector<std::pair<std::string, std::string>> ids_;
  std::uint64_t certificate_checked_ = 0;  // by this Gate::rules_version()
  // The names in the client's certificate and logins, each with credentials_version() as it
  // was when the name arrived.
  std::vector<std::pair<std::string, Index>> names_;
  std::shared_ptr<SaslExchange> sasl_;  // null until the client uses SASL
  std::string sasl_identity_;
  std::deque<TreeEvent> events_;
  std::size_t bytes_ = 0;
  Status status_;
  std::function<void()> changed_;
  LeaseId session_;  // these two as in follow_session()
  Sequence first_;
  Held* held_ = nullptr;       // the result of hold(), while it exists
  bool login_failed_ = false;  // at the last check
  bool withholds_ = false;     // its events, until this member's access rules are current (P9)
  bool bypassed_acl_ = false;  // only the right `admin` may have admitted one of those
};

class TreeHub final {
 public:
  explicit TreeHub(Context& api);
  ~TreeHub() noexcept { end_all(shutting_down()); }
  TreeHub(const TreeHub&) = delete;
  TreeHub& operator=(const TreeHub&) = delete;

  // As in Endpoint.
  std::shared_ptr<TreeFeed> open();
  TreeCounts counts() const;

  // As in StateObserver.
  void on_node_events(Revision revision, std::span<const NodeEvent> events);
  void before_tree_write(LeaseId session, Sequence sequence);
  void on_session_attached(LeaseId session, Sequence first);
  void on_lease_ended(LeaseId session);
  void on_reloaded();
  void end_all(const Error& reason);

  WatchTable& watches() { return watches_; }
  NodeSweeper& sweeper() { return sweeper_; }

  struct WatchView {
    // Orders the watches. Within a connection, it may pass to another watch when one ends.
    std::uint64_t number;
    std::uint32_t place;  // among those of its connection
    std::string_view path;
    bool is_recursive;
    const Caller& caller;
  };
  // Visits the watches with numbers above `after`, until `visitor` returns false.
  void visit_watches(std::uint64_t after,
                     const std::function<bool(const WatchView&)>& visitor) const;

 private:
  friend class TreeConnection;

  void on_barrier_passed();
  void on_barrier_failed(const Error& error);
  void check_logins();
  bool may_renew_without_login(LeaseId session, Duration ttl);
  std::vector<TreeConnection*> following(LeaseId session) const;

  Context& api_;
  WatchTable watches_;
  NodeSweeper sweeper_{api_};
  // The feeds that have not ended, by Watcher::number, and those of them that follow a session.
  std::map<std::uint64_t, TreeConnection*> open_;
  std::map<std::pair<LeaseId, std::uint64_t>, TreeConnection*> by_session_;
  // The renewals by a session's secret since its last attachment, which needs a login.
  struct Unproven {
    std::uint64_t attachments = 0;
    Instant since = {};
    std::uint64_t renewals = 0;
  };
  std::map<LeaseId, Unproven> unproven_;
  LeaseId last_pruned_;
  std::uint64_t last_number_ = 0;
  std::uint64_t next_to_check_ = 0;  // the number at which check_logins() goes on
  std::size_t queued_events_ = 0;    // in all feeds
  std::size_t held_records_ = 0;     // the estimates of all HeldReads
  std::size_t held_bytes_ = 0;       // their results
  Index applied_at_check_;           // when the last barrier of quorum_ ended
  // The numbers of the feeds that withhold their events.
  std::vector<std::uint64_t> withholding_;
  const StateWatchSource source_;
  QuorumMonitor quorum_;  // last, because it calls the others
};

// True if the stored ACL gives the caller one of these NodePermission bits.
bool acl_admits(const Context& api, const Caller& caller, std::string_view acl,
                std::uint32_t permissions);

// --- tree/reads.cc -------------------------------------------------------------------------------

inline constexpr std::string_view kTreeReadMethod = "Tree.read";
// Checking this much of an ACL costs as much as reading a record.
inline constexpr std::size_t kAclBytesPerRecord = 64;

// Whether the read could be refused for want of a right that this member has not applied yet.
bool may_lack_right(const Gate& gate, const Caller& caller, schema::TreeRead::Reader read);

// Runs one of the reads without the scheduler, and returns its cost in bytes.
Result<std::size_t> read_at_once(Context& api, TreeConnection& feed, const CallerPtr& caller,
                                 capnp::List<schema::TreeRead>::Reader reads,
                                 capnp::List<schema::TreeReadResult>::Builder results,
                                 unsigned index);

using TreeReadCall = CallRef<schema::Tree::ReadParams, schema::Tree::ReadResults>;

// The connection must be a client of the tree.
rpc::Task<void> serve_tree_read(ApiConnection& connection, TreeReadCall call, CallerPtr caller);

}  // namespace coord::service
