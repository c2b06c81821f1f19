// One struct per operation, with its arguments and response type. Client, Session, Lock and Watcher
// build them and pass them to internal::start().
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "coord/activity.h"
#include "coord/auth.h"
#include "coord/group.h"
#include "coord/job.h"
#include "coord/lock.h"
#include "coord/session.h"
#include "coord/txn.h"
#include "coord/values.h"
#include "coord/watch.h"

namespace coord::op {

struct Put {
  using Response = Result<PutResult>;
  std::string key;
  std::string value;
  PutOptions options;
};
struct Delete {
  using Response = Result<DeleteResult>;
  KeyRange range;
  DeleteOptions options;
};
struct Cas {
  using Response = Result<CasResult>;
  std::string key;
  Expect expect;
  std::string value;
  CasOptions options;
};
struct Transact {
  using Response = Result<TxnResult>;
  Txn txn;
  TxnOptions options;
};
struct Get {
  using Response = Result<GetResult>;
  std::string key;
  GetOptions options;
};
struct Range {
  using Response = Result<RangeResult>;
  KeyRange range;
  RangeOptions options;
};

struct History {
  using Response = Result<HistoryResult>;
  std::string key;
  HistoryOptions options;
};
struct ListKeys {
  using Response = Result<ListResult>;
  std::string prefix;
  ListOptions options;
};
struct RevisionAt {
  using Response = Result<Revision>;
  milliseconds time;
  bool ago;
  milliseconds timeout;
};

struct LeaseGrant {
  using Response = Result<LeaseGrantResult>;
  milliseconds ttl;
  LeaseGrantOptions options;
};
struct LeaseRenew {
  using Response = Result<milliseconds>;
  LeaseId id;
  milliseconds timeout;
};
struct LeaseRevoke {
  using Response = Status;
  enum class Ending : std::uint8_t { kRevoke, kKill, kKillAtOnce };  // as schema::LeaseEnding
  LeaseId id;
  milliseconds timeout;
  Ending ending = Ending::kRevoke;
};
struct LeaseGet {
  using Response = Result<LeaseInfo>;
  LeaseId id;
  milliseconds timeout;
};
struct LeaseList {
  using Response = Result<std::vector<LeaseInfo>>;
  bool sessions_only;
  milliseconds timeout;
};

struct OpenSession {
  using Response = Result<Session>;
  SessionOptions options;
};
struct DefaultSession {
  using Response = Result<Session>;
  milliseconds timeout;
};
struct CloseSession {
  using Response = Status;
  std::shared_ptr<internal::SessionState> session;
  bool abandon = false;
};

struct AcquireLock {
  using Response = Result<Lock>;
  std::string name;
  LockOptions options;
  std::vector<std::string> others = {};  // more names
};
inline AcquireLock acquire_all(std::vector<std::string> names, LockOptions options) {
  if (names.empty()) names.emplace_back();  // fails with kEmptyKey
  return {std::move(names.front()), std::move(options), {names.begin() + 1, names.end()}};
}
struct Campaign {
  using Response = Result<Leadership>;
  std::string election;
  std::string value;
  CampaignOptions options;
};
struct Release {
  using Response = Status;
  std::shared_ptr<internal::HoldState> hold;
};
struct Proclaim {
  using Response = Status;
  std::shared_ptr<internal::HoldState> hold;
  std::string value;
};
struct BreakLock {
  using Response = Status;
  LockName lock;
  LockToken token;
  milliseconds timeout;
  bool skip_delay = false;
};
struct ShowLock {
  using Response = Result<LockInfo>;
  LockName lock;
  milliseconds timeout;
};
struct ShowLockHistory {
  using Response = Result<LockHistory>;
  LockName lock;
  std::size_t holds_max;
  milliseconds timeout;
};
struct ListLocks {
  using Response = Result<std::vector<LockInfo>>;
  bool elections;
  std::string prefix;
  milliseconds timeout;
};
struct Leader {
  using Response = Result<LeaderInfo>;
  std::string election;
  milliseconds timeout;
};

struct CallJob {
  using Response = Result<std::optional<JobAttempt>>;
  std::string name;
  JobOptions options;
};
struct FinishAttempt {
  using Response = Status;
  std::shared_ptr<internal::HoldState> hold;
  std::string run_id;
  Status outcome;
  JobOptions options;
};
struct ShowJob {
  using Response = Result<JobInfo>;
  std::string name;
  std::size_t runs_max;
  milliseconds timeout;
};
struct ListJobs {
  using Response = Result<std::vector<JobInfo>>;
  std::string prefix;
  milliseconds timeout;
};
struct ForgetJob {
  using Response = Status;
  std::string name;
  std::optional<std::string> run_id;  // nothing: the whole job
  milliseconds timeout;
};

struct Join {
  using Response = Status;
  std::string group;
  std::string value;
  std::function<void(Shard)> on_shard;
  JoinOptions options;
};
struct ShowGroup {
  using Response = Result<GroupInfo>;
  std::string name;
  milliseconds timeout;
};
struct ListGroups {
  using Response = Result<std::vector<GroupInfo>>;
  std::string prefix;
  milliseconds timeout;
};
struct BreakShard {
  using Response = Status;
  std::string group;
  std::uint32_t shard;
  LockToken token;
  BreakShardOptions options;
};
struct OpenGroup {
  using Response = Result<Group>;
  std::string name;
  ViewOptions options;
};
struct OpenView {
  using Response = Result<View>;
  std::string prefix;
  ViewOptions options;
};
struct ViewNext {
  using Response = Result<ViewUpdate>;
  std::shared_ptr<internal::ViewState> view;
  std::optional<milliseconds> timeout;
};

struct WatchNext {
  using Response = Result<WatchUpdate>;
  std::shared_ptr<internal::WatchState> watch;
  std::optional<milliseconds> timeout;
};
struct ObserverNext {
  using Response = Result<std::optional<LeaderInfo>>;
  std::shared_ptr<internal::ObserverState> observer;
  std::optional<milliseconds> timeout;
};

struct Members {
  using Response = Result<MembersResult>;
  milliseconds timeout;
};
struct EndpointStatus {
  using Response = Result<MemberStatus>;
  std::string endpoint;
  milliseconds timeout;
};
struct Compact {
  using Response = Result<Revision>;
  Revision revision;
  milliseconds timeout;
};
struct RecordBackup {
  using Response = Status;
  milliseconds timeout{0};
};
struct ReadSnapshot {
  using Response = Result<SnapshotResult>;
  SnapshotSink sink;
  SnapshotOptions options;
};
struct ReadLog {
  using Response = Result<ReadLogResult>;
  ReadLogOptions options;
};
struct Health {
  using Response = Result<HealthResult>;
  std::string endpoint;
  bool linearizable;
  milliseconds timeout;
};
struct ListClusterEvents {
  using Response = Result<ClusterEvents>;
  ClusterEventsOptions options;
};
struct EvictUser {
  using Response = Result<Evicted>;
  std::string user;
  milliseconds timeout{0};
  bool skip_delay = false;
};
struct ChangeSetting {
  using Response = Result<SettingChanged>;
  std::string name;
  std::optional<std::string> value;  // nothing: unset
  milliseconds timeout;
  std::optional<SettingStatus> expected = {};
};
struct ListSettings {
  using Response = Result<SettingsResult>;
  milliseconds timeout;
};
struct FinishUpgrade {
  using Response = Result<UpgradeResult>;
  milliseconds timeout;
};
struct LogLevel {
  using Response = Result<std::string>;
  std::string endpoint;
  std::string level;
  milliseconds timeout;
};

struct GetActivity {
  using Response = Result<ActivityResult>;
  ActivityQuery query;
  milliseconds timeout;
};
struct CloseActivity {
  using Response = Result<bool>;
  std::string id;
  bool watch;
  milliseconds timeout;
};

struct GetAuthStatus {
  using Response = Result<AuthStatus>;
  milliseconds timeout;
};
struct Login {
  using Response = Result<LoginResult>;
  milliseconds timeout;
};
struct Logout {
  using Response = Status;
  milliseconds timeout;
};
struct ChangeAuth {
  using Response = Result<AuthChanged>;
  enum class Kind : std::uint8_t {
    kEnable,
    kDisable,
    kAddUser,
    kSetPassword,
    kRemoveUser,
    kGrantRole,
    kRevokeRole,
    kAddRole,
    kRemoveRole,
    kSetRules,
    kUnsetRules,
    kEnsureUser,
    kAddIdentity,
    kRemoveIdentity,
    kUndoAddUser,
    kRevokeLogins,
    kRestoreLogins,
  };
  Kind kind;
  // Each kind uses the arguments of its function in Client.
  std::string user = {};
  Secret password = {};
  std::string role = {};
  std::vector<AccessRule> rules = {};
  milliseconds timeout{0};
  std::string identity = {};
  Gain gain = Gain::kAllow;
  Revocation revocation = {};
  std::uint64_t clock_ms = 0;  // Unix time on this machine, which may have issued the certificates
};
struct ListLogins {
  using Response = Result<UserLogins>;
  std::string user;
  bool reconnect = false;
  milliseconds timeout{0};
};
struct ListUsers {
  using Response = Result<std::vector<UserInfo>>;
  milliseconds timeout;
};
struct ListRoles {
  using Response = Result<std::vector<RoleInfo>>;
  milliseconds timeout;
};

struct ProbeMember {
  using Response = Result<MemberIdentity>;
  std::string peer_address;
  milliseconds timeout;
};
struct AddLearner {
  std::string name;
  std::string peer_address;
};
struct PromoteMember {
  MemberId id;
};
struct RemoveMember {
  MemberId id;
};
struct ReplaceMember {
  MemberId old_id;
  MemberId new_id;
};
struct UpdateMember {
  MemberId id;
  std::string peer_address;
};
struct ChangeMembers {
  using Response = Result<MemberChanged>;
  std::variant<AddLearner, PromoteMember, RemoveMember, ReplaceMember, UpdateMember> change;
  milliseconds timeout;
};
struct Progress {
  using Response = Result<MembersProgress>;
  milliseconds timeout;
};
struct DrainMember {
  using Response = Result<MemberDrained>;
  MemberId id;
  bool undo;
  milliseconds timeout;
};
struct TransferLeadership {
  using Response = Result<MemberId>;
  MemberId target;
  milliseconds timeout;
};

}  // namespace coord::op

namespace coord {

namespace internal {
// Returns the engine that a handle belongs to; null for an empty handle.
EnginePtr engine_of(const std::shared_ptr<SessionState>& state);
EnginePtr engine_of(const std::shared_ptr<HoldState>& state);
EnginePtr engine_of(const std::shared_ptr<WatchState>& state);
EnginePtr engine_of(const std::shared_ptr<ObserverState>& state);
EnginePtr engine_of(const std::shared_ptr<ViewState>& state);
}  // namespace internal

template <class Token>
auto Session::async_close(Token&& token) {
  return internal::async(internal::engine_of(state_), op::CloseSession{state_},
                         std::forward<Token>(token));
}
template <class Token>
auto Lock::async_release(Token&& token) {
  return internal::async(internal::engine_of(state_), op::Release{state_},
                         std::forward<Token>(token));
}
template <class Token>
auto JobAttempt::async_finish(Status outcome, Token&& token) {
  return internal::async(internal::engine_of(state_), finishing(std::move(outcome)),
                         std::forward<Token>(token));
}
template <class Token>
auto Leadership::async_proclaim(std::string value, Token&& token) {
  return internal::async(internal::engine_of(state_), op::Proclaim{state_, std::move(value)},
                         std::forward<Token>(token));
}
template <class Token>
auto Leadership::async_resign(Token&& token) {
  return internal::async(internal::engine_of(state_), op::Release{state_},
                         std::forward<Token>(token));
}
template <class Token>
auto Watcher::async_next(Token&& token) {
  return internal::async(internal::engine_of(state_), op::WatchNext{state_, std::nullopt},
                         std::forward<Token>(token));
}
template <class Token>
auto View::async_next(Token&& token) {
  return internal::async(internal::engine_of(state_), op::ViewNext{state_, std::nullopt},
                         std::forward<Token>(token));
}
template <class Token>
auto ElectionObserver::async_next(Token&& token) {
  return internal::async(internal::engine_of(state_), op::ObserverNext{state_, std::nullopt},
                         std::forward<Token>(token));
}

}  // namespace coord
