#include "service/api/tree/hub.h"

#include <algorithm>

#include "raft/base/printable.h"
#include "schema/login_certificate.h"
#include "schema/tree.h"
#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/state/access/access_control.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

// The memory budget evicts only between turns of the loop, and one entry can have thousands of
// events for each of thousands of connections. Beyond this total, the feeds that have many end.
constexpr std::size_t kQueuedEventsMax = 2'000'000;
constexpr std::size_t kFewEvents = 128;
// In one turn of the loop. Requests and events check their login themselves, so the rest can wait.
constexpr std::size_t kLoginChecksMax = 1024;

std::size_t bytes_of(const TreeEvent& event) {
  return sizeof(TreeEvent) + sizeof(std::string) + event.path->size();
}

Error session_moved(LeaseId session) {
  return make_error(ErrorCode::kReplyDiscarded, "session {} has moved to another connection",
                    session);
}

// The time taken does not show how much of a guess is right.
bool is_same_hash(std::string_view a, std::string_view b) {
  if (a.size() != b.size()) return false;
  int difference = 0;
  for (std::size_t i = 0; i < a.size(); ++i) difference |= a[i] ^ b[i];
  return difference == 0;
}

// Changes when the user of that name or identity is added, or gets a password or an identity. Zero
// if there is no such user.
Index credentials_version(const State& state, std::string_view name) {
  const UserRecord* user = state.access().user(name);
  if (user == nullptr) user = state.access().user_with(name);
  if (user == nullptr) return {};
  Index version = std::max(user->added_at, user->password_set_at);
  for (const auto& identity : user->identities) version = std::max(version, identity.second);
  return version;
}

bool is_subject(const std::pair<std::string, std::string>& id) {
  return id.first == "x509";
}

}  // namespace

bool acl_admits(const Context& api, const Caller& caller, std::string_view acl,
                std::uint32_t permissions) {
  if (acl.empty() || acl_allows(acl, {.ids = caller.origin->getIds()}, permissions)) return true;
  if (caller.user.empty() || !api.gate.check_login(caller).ok()) return false;
  const bool admin = api.deps.state.access().is_admin(caller.user);
  return acl_allows(acl, {.admin = admin, .user = caller.user}, permissions);
}

// --- One connection ------------------------------------------------------------------------------

TreeConnection::TreeConnection(Context& api, TreeHub& hub)
    : api_(api), hub_(hub), watcher_(std::make_unique<WatchTable::Watcher>()) {
  watcher_->number = ++hub_.last_number_;
  watcher_->connection = this;
  hub_.open_.emplace(watcher_->number, this);
}

TreeConnection::~TreeConnection() noexcept {
  changed_ = nullptr;
  if (status_.ok()) end(shutting_down());
}

void TreeConnection::bind(const std::shared_ptr<ApiConnection>& connection) {
  CHECK(link_ == nullptr, "a feed has one connection");
  connection_ = connection;
  link_ = connection->caller->link;
  if (!check_certificate().ok()) std::erase_if(ids_, is_subject);
  note_name(connection->peer.certificate_name);
  for (const std::string& uri : connection->peer.certificate_uris) note_name(uri);
  if (watcher_ == nullptr) return;
  watcher_->shown = &link_->watches;
  watcher_->holder = connection->peer.holder.get();
  watcher_->claim.emplace(connection->peer.holder, Pool::kTreeWatches, 0,
                          nullptr);  // never evicted
}

CallerPtr TreeConnection::caller() const {
  const auto connection = connection_.lock();
  return connection == nullptr ? nullptr : connection->caller;
}

Revision TreeConnection::revision() const {
  return withholds_ ? Revision() : api_.deps.state.revision();
}

kj::Promise<Status> TreeConnection::reached(Revision revision, Instant deadline) {
  return api_.deps.applier.reached(revision, deadline);
}

std::uint64_t TreeConnection::zxid_base() const {
  return api_.deps.state.nodes().zxid_base();
}

kj::Promise<Status> TreeConnection::catch_up() {
  return api_.gate.catch_up();
}

bool TreeConnection::add_id(std::string_view scheme, std::string_view id) {
  std::pair<std::string, std::string> added(scheme, id);
  if (std::ranges::contains(ids_, added)) return true;
  if (ids_.size() >= limits::kAclIdsMax || id.size() > limits::kAclIdBytesMax) return false;
  ids_.push_back(std::move(added));
  if (scheme == "digest") note_name(id.substr(0, id.find(':')));
  if (const auto connection = connection_.lock()) connection->caller = remake_caller(*connection);
  return true;
}

void TreeConnection::encode_ids(schema::Origin::Builder origin) const {
  origin.setTree(true);
  auto list = origin.initIds(list_size(ids_.size()));
  for (unsigned i = 0; i < list.size(); ++i) {
    list[i].setScheme(to_data(ids_[i].first));
    list[i].setId(to_data(ids_[i].second));
  }
}

std::optional<TreeFeed::SessionCheck> TreeConnection::check_session(
    LeaseId session, std::string_view password_hash) const {
  const auto lease = api_.deps.state.lease_without_locks(session);
  if (!lease || password_hash.empty() || !is_same_hash(lease->password_hash, password_hash)) {
    return std::nullopt;
  }
  return SessionCheck{
      .ttl = lease->ttl,
      .attaches = static_cast<std::uint32_t>(api_.deps.state.session_attachments(session)),
      .is_usable = caller() != nullptr && api_.gate.may_use(*caller(), session).ok(),
      .is_imported = lease->owner == kAnyWriter,
      .has_nodes = lease->attached_keys > 0};
}

// The log index, because that is how the time of a password is stored. Session ids are random, so
// the nonce need not be.
std::uint64_t TreeConnection::session_nonce() const {
  return api_.deps.state.position().applied.index.value();
}

kj::Promise<Status> TreeConnection::renew_by_secret(LeaseId session, Instant deadline) {
  const auto lease = api_.deps.state.lease_without_locks(session);
  const UserRecord* owner = lease ? api_.deps.state.access().user(lease->owner) : nullptr;
  // The nonce of a session from version 0.4 is random, so there only its last renewal tells.
  // A session of the default user comes here only if that user can no longer serve it.
  const bool is_current =
      owner != nullptr && lease->name != kDefaultSessionName &&
      owner->added_at == lease->owner_added_at &&
      owner->password_set_at <= std::min(Index(lease->nonce), lease->renewed_at);
  // Not "expired": the client would begin a new session, and call itself connected again.
  if (lease && !is_current && lease->owner != kAnyWriter) {
    return Status(make_error(ErrorCode::kUnauthenticated,
                             "its session began without a login, or with a former password"));
  }
  // The state does not show that a certificate or a signed token has ended.
  if (is_current && !hub_.may_renew_without_login(session, lease->ttl)) {
    return Status(make_error(ErrorCode::kUnauthenticated, "it keeps resuming without a login"));
  }
  return renew_unchecked(api_, session, deadline).promise();
}

void TreeConnection::follow_session(LeaseId session, Sequence first) {
  if (!status_.ok()) return;
  hub_.by_session_.erase({session_, watcher_->number});
  session_ = session;
  first_ = first;
  if (session.is_zero()) return;
  hub_.by_session_.emplace(std::pair(session, watcher_->number), this);
  if (api_.deps.state.session_attachments(session) > first.value() >> kAttachmentShift) {
    end(session_moved(session));
  }
}

bool TreeConnection::offer(const TreeEvent& event, std::string_view acl) {
  const CallerPtr who = caller();
  if (who == nullptr || !status_.ok()) return false;
  if (const Gate& gate = api_.gate; gate.enabled() || gate.shuts_out(*who)) {
    if (const Status login = gate.authenticate(*who); !login.ok()) {
      end(login.error());
      return false;
    }
  }
  if (!may_see(*who, event) || !acl_admits(api_, *who, acl, NodePermission::kRead)) return false;
  if (hub_.queued_events_ >= kQueuedEventsMax && events_.size() >= kFewEvents) {
    end(make_overload(ErrorCause::kWatches, {}, "too many events are waiting for their clients"));
    return false;
  }
  if (api_.gate.enabled() && !api_.gate.check_rules_age().ok() && !std::exchange(withholds_, true))
    hub_.withholding_.push_back(watcher_->number);
  if (withholds_ && !acl.empty() && api_.deps.state.access().is_admin(who->user))
    bypassed_acl_ = true;
  events_.push_back(event);
  ++hub_.queued_events_;
  bytes_ += bytes_of(event);
  api_.activity->count(who, {.events = 1, .read_bytes = static_cast<double>(event.path->size())});
  if (changed_) changed_();
  return true;
}

bool TreeConnection::may_see(const Caller& who, const TreeEvent& event) const {
  const bool of_children = event.type == TreeEvent::Type::kChildrenChanged;
  const NodeScope scope{.descendants = of_children, .only_stat = !of_children};
  return !api_.gate.enabled() || api_.gate.may_read_node(who, *event.path, scope).ok();
}

void TreeConnection::stop_withholding() {
  withholds_ = false;
  const CallerPtr who = caller();
  if (who == nullptr) return;
  if (const Status login = api_.gate.authenticate(*who); !login.ok()) return end(login.error());
  if (std::exchange(bypassed_acl_, false) && !api_.deps.state.access().is_admin(who->user))
    return end(make_error(ErrorCode::kUnauthenticated, "its user is no longer an administrator"));
  if (changed_) changed_();
}

std::optional<TreeEvent> TreeConnection::take(Revision up_to) {
  while (!withholds_ && !events_.empty() && events_.front().revision <= up_to) {
    TreeEvent event = std::move(events_.front());
    events_.pop_front();
    --hub_.queued_events_;
    bytes_ -= bytes_of(event);
    // The right may have been revoked while the event waited.
    if (const CallerPtr who = caller(); who != nullptr && may_see(*who, event)) return event;
  }
  return std::nullopt;
}

// A token can be newer than the barrier before one check, but not than that before the next.
void TreeConnection::check_login() {
  // Also while access control is off, so that the client has its rights when that is enabled.
  if (const Status named = check_names(); !named.ok()) return end(named.error());
  if (!api_.gate.enabled()) return;
  if (const Status subject = check_certificate(); !subject.ok()) return end(subject.error());
  const CallerPtr who = caller();
  // The front end gives a new connection some time to log in.
  const bool is_new = who == nullptr || (who->user.empty() && watcher_->watches.empty());
  const Status valid = is_new ? Status::success() : api_.gate.authenticate(*who);
  if (std::exchange(login_failed_, !valid.ok()) && !valid.ok()) end(valid.error());
}

// ACLs grant rights to a certificate's subject under any user's login. A revoked certificate
// must lose those too, also after its user was removed.
Status TreeConnection::check_certificate() {
  const auto connection = connection_.lock();
  const std::uint64_t version = api_.gate.rules_version();
  if (connection == nullptr || !api_.gate.enabled() || std::ranges::none_of(ids_, is_subject) ||
      std::exchange(certificate_checked_, version) == version) {
    return Status::success();
  }
  const ClientPeer& peer = connection->peer;
  const AccessControl& access = api_.deps.state.access();
  const auto& uris = peer.certificate_uris;
  if (peer.certificate == nullptr || (uris.size() == 1 && access.user_with(uris[0]) != nullptr))
    return Status::success();
  const std::string reference =
      certificate_reference(peer.certificate->fingerprint, peer.certificate->issued_ms);
  const CutOff cut_off = access.cut_off(peer.certificate_name);
  if (!cut_off.revokes(reference)) return Status::success();
  return cut_off.refusal(peer.certificate_name, reference);
}

void TreeConnection::note_name(std::string_view user) {
  if (!user.empty()) names_.emplace_back(user, credentials_version(api_.deps.state, user));
}

// A client sends its credentials once for each connection. If they have become a user's since, it
// would stay the default user, and keep locks that it has no right to release.
Status TreeConnection::check_names() const {
  if (names_.empty() || !has_default_user()) return Status::success();
  for (const auto& [name, noted] : names_) {
    const Index version = credentials_version(api_.deps.state, name);
    if (version.is_zero() || version == noted) continue;
    return make_error(ErrorCode::kUnauthenticated,
                      "user {} is new or has new credentials: log in again", printable(name));
  }
  return Status::success();
}

// Resuming a session needs this member to catch up, which can take longer than the session has. So
// a connection stays if it has missed nothing: it has no watch, and no read in progress.
void TreeConnection::on_reloaded() {
  const auto connection = connection_.lock();
  if (connection == nullptr || !api_.deps.state.lease_without_locks(session_) || held_ != nullptr ||
      !watcher_->watches.empty() ||
      std::ranges::any_of(connection->flow.reads, &rpc::FifoMutex::locked)) {
    return end(make_error(ErrorCode::kCompacted, "a snapshot has replaced this member's state"));
  }
  follow_session(session_, first_);
}

void TreeConnection::end(Error reason) {
  if (!status_.ok()) return;
  status_ = std::move(reason);
  hub_.open_.erase(watcher_->number);
  hub_.by_session_.erase({session_, watcher_->number});
  hub_.watches_.close(std::move(watcher_));
  hub_.queued_events_ -= events_.size();
  events_.clear();
  bytes_ = 0;
  if (changed_) changed_();
}

// --- All connections -----------------------------------------------------------------------------

TreeHub::TreeHub(Context& api)
    : api_(api),
      watches_(api.options.limits.clients.tree_watches, api.client_quotas, api.deps.clock.timer),
      source_(api.deps.state),
      quorum_(source_, api.deps.clock.timer,
              [&api](Duration timeout) { return api.read_index(timeout).promise(); },
              api.options.leader_timeout,
              {.needed = [this] { return !open_.empty(); },
               .confirmed = [this] { on_barrier_passed(); },
               .lost = [this](const Error& error) { on_barrier_failed(error); }}) {}

void TreeHub::on_barrier_passed() {
  applied_at_check_ = api_.deps.node.applied();
  check_logins();
  if (!api_.gate.check_rules_age().ok()) return;  // the barrier itself took too long
  for (const std::uint64_t number : std::exchange(withholding_, {})) {
    if (const auto feed = open_.find(number); feed != open_.end()) feed->second->stop_withholding();
  }
}

// A member that reaches the leader keeps its connections, because their sessions' renewals still
// pass. It may lag, or wait for a snapshot or a disk. Only one that is both stuck and worse than
// most voters sends its clients on.
void TreeHub::on_barrier_failed(const Error& error) {
  const Index applied = api_.deps.node.applied();
  const bool is_stuck = std::exchange(applied_at_check_, applied) == applied &&
                        api_.fitness.ailment() >= Ailment::kFullDisk;
  if (is_stuck || !(api_.leader.is_local() || api_.leader.service())) end_all(error);
}

void TreeHub::on_reloaded() {
  for (auto next = open_.begin(); next != open_.end();) (next++)->second->on_reloaded();
}

std::shared_ptr<TreeFeed> TreeHub::open() {
  auto connection = std::make_shared<TreeConnection>(api_, *this);
  quorum_.start();
  return connection;
}

TreeCounts TreeHub::counts() const {
  const Nodes& nodes = api_.deps.state.nodes();
  return {.nodes = nodes.count(),
          .ephemerals = nodes.ephemeral_count(),
          .last_zxid = api_.deps.state.revision().value() + nodes.zxid_base(),
          .watches = watches_.size(),
          .watched_paths = watches_.paths(),
          .watching_connections = watches_.watchers()};
}

void TreeHub::on_node_events(Revision revision, std::span<const NodeEvent> events) {
  for (const NodeEvent& happened : events) {
    if (watches_.size() == 0) return;
    TreeEvent event{revision, happened.type, nullptr};
    const auto deliver = [&](TreeConnection& connection) {
      if (event.path == nullptr) event.path = std::make_shared<std::string>(happened.path);
      return connection.offer(event, happened.acl);
    };
    watches_.fire(happened.type, happened.path, std::ref(deliver));
  }
}

std::vector<TreeConnection*> TreeHub::following(LeaseId session) const {
  std::vector<TreeConnection*> found;
  for (auto at = by_session_.lower_bound({session, 0});
       at != by_session_.end() && at->first.first == session; ++at) {
    found.push_back(at->second);
  }
  return found;
}

void TreeHub::on_session_attached(LeaseId session, Sequence first) {
  for (TreeConnection* connection : following(session)) {
    if (connection->first_ < first) connection->end(session_moved(session));
  }
}

void TreeHub::on_lease_ended(LeaseId session) {
  for (TreeConnection* connection : following(session)) {
    connection->end(make_error(ErrorCode::kSessionExpired, "session {} has ended", session));
  }
}

void TreeHub::end_all(const Error& reason) {
  while (!open_.empty()) open_.begin()->second->end(reason);
}

bool TreeHub::may_renew_without_login(LeaseId session, Duration ttl) {
  const State& state = api_.deps.state;
  for (int checked = 0; checked < 2 && !unproven_.empty(); ++checked) {
    auto next = unproven_.upper_bound(last_pruned_);
    if (next == unproven_.end()) next = unproven_.begin();
    last_pruned_ = next->first;
    if (!state.lease_without_locks(next->first)) unproven_.erase(next);
  }
  const Unproven fresh{state.session_attachments(session), api_.deps.clock.now()};
  Unproven& known = unproven_.try_emplace(session, fresh).first->second;
  if (known.attachments != fresh.attachments) known = fresh;
  // Time alone would refuse a client whose login an outage has interrupted.
  constexpr std::uint64_t kRenewalsFree = 3;
  return ++known.renewals <= kRenewalsFree || fresh.since < known.since + ttl;
}

void TreeHub::check_logins() {
  if (api_.deps.state.access().user_count() == 0) return;
  auto next = open_.lower_bound(next_to_check_);
  for (std::size_t left = kLoginChecksMax; left > 0 && next != open_.end(); --left) {
    (next++)->second->check_login();
  }
  next_to_check_ = next == open_.end() ? 0 : next->first;
}

void TreeHub::visit_watches(std::uint64_t after,
                            const std::function<bool(const WatchView&)>& visitor) const {
  constexpr int kPlaceBits = 26;
  for (auto at = open_.lower_bound(after >> kPlaceBits); at != open_.end(); ++at) {
    const CallerPtr who = at->second->caller();
    if (who == nullptr) continue;
    const auto& watches = at->second->watcher().watches;
    const std::uint64_t first = at->first << kPlaceBits;
    for (std::uint64_t i = std::max(after + 1, first) - first; i < watches.size(); ++i) {
      const auto& [key, watch] = *watches[i];
      const bool is_recursive = watch.kind == WatchTable::kRecursive;
      if (!visitor({first + i, watch.place, key.first, is_recursive, *who})) return;
    }
  }
}

}  // namespace coord::service
