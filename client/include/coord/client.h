// The client of a Coord cluster.
//
//   coord::Client client("10.0.0.1:4701,10.0.0.2:4701,10.0.0.3:4701");
//   auto put = client.put("greeting", "hello");
//   if (!put) std::cerr << put.error().message << '\n';
//
// A Client owns one I/O thread and is thread-safe. Operations have two forms: blocking, which
// returns a Result, and asynchronous, which takes an Asio completion token (asio::use_future,
// asio::use_awaitable, a callback void(Result<T>)). Administration of members, users, groups and
// jobs, lead(), run_once(), and next() with a timeout have only the blocking form.
//
//   auto put = co_await client.async_put("greeting", "hello", asio::use_awaitable);
//
// Outstanding operations from all threads are batched into shared RPCs, so keep many outstanding
// for high throughput.
//
// Failures. Requests go to the leader and are retried at other endpoints until they get a response
// or time out. Writes carry a session sequence number, so a retried write applies only once.
// Error::outcome reports whether a failed write was applied; it is kUnknown only when that cannot
// be determined. Destroying the Client completes outstanding operations with kCancelled. A lock
// that is still held then is lost, and passes on only when its session has expired.
//
// A client uses one cluster. If its endpoints belong to different clusters, and none has a majority
// of them, every operation fails with kWrongCluster.
//
// After fork() the Client works only in the parent. In the child every operation fails immediately;
// create a new Client there.
#pragma once

#include <concepts>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "coord/activity.h"
#include "coord/async.h"
#include "coord/auth.h"
#include "coord/group.h"
#include "coord/job.h"
#include "coord/lock.h"
#include "coord/operations.h"
#include "coord/session.h"
#include "coord/txn.h"
#include "coord/values.h"
#include "coord/view.h"
#include "coord/watch.h"

namespace coord {

struct ClientOptions {
  // HOST:PORT of some members. The client discovers the others from them, unless `stay` is set.
  std::vector<std::string> endpoints = {"127.0.0.1:4701"};
  // Default timeout of an operation, including all retries.
  milliseconds timeout{5'000};
  // Display name, shown with this client's sessions and locks. Empty: the program's name.
  std::string name = {};
  // TTL of the default session, which holds locks and deduplicates writes. The session is opened on
  // first use and renewed in the background.
  milliseconds session_ttl{10'000};
  // False: send each write once, without a session. If the response is lost, the outcome is
  // kUnknown.
  bool exactly_once = true;
  TlsOptions tls = {};
  // The client logs in once with these, and then uses and renews a token.
  std::string user = {};
  Secret password = {};
  // A token from Client::login(). If there is also a password, it is used once the token is
  // refused.
  Secret token = {};
  // The token that the client gets for its password cannot change that password. Set this if
  // login() lends the token to a program that should lose its access with it.
  bool limited_token = false;
  // For tools that use no keys, leases or locks: members admit the client even beyond their quotas
  // on connections.
  bool administrative = false;
  // A regular file whose only line is the password of `user`. It is read at the start unless there
  // is a `password`, and again after a refusal.
  std::string password_file = {};
  // For a client that lends its token: gets each token that a password login creates. Runs on the
  // I/O thread, and must not block or throw.
  std::function<void(const Secret&)> on_token = {};
  // For a client with a lent token: a file in which the lender keeps the line "CURRENT ORIGINAL".
  // If `token` is ORIGINAL, the client continues with CURRENT after a refusal.
  std::string token_updates_file = {};
  // Use only `endpoints`, in a random order, instead of discovering members and following the
  // leader. Weak reads and watches are served there, also by learners.
  bool stay = false;
  // Replaces `name` for sessions and their locks, but not for quotas or as the author of changes.
  std::string session_name = {};
  // Where `endpoints` came from. Unless you have changed them since, the client reads the file's
  // line again after a failure, and so follows a cluster that moves.
  struct LoginEndpoints {
    std::string file = {};
    std::vector<std::string> endpoints = {};
  } login_endpoints = {};

  // Returns the defaults, overridden by coordctl's variables where they are set and not empty:
  // COORDCTL_LOGIN, _ENDPOINTS, _TLS (true or false), _TLS_CA, _TLS_CERT, _TLS_KEY, _USER,
  // _PASSWORD, _PASSWORD_FILE, _TOKEN, _TOKEN_UPDATES and _STAY (true or false). _ENDPOINTS and
  // _TLS_CA override those of the login file. The library reads the variables nowhere else.
  // kInvalidArgument names a malformed one.
  static Result<ClientOptions> from_environment();
  // Returns the defaults, with `endpoints` and `tls` from a login file, such as one that coordctl
  // user add --login has written. `endpoints` is empty if the file has no such line.
  // kInvalidArgument names the file and what is wrong with it.
  static Result<ClientOptions> from_login(const std::string& path);
};

class Client {
 public:
  // Connects on first use.
  explicit Client(ClientOptions options);
  // Takes a comma-separated list of HOST:PORT. All other options keep their defaults.
  template <std::convertible_to<std::string_view> Text>
  explicit Client(const Text& endpoints) : Client(options_for(endpoints)) {}
  Client(Client&&) noexcept = default;
  Client& operator=(Client&& other) noexcept;
  ~Client();

  // ---- Keys

  Result<PutResult> put(std::string key, std::string value, PutOptions options = {});
  template <class Token>
  auto async_put(std::string key, std::string value, PutOptions options, Token&& token) {
    return async(op::Put{std::move(key), std::move(value), std::move(options)},
                 std::forward<Token>(token));
  }

  Result<GetResult> get(std::string key, GetOptions options = {});
  template <class Token>
  auto async_get(std::string key, GetOptions options, Token&& token) {
    return async(op::Get{std::move(key), std::move(options)}, std::forward<Token>(token));
  }

  // Returns one page. While `more` is set, call again with `cursor` and otherwise equal arguments.
  Result<RangeResult> range(KeyRange range, RangeOptions options = {});
  template <class Token>
  auto async_range(KeyRange range, RangeOptions options, Token&& token) {
    return async(op::Range{std::move(range), std::move(options)}, std::forward<Token>(token));
  }

  // Returns one page of names, counts and sizes, without values. Continue with `cursor`.
  Result<ListResult> list_keys(std::string prefix, ListOptions options = {});

  // Returns one page of the key's retained versions, newest first. Continue with `cursor`.
  Result<HistoryResult> history(std::string key, HistoryOptions options = {});
  template <class Token>
  auto async_history(std::string key, HistoryOptions options, Token&& token) {
    return async(op::History{std::move(key), std::move(options)}, std::forward<Token>(token));
  }

  // Returns the revision that was current at a given time, e.g. for GetOptions::revision. The time
  // is since the Unix epoch, or before now by the cluster's clock. kCompacted: the history of that
  // time is gone.
  Result<Revision> revision_at(milliseconds since_1970, milliseconds timeout = {});
  template <class Token>
  auto async_revision_at(milliseconds since_1970, milliseconds timeout, Token&& token) {
    return async(op::RevisionAt{since_1970, false, timeout}, std::forward<Token>(token));
  }
  Result<Revision> revision_ago(milliseconds ago, milliseconds timeout = {});
  template <class Token>
  auto async_revision_ago(milliseconds ago, milliseconds timeout, Token&& token) {
    return async(op::RevisionAt{ago, true, timeout}, std::forward<Token>(token));
  }

  Result<DeleteResult> del(std::string key, DeleteOptions options = {});
  template <class Token>
  auto async_del(std::string key, DeleteOptions options, Token&& token) {
    return async(op::Delete{KeyRange::key(std::move(key)), std::move(options)},
                 std::forward<Token>(token));
  }

  Result<DeleteResult> del_range(KeyRange range, DeleteOptions options = {});
  template <class Token>
  auto async_del_range(KeyRange range, DeleteOptions options, Token&& token) {
    return async(op::Delete{std::move(range), std::move(options)}, std::forward<Token>(token));
  }

  // Compare-and-swap: sets the value if the key matches `expect`. A mismatch is a result, not an
  // error.
  Result<CasResult> cas(std::string key, Expect expect, std::string value, CasOptions options = {});
  template <class Token>
  auto async_cas(std::string key, Expect expect, std::string value, CasOptions options,
                 Token&& token) {
    return async(op::Cas{std::move(key), std::move(expect), std::move(value), std::move(options)},
                 std::forward<Token>(token));
  }

  Result<TxnResult> txn(Txn txn, TxnOptions options = {});
  template <class Token>
  auto async_txn(Txn txn, TxnOptions options, Token&& token) {
    return async(op::Transact{std::move(txn), std::move(options)}, std::forward<Token>(token));
  }

  // ---- Watches. Errors are reported by the first next().

  Watcher watch(KeyRange range, WatchOptions options = {});
  Watcher watch(std::vector<KeyRange> ranges, WatchOptions options = {});
  // Invokes the callback until the Watcher is destroyed. Do not call next() on such a Watcher.
  Watcher watch(KeyRange range, WatchOptions options, WatchCallback callback);
  Watcher watch(std::vector<KeyRange> ranges, WatchOptions options, WatchCallback callback);
  // Deleted because a string could mean one key or a prefix. The compiler prints the hint below.
  template <std::convertible_to<std::string_view> Text>
  Watcher watch(Text, WatchOptions = {}, WatchCallback = {}) = delete;  // KeyRange::prefix("a/")

  // ---- Leases. The caller must renew leases granted here; a Session renews itself.

  Result<LeaseGrantResult> lease_grant(milliseconds ttl, LeaseGrantOptions options = {});
  template <class Token>
  auto async_lease_grant(milliseconds ttl, LeaseGrantOptions options, Token&& token) {
    return async(op::LeaseGrant{ttl, std::move(options)}, std::forward<Token>(token));
  }

  // Returns the TTL. It starts when the server receives the renewal, not when the client sends it.
  Result<milliseconds> lease_renew(LeaseId id, milliseconds timeout = {});
  template <class Token>
  auto async_lease_renew(LeaseId id, milliseconds timeout, Token&& token) {
    return async(op::LeaseRenew{id, timeout}, std::forward<Token>(token));
  }

  // Its holds pass on at once, so their work must have ended.
  Status lease_revoke(LeaseId id, milliseconds timeout = {});
  template <class Token>
  auto async_lease_revoke(LeaseId id, milliseconds timeout, Token&& token) {
    return async(op::LeaseRevoke{id, timeout}, std::forward<Token>(token));
  }

  Result<LeaseInfo> lease_info(LeaseId id, milliseconds timeout = {});
  template <class Token>
  auto async_lease_info(LeaseId id, milliseconds timeout, Token&& token) {
    return async(op::LeaseGet{id, timeout}, std::forward<Token>(token));
  }

  Result<std::vector<LeaseInfo>> lease_list(milliseconds timeout = {});
  template <class Token>
  auto async_lease_list(milliseconds timeout, Token&& token) {
    return async(op::LeaseList{false, timeout}, std::forward<Token>(token));
  }

  Result<std::vector<LeaseInfo>> session_list(milliseconds timeout = {});
  template <class Token>
  auto async_session_list(milliseconds timeout, Token&& token) {
    return async(op::LeaseList{true, timeout}, std::forward<Token>(token));
  }

  // ---- Sessions

  // Opens a new session, separate from the client's default session.
  Result<Session> open_session(SessionOptions options = {});
  template <class Token>
  auto async_open_session(SessionOptions options, Token&& token) {
    return async(op::OpenSession{std::move(options)}, std::forward<Token>(token));
  }

  // Returns the client's default session. Opens it if there is none or the last one has expired.
  Result<Session> session(milliseconds timeout = {});
  template <class Token>
  auto async_session(milliseconds timeout, Token&& token) {
    return async(op::DefaultSession{timeout}, std::forward<Token>(token));
  }

  // Ends another client's session or lease. Its holds end as by lock_break().
  Status session_kill(LeaseId id, KillOptions options = {});

  // ---- Locks. The blocking forms guard the writes of their thread: see lock.h.

  Result<Lock> lock(std::string name, LockOptions options = {});
  template <class Token>
  auto async_lock(std::string name, LockOptions options, Token&& token) {
    return async(op::AcquireLock{std::move(name), std::move(options)}, std::forward<Token>(token));
  }

  // Acquires up to 64 locks in one step, or none. Such requests cannot deadlock, whatever the order
  // of their names. The result is one hold with one token: all are released or lost together.
  Result<Lock> lock_all(std::vector<std::string> names, LockOptions options = {});
  template <class Token>
  auto async_lock_all(std::vector<std::string> names, LockOptions options, Token&& token) {
    return async(op::acquire_all(std::move(names), std::move(options)), std::forward<Token>(token));
  }

  // Returns holders and waiters; kLockNotFound if the lock is free.
  Result<LockInfo> lock_show(std::string name, milliseconds timeout = {});
  template <class Token>
  auto async_lock_show(std::string name, milliseconds timeout, Token&& token) {
    return async(op::ShowLock{{std::move(name), false}, timeout}, std::forward<Token>(token));
  }

  Result<std::vector<LockInfo>> lock_list(std::string prefix = {}, milliseconds timeout = {});
  template <class Token>
  auto async_lock_list(std::string prefix, milliseconds timeout, Token&& token) {
    return async(op::ListLocks{false, std::move(prefix), timeout}, std::forward<Token>(token));
  }

  // The past holds of a lock or an election, and how each ended.
  Result<LockHistory> lock_history(LockName lock, std::size_t holds_max = 100,
                                   milliseconds timeout = {});

  // Takes the lock (or, with LockName::election, the leadership) from the holder with that token.
  // The next holder waits until that one lets go, at most for its TTL, and then for its
  // LockOptions::delay.
  Status lock_break(LockName lock, LockToken token, milliseconds timeout = {});
  template <class Token>
  auto async_lock_break(LockName lock, LockToken fencing_token, milliseconds timeout,
                        Token&& token) {
    return async(op::BreakLock{std::move(lock), fencing_token, timeout},
                 std::forward<Token>(token));
  }
  // The same without the wait and the delay. With a token from LockInfo::delayed, ends both.
  Status lock_break_now(LockName lock, LockToken token, milliseconds timeout = {});

  // ---- Elections

  // Waits until elected, then publishes `value`.
  Result<Leadership> campaign(std::string election, std::string value,
                              CampaignOptions options = {});
  template <class Token>
  auto async_campaign(std::string election, std::string value, CampaignOptions options,
                      Token&& token) {
    return async(op::Campaign{std::move(election), std::move(value), std::move(options)},
                 std::forward<Token>(token));
  }

  // Returns the election's current leader; kNoLeaderElected if there is none.
  Result<LeaderInfo> leader(std::string election, milliseconds timeout = {});
  template <class Token>
  auto async_leader(std::string election, milliseconds timeout, Token&& token) {
    return async(op::Leader{std::move(election), timeout}, std::forward<Token>(token));
  }

  ElectionObserver observe(std::string election);

  Result<LockInfo> election_show(std::string election, milliseconds timeout = {});
  template <class Token>
  auto async_election_show(std::string election, milliseconds timeout, Token&& token) {
    return async(op::ShowLock{{std::move(election), true}, timeout}, std::forward<Token>(token));
  }

  Result<std::vector<LockInfo>> election_list(std::string prefix = {}, milliseconds timeout = {});
  template <class Token>
  auto async_election_list(std::string prefix, milliseconds timeout, Token&& token) {
    return async(op::ListLocks{true, std::move(prefix), timeout}, std::forward<Token>(token));
  }

  // ---- Services. lead(), join(), view() and group() wait through outages of any length, and fail
  // only with an error that waiting cannot mend: see client/docs/contract.md.

  // Campaigns, runs `work` on this thread, and campaigns again after each loss. The work must end
  // when the leadership's stop token is triggered. Resigns and returns after `options.stop`, or if
  // the work succeeds while it leads. The work runs again if it returns the error of an outage. Any
  // other error, or an exception, reaches the caller after the resignation, unless there is
  // `options.on_error`.
  Status lead(std::string election, std::string value, std::function<Status(Leadership&)> work,
              LeadOptions options = {});

  // Joins the group, publishes `value`, and runs `work` on a thread for each shard that it gets.
  // Returns after `options.stop`, when all work has ended. Errors and exceptions are as for lead(),
  // and stop all shards, unless there is `options.on_error`. If the work succeeds early, its shard
  // stays with this worker.
  Status join(std::string group, std::string value, std::function<Status(Shard&)> work,
              JoinOptions options);
  // The same without threads. `on_shard` runs on the I/O thread, and must not block or throw. It
  // starts the work, which keeps the Shard until it has ended.
  template <class Token>
  auto async_join(std::string group, std::string value, std::function<void(Shard)> on_shard,
                  JoinOptions options, Token&& token) {
    return async(
        op::Join{std::move(group), std::move(value), std::move(on_shard), std::move(options)},
        std::forward<Token>(token));
  }

  // Both return when they have their first copy.
  Result<View> view(std::string prefix, ViewOptions options = {});
  template <class Token>
  auto async_view(std::string prefix, ViewOptions options, Token&& token) {
    return async(op::OpenView{std::move(prefix), std::move(options)}, std::forward<Token>(token));
  }
  Result<Group> group(std::string name, ViewOptions options = {});
  template <class Token>
  auto async_group(std::string name, ViewOptions options, Token&& token) {
    return async(op::OpenGroup{std::move(name), std::move(options)}, std::forward<Token>(token));
  }

  // ---- Jobs

  // Runs `work` on this thread unless the run is done, and waits while another caller attempts it.
  // Succeeds only if the run is done: true if by this call. An error or exception of the work fails
  // the attempt, and reaches the caller. The work must end when the attempt's stop token is
  // triggered, by a loss, `options.stop` or `options.max_time`. The run is then not done.
  Result<bool> run_once(std::string job, const std::function<Status(const JobAttempt&)>& work,
                        JobOptions options);
  // The same in steps. Completes with an attempt, which the caller must finish, or with nothing if
  // the run is done.
  template <class Token>
  auto async_attempt(std::string job, JobOptions options, Token&& token) {
    return async(op::CallJob{std::move(job), std::move(options)}, std::forward<Token>(token));
  }

  // kLockNotFound: there is no such job.
  Result<JobInfo> job_show(std::string job, std::size_t runs_max = 20, milliseconds timeout = {});
  // Each job has only its latest run.
  Result<std::vector<JobInfo>> job_list(std::string prefix = {}, milliseconds timeout = {});
  // For administrators. A forgotten run runs again when it is called. kLockBusy: it has callers.
  Status job_forget(std::string job, milliseconds timeout = {});
  Status job_forget_run(std::string job, std::string run_id, milliseconds timeout = {});

  // ---- Administration of groups

  // kLockNotFound: the group has no worker, and no shard is delayed or waits. A group with more
  // than 512 workers or shards is read in pages, between which it may change.
  Result<GroupInfo> group_show(std::string name, milliseconds timeout = {});
  Result<std::vector<GroupInfo>> group_list(std::string prefix = {}, milliseconds timeout = {});
  // Takes a shard from the owner that has this token, as lock_break() does.
  Status group_break(std::string name, std::uint32_t shard, LockToken token,
                     BreakShardOptions options = {});

  // ---- The cluster

  // Returns the membership as seen by any one member. A lagging member may miss the latest change.
  Result<MembersResult> members(milliseconds timeout = {});
  template <class Token>
  auto async_members(milliseconds timeout, Token&& token) {
    return async(op::Members{timeout}, std::forward<Token>(token));
  }

  // Returns the status of the member at `endpoint`, or of any member if `endpoint` is empty.
  // kUnreachable: no response. kWrongCluster: the member is not in this client's cluster.
  Result<MemberStatus> status(std::string endpoint = {}, milliseconds timeout = {});
  template <class Token>
  auto async_status(std::string endpoint, milliseconds timeout, Token&& token) {
    return async(op::EndpointStatus{std::move(endpoint), timeout}, std::forward<Token>(token));
  }

  // Discards history before `revision`, which becomes the oldest that can be read or watched. Waits
  // for completion and returns the compaction revision. Errors: kFutureRevision; kCompacted
  // (already compacted that far); kDeadlineExceeded with outcome kUnknown (the compaction
  // continues).
  Result<Revision> compact(Revision revision, milliseconds timeout = {});
  template <class Token>
  auto async_compact(Revision revision, milliseconds timeout, Token&& token) {
    return async(op::Compact{revision, timeout}, std::forward<Token>(token));
  }

  // Streams one member's full state, including every write acknowledged before the call. The format
  // is that of a `coordctl snapshot` file without its label.
  Result<SnapshotResult> read_snapshot(SnapshotSink sink, SnapshotOptions options = {});
  template <class Token>
  auto async_read_snapshot(SnapshotSink sink, SnapshotOptions options, Token&& token) {
    return async(op::ReadSnapshot{std::move(sink), options}, std::forward<Token>(token));
  }

  // Reports that a snapshot is safely stored, which sets the time of the last backup in the
  // members' metrics.
  Status record_backup(milliseconds timeout = {});

  // Reads committed entries of the log, as `coordctl snapshot follow` does. Errors: kCompacted (no
  // member in reach has the next entry), kWrongCluster (another cluster, or one whose log never had
  // the given entry).
  Result<ReadLogResult> read_log(ReadLogOptions options);

  // Healthy: the member is in contact with a leader and, if `linearizable`, serves a read in time.
  Result<HealthResult> health(std::string endpoint = {}, bool linearizable = true,
                              milliseconds timeout = {});
  template <class Token>
  auto async_health(std::string endpoint, bool linearizable, milliseconds timeout, Token&& token) {
    return async(op::Health{std::move(endpoint), linearizable, timeout},
                 std::forward<Token>(token));
  }

  // Ends the way back to the previous version, if this one has features that need it. Errors:
  // kUnsupported (a member is not upgraded), kUnreachable (a member does not answer).
  Result<UpgradeResult> finish_upgrade(milliseconds timeout = {});

  // Sets the log level of the member at `endpoint` (of any member if that is empty) until it
  // restarts, and returns the level in effect. An empty `level` changes nothing.
  Result<std::string> log_level(std::string endpoint, std::string level, milliseconds timeout = {});
  // Returns recent changes of leader, outages and the like, as recorded by the members in reach.
  // Needs no quorum.
  Result<ClusterEvents> cluster_events(ClusterEventsOptions options = {});

  // Lists the connections, the watches, or the busiest clients and keys of all members. Needs no
  // quorum. A user who is no administrator gets only that user's own.
  Result<ActivityResult> activity(ActivityQuery query, milliseconds timeout = {});
  // For administrators. `id` is an Activity::id. Both return false if it had already ended. The
  // watch fails with kPermissionDenied.
  Result<bool> close_connection(std::string id, milliseconds timeout = {});
  Result<bool> close_watch(std::string id, milliseconds timeout = {});

  // Sets a limit, a quota or the history's size for all members, with coordd's name and syntax.
  // Returns when every member that responds has applied it.
  Result<SettingChanged> set_setting(std::string name, std::string value,
                                     milliseconds timeout = {});
  // Returns to each member's own value.
  Result<SettingChanged> unset_setting(std::string name, milliseconds timeout = {});
  // As set_setting(), but only while the cluster's value is that of `seen`, from settings().
  // Otherwise fails with kInvalidArgument, and the cause kSettingChanged.
  Result<SettingChanged> replace_setting(const SettingStatus& seen, std::string value,
                                         milliseconds timeout = {});
  Result<SettingsResult> settings(milliseconds timeout = {});

  // ---- Logins

  // Returns this client's user, and whether access control is on. Needs no login.
  Result<AuthStatus> auth_status(milliseconds timeout = {});
  // Returns this client's token for use by other programs, after logging in if necessary. From then
  // on the token outlives the client. No other operation needs this call.
  Result<LoginResult> login(milliseconds timeout = {});
  // Invalidates this client's token, for every program that uses it. A client with a password logs
  // in again when it needs to.
  Status logout(milliseconds timeout = {});

  // ---- Users and roles, for administrators. A change returns when every member that responds has
  // applied it.

  // Turns access control on. Some user must have the right kAdmin, e.g. by the role "admin".
  Result<AuthChanged> enable_auth(milliseconds timeout = {});
  Result<AuthChanged> disable_auth(milliseconds timeout = {});
  // With an empty password, only a client certificate can stand for the user.
  Result<AuthChanged> add_user(std::string user, Secret password, milliseconds timeout = {});
  // As add_user(), but a user who exists gets this password, unless it is the current one.
  Result<AuthChanged> ensure_user(std::string user, Secret password, milliseconds timeout = {});
  // Invalidates the user's tokens. Users may change their own password; the client that does so
  // continues with the new one.
  Result<AuthChanged> set_password(std::string user, Secret password, milliseconds timeout = {});
  // Also revokes the certificates that were issued for the name so far, in case it is used again.
  Result<AuthChanged> remove_user(std::string user, milliseconds timeout = {});
  // Removes a user who was just added, and revokes no certificate.
  Result<AuthChanged> undo_add_user(std::string user, milliseconds timeout = {});
  // The certificates with which the user is connected. With an empty name, those of all users.
  Result<UserLogins> user_logins(std::string user, milliseconds timeout = {});
  // The same. Then the members close those connections, about 200 a second.
  Result<UserLogins> reconnect_logins(std::string user, milliseconds timeout = {});
  // Ends the logins by every certificate with the user's name that was issued so far, and by the
  // password. Identities stay. Fails with kInvalidArgument if that would end this client's login.
  Result<AuthChanged> revoke_logins(std::string user, Revocation revocation = {},
                                    milliseconds timeout = {});
  // Lets all of the name's certificates log in again.
  Result<AuthChanged> restore_logins(std::string user, milliseconds timeout = {});
  // Kills all leases and sessions of a user, also of a removed one, and ends its workers'
  // promises to return. The timeout applies to each step. After an error, call it again.
  Result<Evicted> evict_user(std::string user, milliseconds timeout = {});
  // The same with KillOptions::skip_delay.
  Result<Evicted> evict_user_now(std::string user, milliseconds timeout = {});
  Result<std::vector<UserInfo>> user_list(milliseconds timeout = {});
  Result<AuthChanged> grant_role(std::string user, std::string role, milliseconds timeout = {});
  Result<AuthChanged> revoke_role(std::string user, std::string role, milliseconds timeout = {},
                                  Gain gain = Gain::kRefuse);
  // `identity` is a certificate's URI name, or ISSUER#SUBJECT of a signed token. Both calls may be
  // repeated. Adding fails with kInvalidArgument if another user has it; removing ends its logins.
  Result<AuthChanged> add_identity(std::string user, std::string identity,
                                   milliseconds timeout = {});
  Result<AuthChanged> remove_identity(std::string user, std::string identity,
                                      milliseconds timeout = {});
  Result<AuthChanged> add_role(std::string role, milliseconds timeout = {});
  // Also revokes the role from its users.
  Result<AuthChanged> remove_role(std::string role, milliseconds timeout = {},
                                  Gain gain = Gain::kRefuse);
  Result<std::vector<RoleInfo>> role_list(milliseconds timeout = {});
  // Adds rules to the role. Each replaces the rule with the same right and range, if there is one.
  Result<AuthChanged> set_rules(std::string role, std::vector<AccessRule> rules,
                                milliseconds timeout = {});
  // Removes the role's rules with the same right and range, whether they allow or deny.
  Result<AuthChanged> unset_rules(std::string role, std::vector<AccessRule> rules,
                                  milliseconds timeout = {});

  // ---- Membership. Each call returns when the change is complete. A change with an unknown
  // outcome is safe to retry.

  // Has the leader identify the server at that peer address; kUnreachable if none responds.
  Result<MemberIdentity> probe_member(std::string peer_address, milliseconds timeout = {});
  // Adds the server that waits at that address under that name (coordd --join) as a learner, which
  // receives the log but does not vote.
  Result<MemberChanged> add_learner(std::string name, std::string peer_address,
                                    milliseconds timeout = {});
  // Promotes a learner to voter; kNotCaughtUp while its log lags behind the leader's.
  Result<MemberChanged> promote_member(MemberId id, milliseconds timeout = {});
  // kWouldLoseQuorum if too few of the remaining voters are reachable.
  Result<MemberChanged> remove_member(MemberId id, milliseconds timeout = {});
  struct Replacement {
    MemberId old_id;
    MemberId new_id;  // a learner that has caught up
  };
  Result<MemberChanged> replace_member(Replacement ids, milliseconds timeout = {});
  // Changes a member's peer address. The member must be configured to listen there (coordd
  // --listen-peer). kWrongMember: a different server responds at that address.
  Result<MemberChanged> update_member(MemberId id, std::string peer_address,
                                      milliseconds timeout = {});
  // Makes a member hand over leadership and send its clients elsewhere, until undo_drain() or its
  // restart. Returns when it has. It keeps its vote, and serves the clients that stay.
  Result<MemberDrained> drain_member(MemberId id, milliseconds timeout = {});
  Status undo_drain(MemberId id, milliseconds timeout = {});
  // Returns each member's replication progress as seen by the leader. The header is the leader's.
  Result<MembersProgress> members_progress(milliseconds timeout = {});
  // Transfers leadership to `target` or, if that is zero, to the best-placed other voter. Writes
  // wait during the transfer. Returns the new leader.
  Result<MemberId> transfer_leadership(MemberId target, milliseconds timeout = {});
  template <class Token>
  auto async_transfer_leadership(MemberId target, milliseconds timeout, Token&& token) {
    return async(op::TransferLeadership{target, timeout}, std::forward<Token>(token));
  }

  // ---- Overloads with default options

  template <class Token>
  auto async_put(std::string key, std::string value, Token&& token) {
    return async_put(std::move(key), std::move(value), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_get(std::string key, Token&& token) {
    return async_get(std::move(key), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_range(KeyRange range, Token&& token) {
    return async_range(std::move(range), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_del(std::string key, Token&& token) {
    return async_del(std::move(key), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_del_range(KeyRange range, Token&& token) {
    return async_del_range(std::move(range), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_cas(std::string key, Expect expect, std::string value, Token&& token) {
    return async_cas(std::move(key), std::move(expect), std::move(value), {},
                     std::forward<Token>(token));
  }
  template <class Token>
  auto async_txn(Txn txn, Token&& token) {
    return async_txn(std::move(txn), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lease_grant(milliseconds ttl, Token&& token) {
    return async_lease_grant(ttl, {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lease_renew(LeaseId id, Token&& token) {
    return async_lease_renew(id, {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lease_revoke(LeaseId id, Token&& token) {
    return async_lease_revoke(id, {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lease_info(LeaseId id, Token&& token) {
    return async_lease_info(id, {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lease_list(Token&& token) {
    return async_lease_list({}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_session_list(Token&& token) {
    return async_session_list({}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_open_session(Token&& token) {
    return async_open_session({}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_session(Token&& token) {
    return async_session({}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lock(std::string name, Token&& token) {
    return async_lock(std::move(name), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lock_all(std::vector<std::string> names, Token&& token) {
    return async_lock_all(std::move(names), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lock_show(std::string name, Token&& token) {
    return async_lock_show(std::move(name), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lock_list(std::string prefix, Token&& token) {
    return async_lock_list(std::move(prefix), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_lock_break(LockName lock, LockToken fencing_token, Token&& token) {
    return async_lock_break(std::move(lock), fencing_token, {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_campaign(std::string election, std::string value, Token&& token) {
    return async_campaign(std::move(election), std::move(value), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_leader(std::string election, Token&& token) {
    return async_leader(std::move(election), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_election_show(std::string election, Token&& token) {
    return async_election_show(std::move(election), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_election_list(std::string prefix, Token&& token) {
    return async_election_list(std::move(prefix), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_members(Token&& token) {
    return async_members({}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_status(std::string endpoint, Token&& token) {
    return async_status(std::move(endpoint), {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_compact(Revision revision, Token&& token) {
    return async_compact(revision, {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_health(std::string endpoint, Token&& token) {
    return async_health(std::move(endpoint), true, {}, std::forward<Token>(token));
  }
  template <class Token>
  auto async_transfer_leadership(MemberId target, Token&& token) {
    return async_transfer_leadership(target, {}, std::forward<Token>(token));
  }

 private:
  friend struct internal::Access;
  explicit Client(internal::EnginePtr engine);
  static ClientOptions options_for(std::string_view endpoints);

  template <class Op, class Token>
  auto async(Op op, Token&& token) {
    return internal::async(engine_, std::move(op), std::forward<Token>(token));
  }

  internal::EnginePtr engine_;
};

}  // namespace coord
