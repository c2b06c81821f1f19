// Client's blocking operations and watches. The asynchronous operations are in the header.
#include "coord/client.h"

#include "client/lib/handles.h"
#include "client/lib/holds/implied_guards.h"
#include "raft/base/date_time.h"

namespace coord {
namespace {

// Opens a watch on the I/O thread.
class OpenWatch final : public internal::Job {
 public:
  explicit OpenWatch(std::shared_ptr<internal::LiveWatch> watch) : watch_(std::move(watch)) {}
  void run(std::unique_ptr<Job>, internal::Core& core) override { core.watches().open(watch_); }
  void abandon(const Error& reason) override { watch_->end(reason); }

 private:
  std::shared_ptr<internal::LiveWatch> watch_;
};

// Acquires a Lock or a Leadership, which then guards the calling thread.
template <class Op>
typename Op::Response acquire_for_this_thread(const internal::EnginePtr& engine, Op op) {
  bool guards = !op.options.unguarded;
  if constexpr (std::is_same_v<Op, op::AcquireLock>)
    guards = guards && op.options.mode == LockMode::kExclusive && op.options.permits == 1;
  auto hold = internal::call(engine, std::move(op));
  if (hold.ok()) {
    internal::guard_this_thread(*engine, internal::Access::state(*hold)->live,
                                guards ? hold->guard() : Guard::unguarded());
  }
  return hold;
}

}  // namespace

Client::Client(ClientOptions options) : engine_(internal::Engine::start(std::move(options))) {}
Client::Client(internal::EnginePtr engine) : engine_(std::move(engine)) {}

Client& Client::operator=(Client&& other) noexcept {
  if (engine_ != nullptr && engine_ != other.engine_) engine_->stop();
  engine_ = std::move(other.engine_);
  return *this;
}

Client::~Client() {
  if (engine_ != nullptr) engine_->stop();
}

// ---- Watches

Watcher Client::watch(KeyRange range, WatchOptions options) {
  return watch(std::move(range), std::move(options), nullptr);
}

Watcher Client::watch(std::vector<KeyRange> ranges, WatchOptions options) {
  return watch(std::move(ranges), std::move(options), nullptr);
}

Watcher Client::watch(KeyRange range, WatchOptions options, WatchCallback callback) {
  std::vector<KeyRange> ranges;
  ranges.push_back(std::move(range));
  return watch(std::move(ranges), std::move(options), std::move(callback));
}

Watcher Client::watch(std::vector<KeyRange> ranges, WatchOptions options, WatchCallback callback) {
  if (engine_ == nullptr) {
    if (callback) callback(make_error(ErrorCode::kInvalidArgument, "the client was moved from"));
    return {};
  }
  auto live = std::make_shared<internal::LiveWatch>(std::move(ranges), std::move(options),
                                                    std::move(callback));
  engine_->submit(std::make_unique<OpenWatch>(live));
  return internal::Access::watcher(
      std::make_shared<internal::WatchState>(engine_, std::move(live)));
}

ElectionObserver Client::observe(std::string election) {
  if (engine_ == nullptr) return {};
  // The servers mirror the leader's record under this key.
  auto watcher = watch(KeyRange::key("_coord/election/" + election), {.list = true});
  auto live = std::make_shared<internal::LiveObserver>(internal::LiveObserver{
      .election = std::move(election), .watch = internal::Access::state(watcher)->live});
  return internal::Access::observer(
      std::make_shared<internal::ObserverState>(engine_, std::move(live), std::move(watcher)));
}

// ---- Blocking operations

Result<PutResult> Client::put(std::string key, std::string value, PutOptions options) {
  return internal::call(engine_, op::Put{std::move(key), std::move(value), std::move(options)});
}

Result<GetResult> Client::get(std::string key, GetOptions options) {
  return internal::call(engine_, op::Get{std::move(key), std::move(options)});
}

Result<RangeResult> Client::range(KeyRange range, RangeOptions options) {
  return internal::call(engine_, op::Range{std::move(range), std::move(options)});
}

Result<ListResult> Client::list_keys(std::string prefix, ListOptions options) {
  return internal::call(engine_, op::ListKeys{std::move(prefix), std::move(options)});
}

Result<HistoryResult> Client::history(std::string key, HistoryOptions options) {
  return internal::call(engine_, op::History{std::move(key), std::move(options)});
}

Result<Revision> Client::revision_at(milliseconds since_1970, milliseconds timeout) {
  return internal::call(engine_, op::RevisionAt{since_1970, false, timeout});
}

Result<Revision> Client::revision_ago(milliseconds ago, milliseconds timeout) {
  return internal::call(engine_, op::RevisionAt{ago, true, timeout});
}

Result<DeleteResult> Client::del(std::string key, DeleteOptions options) {
  return internal::call(engine_, op::Delete{KeyRange::key(std::move(key)), std::move(options)});
}

Result<DeleteResult> Client::del_range(KeyRange range, DeleteOptions options) {
  return internal::call(engine_, op::Delete{std::move(range), std::move(options)});
}

Result<CasResult> Client::cas(std::string key, Expect expect, std::string value,
                              CasOptions options) {
  return internal::call(
      engine_, op::Cas{std::move(key), std::move(expect), std::move(value), std::move(options)});
}

Result<TxnResult> Client::txn(Txn txn, TxnOptions options) {
  return internal::call(engine_, op::Transact{std::move(txn), std::move(options)});
}

Result<LeaseGrantResult> Client::lease_grant(milliseconds ttl, LeaseGrantOptions options) {
  return internal::call(engine_, op::LeaseGrant{ttl, std::move(options)});
}

Result<milliseconds> Client::lease_renew(LeaseId id, milliseconds timeout) {
  return internal::call(engine_, op::LeaseRenew{id, timeout});
}

Status Client::lease_revoke(LeaseId id, milliseconds timeout) {
  return internal::call(engine_, op::LeaseRevoke{id, timeout});
}

Result<LeaseInfo> Client::lease_info(LeaseId id, milliseconds timeout) {
  return internal::call(engine_, op::LeaseGet{id, timeout});
}

Result<std::vector<LeaseInfo>> Client::lease_list(milliseconds timeout) {
  return internal::call(engine_, op::LeaseList{false, timeout});
}

Result<std::vector<LeaseInfo>> Client::session_list(milliseconds timeout) {
  return internal::call(engine_, op::LeaseList{true, timeout});
}

Result<Session> Client::open_session(SessionOptions options) {
  return internal::call(engine_, op::OpenSession{std::move(options)});
}

Result<Session> Client::session(milliseconds timeout) {
  return internal::call(engine_, op::DefaultSession{timeout});
}

Status Client::session_kill(LeaseId id, KillOptions options) {
  using enum op::LeaseRevoke::Ending;
  return internal::call(
      engine_, op::LeaseRevoke{id, options.timeout, options.skip_delay ? kKillAtOnce : kKill});
}

Result<Lock> Client::lock(std::string name, LockOptions options) {
  return acquire_for_this_thread(engine_, op::AcquireLock{std::move(name), std::move(options)});
}

Result<Lock> Client::lock_all(std::vector<std::string> names, LockOptions options) {
  return acquire_for_this_thread(engine_, op::acquire_all(std::move(names), std::move(options)));
}

Result<LockInfo> Client::lock_show(std::string name, milliseconds timeout) {
  return internal::call(engine_, op::ShowLock{{std::move(name), false}, timeout});
}

Result<LockHistory> Client::lock_history(LockName lock, std::size_t holds_max,
                                         milliseconds timeout) {
  return internal::call(engine_, op::ShowLockHistory{std::move(lock), holds_max, timeout});
}

Result<std::vector<LockInfo>> Client::lock_list(std::string prefix, milliseconds timeout) {
  return internal::call(engine_, op::ListLocks{false, std::move(prefix), timeout});
}

Status Client::lock_break(LockName lock, LockToken token, milliseconds timeout) {
  return internal::call(engine_, op::BreakLock{std::move(lock), token, timeout});
}

Status Client::lock_break_now(LockName lock, LockToken token, milliseconds timeout) {
  return internal::call(
      engine_,
      op::BreakLock{
          .lock = std::move(lock), .token = token, .timeout = timeout, .skip_delay = true});
}

Result<Leadership> Client::campaign(std::string election, std::string value,
                                    CampaignOptions options) {
  return acquire_for_this_thread(
      engine_, op::Campaign{std::move(election), std::move(value), std::move(options)});
}

Result<LeaderInfo> Client::leader(std::string election, milliseconds timeout) {
  return internal::call(engine_, op::Leader{std::move(election), timeout});
}

Result<LockInfo> Client::election_show(std::string election, milliseconds timeout) {
  return internal::call(engine_, op::ShowLock{{std::move(election), true}, timeout});
}

Result<std::vector<LockInfo>> Client::election_list(std::string prefix, milliseconds timeout) {
  return internal::call(engine_, op::ListLocks{true, std::move(prefix), timeout});
}

Result<View> Client::view(std::string prefix, ViewOptions options) {
  return internal::call(engine_, op::OpenView{std::move(prefix), std::move(options)});
}

Result<Group> Client::group(std::string name, ViewOptions options) {
  return internal::call(engine_, op::OpenGroup{std::move(name), std::move(options)});
}

Result<GroupInfo> Client::group_show(std::string name, milliseconds timeout) {
  return internal::call(engine_, op::ShowGroup{std::move(name), timeout});
}

Result<std::vector<GroupInfo>> Client::group_list(std::string prefix, milliseconds timeout) {
  return internal::call(engine_, op::ListGroups{std::move(prefix), timeout});
}

Status Client::group_break(std::string name, std::uint32_t shard, LockToken token,
                           BreakShardOptions options) {
  return internal::call(engine_, op::BreakShard{std::move(name), shard, token, options});
}

Result<MembersResult> Client::members(milliseconds timeout) {
  return internal::call(engine_, op::Members{timeout});
}

Result<MemberStatus> Client::status(std::string endpoint, milliseconds timeout) {
  return internal::call(engine_, op::EndpointStatus{std::move(endpoint), timeout});
}

Result<Revision> Client::compact(Revision revision, milliseconds timeout) {
  return internal::call(engine_, op::Compact{revision, timeout});
}

Result<SnapshotResult> Client::read_snapshot(SnapshotSink sink, SnapshotOptions options) {
  return internal::call(engine_, op::ReadSnapshot{std::move(sink), options});
}

Status Client::record_backup(milliseconds timeout) {
  return internal::call(engine_, op::RecordBackup{timeout});
}

Result<ReadLogResult> Client::read_log(ReadLogOptions options) {
  return internal::call(engine_, op::ReadLog{options});
}

Result<HealthResult> Client::health(std::string endpoint, bool linearizable, milliseconds timeout) {
  return internal::call(engine_, op::Health{std::move(endpoint), linearizable, timeout});
}

Result<SettingChanged> Client::set_setting(std::string name, std::string value,
                                           milliseconds timeout) {
  return internal::call(engine_, op::ChangeSetting{std::move(name), std::move(value), timeout});
}

Result<SettingChanged> Client::replace_setting(const SettingStatus& seen, std::string value,
                                               milliseconds timeout) {
  return internal::call(engine_, op::ChangeSetting{seen.name, std::move(value), timeout, seen});
}

Result<SettingChanged> Client::unset_setting(std::string name, milliseconds timeout) {
  return internal::call(engine_, op::ChangeSetting{std::move(name), std::nullopt, timeout});
}

Result<SettingsResult> Client::settings(milliseconds timeout) {
  return internal::call(engine_, op::ListSettings{timeout});
}

Result<ClusterEvents> Client::cluster_events(ClusterEventsOptions options) {
  return internal::call(engine_, op::ListClusterEvents{options});
}

Result<UpgradeResult> Client::finish_upgrade(milliseconds timeout) {
  return internal::call(engine_, op::FinishUpgrade{timeout});
}

Result<std::string> Client::log_level(std::string endpoint, std::string level,
                                      milliseconds timeout) {
  return internal::call(engine_, op::LogLevel{std::move(endpoint), std::move(level), timeout});
}

Result<ActivityResult> Client::activity(ActivityQuery query, milliseconds timeout) {
  return internal::call(engine_, op::GetActivity{std::move(query), timeout});
}

Result<bool> Client::close_connection(std::string id, milliseconds timeout) {
  return internal::call(engine_,
                        op::CloseActivity{.id = std::move(id), .watch = false, .timeout = timeout});
}

Result<bool> Client::close_watch(std::string id, milliseconds timeout) {
  return internal::call(engine_,
                        op::CloseActivity{.id = std::move(id), .watch = true, .timeout = timeout});
}

Result<AuthStatus> Client::auth_status(milliseconds timeout) {
  return internal::call(engine_, op::GetAuthStatus{timeout});
}

Result<LoginResult> Client::login(milliseconds timeout) {
  return internal::call(engine_, op::Login{timeout});
}

Status Client::logout(milliseconds timeout) {
  return internal::call(engine_, op::Logout{timeout});
}

Result<AuthChanged> Client::enable_auth(milliseconds timeout) {
  return internal::call(engine_,
                        op::ChangeAuth{.kind = op::ChangeAuth::Kind::kEnable, .timeout = timeout});
}

Result<AuthChanged> Client::disable_auth(milliseconds timeout) {
  return internal::call(engine_,
                        op::ChangeAuth{.kind = op::ChangeAuth::Kind::kDisable, .timeout = timeout});
}

Result<AuthChanged> Client::add_user(std::string user, Secret password, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kAddUser,
                                                .user = std::move(user),
                                                .password = std::move(password),
                                                .timeout = timeout});
}

Result<AuthChanged> Client::ensure_user(std::string user, Secret password, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kEnsureUser,
                                                .user = std::move(user),
                                                .password = std::move(password),
                                                .timeout = timeout});
}

Result<AuthChanged> Client::set_password(std::string user, Secret password, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kSetPassword,
                                                .user = std::move(user),
                                                .password = std::move(password),
                                                .timeout = timeout});
}

Result<AuthChanged> Client::remove_user(std::string user, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kRemoveUser,
                                                .user = std::move(user),
                                                .timeout = timeout,
                                                .clock_ms = unix_time_ms()});
}

Result<AuthChanged> Client::undo_add_user(std::string user, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kUndoAddUser,
                                                .user = std::move(user),
                                                .timeout = timeout});
}

Result<UserLogins> Client::user_logins(std::string user, milliseconds timeout) {
  return internal::call(engine_, op::ListLogins{.user = std::move(user), .timeout = timeout});
}

Result<UserLogins> Client::reconnect_logins(std::string user, milliseconds timeout) {
  return internal::call(
      engine_, op::ListLogins{.user = std::move(user), .reconnect = true, .timeout = timeout});
}

Result<AuthChanged> Client::revoke_logins(std::string user, Revocation revocation,
                                          milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kRevokeLogins,
                                                .user = std::move(user),
                                                .timeout = timeout,
                                                .revocation = std::move(revocation),
                                                .clock_ms = unix_time_ms()});
}

Result<AuthChanged> Client::restore_logins(std::string user, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kRestoreLogins,
                                                .user = std::move(user),
                                                .timeout = timeout});
}

Result<std::vector<UserInfo>> Client::user_list(milliseconds timeout) {
  return internal::call(engine_, op::ListUsers{timeout});
}

Result<AuthChanged> Client::grant_role(std::string user, std::string role, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kGrantRole,
                                                .user = std::move(user),
                                                .role = std::move(role),
                                                .timeout = timeout});
}

Result<Evicted> Client::evict_user(std::string user, milliseconds timeout) {
  return internal::call(engine_, op::EvictUser{std::move(user), timeout});
}

Result<Evicted> Client::evict_user_now(std::string user, milliseconds timeout) {
  return internal::call(
      engine_, op::EvictUser{.user = std::move(user), .timeout = timeout, .skip_delay = true});
}

Result<AuthChanged> Client::revoke_role(std::string user, std::string role, milliseconds timeout,
                                        Gain gain) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kRevokeRole,
                                                .user = std::move(user),
                                                .role = std::move(role),
                                                .timeout = timeout,
                                                .gain = gain});
}

Result<AuthChanged> Client::add_identity(std::string user, std::string identity,
                                         milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kAddIdentity,
                                                .user = std::move(user),
                                                .timeout = timeout,
                                                .identity = std::move(identity)});
}

Result<AuthChanged> Client::remove_identity(std::string user, std::string identity,
                                            milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kRemoveIdentity,
                                                .user = std::move(user),
                                                .timeout = timeout,
                                                .identity = std::move(identity)});
}

Result<AuthChanged> Client::add_role(std::string role, milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kAddRole,
                                                .role = std::move(role),
                                                .timeout = timeout});
}

Result<AuthChanged> Client::remove_role(std::string role, milliseconds timeout, Gain gain) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kRemoveRole,
                                                .role = std::move(role),
                                                .timeout = timeout,
                                                .gain = gain});
}

Result<std::vector<RoleInfo>> Client::role_list(milliseconds timeout) {
  return internal::call(engine_, op::ListRoles{timeout});
}

Result<AuthChanged> Client::set_rules(std::string role, std::vector<AccessRule> rules,
                                      milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kSetRules,
                                                .role = std::move(role),
                                                .rules = std::move(rules),
                                                .timeout = timeout});
}

Result<AuthChanged> Client::unset_rules(std::string role, std::vector<AccessRule> rules,
                                        milliseconds timeout) {
  return internal::call(engine_, op::ChangeAuth{.kind = op::ChangeAuth::Kind::kUnsetRules,
                                                .role = std::move(role),
                                                .rules = std::move(rules),
                                                .timeout = timeout});
}

Result<MemberIdentity> Client::probe_member(std::string peer_address, milliseconds timeout) {
  return internal::call(engine_, op::ProbeMember{std::move(peer_address), timeout});
}

Result<MemberChanged> Client::add_learner(std::string name, std::string peer_address,
                                          milliseconds timeout) {
  return internal::call(
      engine_,
      op::ChangeMembers{op::AddLearner{std::move(name), std::move(peer_address)}, timeout});
}

Result<MemberChanged> Client::promote_member(MemberId id, milliseconds timeout) {
  return internal::call(engine_, op::ChangeMembers{op::PromoteMember{id}, timeout});
}

Result<MemberChanged> Client::remove_member(MemberId id, milliseconds timeout) {
  return internal::call(engine_, op::ChangeMembers{op::RemoveMember{id}, timeout});
}

Result<MemberChanged> Client::replace_member(Replacement ids, milliseconds timeout) {
  return internal::call(engine_,
                        op::ChangeMembers{op::ReplaceMember{ids.old_id, ids.new_id}, timeout});
}

Result<MemberChanged> Client::update_member(MemberId id, std::string peer_address,
                                            milliseconds timeout) {
  return internal::call(engine_,
                        op::ChangeMembers{op::UpdateMember{id, std::move(peer_address)}, timeout});
}

Result<MembersProgress> Client::members_progress(milliseconds timeout) {
  return internal::call(engine_, op::Progress{timeout});
}

Result<MemberDrained> Client::drain_member(MemberId id, milliseconds timeout) {
  return internal::call(engine_, op::DrainMember{.id = id, .undo = false, .timeout = timeout});
}

Status Client::undo_drain(MemberId id, milliseconds timeout) {
  const auto done =
      internal::call(engine_, op::DrainMember{.id = id, .undo = true, .timeout = timeout});
  return done.ok() ? Status() : Status(done.error());
}

Result<MemberId> Client::transfer_leadership(MemberId target, milliseconds timeout) {
  return internal::call(engine_, op::TransferLeadership{target, timeout});
}

}  // namespace coord
