// The commands of coordctl, each a function of its parsed arguments. Parsing is in main.cc and the
// cli_*.cc files.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "client/coordctl/context.h"
#include "client/coordctl/io/record.h"
#include "client/coordctl/io/text.h"

namespace coord::ctl {

// A value of "-" is read from standard input.
struct PutArguments {
  std::string key;
  std::string value;
  std::string file;  // if not empty, the value is this file's contents
  LeaseId lease;
  bool want_previous = false;
  Guard guard = Guard::none();
  std::optional<milliseconds> ttl = {};
  bool keep_lease = false;
};
ExitCode put(Context& context, const PutArguments& arguments);

struct GetArguments {
  std::string key;
  bool prefix = false;
  std::string from = {};    // with prefix: the first key to print
  std::string to = {};      // with prefix: the first key not to print
  std::uint64_t limit = 0;  // 0: all
  bool count = false;       // print only the number of keys
  Revision revision;        // 0: the newest
  std::optional<PointInTime> at = {};
  bool partial = false;  // read that point even if a large delete was under way
  bool stale = false;
  bool keys_only = false;
  bool value_only = false;
  // With prefix: as in RangeOptions.
  SortBy sort_by = SortBy::kKey;
  bool descending = false;
  RevisionBounds created = {};
  RevisionBounds modified = {};
};
ExitCode get(Context& context, const GetArguments& arguments);

// Returns a hint for a missing key that is a prefix of other keys: how many there are, and how to
// run `command` ("get", "del") on them. Empty if there are none or the lookup fails or is slow. A
// trailing `*` in `key` is treated as an attempted wildcard.
std::string prefix_hint(Client& client, std::string_view command, const std::string& key,
                        RangeOptions options = {});

struct HistoryArguments {
  std::string key;
  std::uint64_t limit = 0;  // 0: all
  std::string archive;      // empty: ask the cluster
};
ExitCode history(Context& context, const HistoryArguments& arguments);
// Visits the versions, newest first, until `visit` returns false. In archive.cc.
using VisitVersion = std::function<bool(const KeyVersion&)>;
Status read_archived_history(Context& context, const HistoryArguments& arguments,
                             const VisitVersion& visit);

struct DeleteArguments {
  std::string key;
  bool prefix = false;
  bool all = false;  // every key; `prefix` is then set, and `key` is empty
  bool dry_run = false;
  bool yes = false;  // skip the confirmation
  bool want_previous = false;
  // At most one of the two, and only for a single key.
  std::optional<std::string> expect_value = {};
  std::optional<std::uint64_t> expect_revision = {};
  Guard guard = Guard::none();
};
ExitCode del(Context& context, const DeleteArguments& arguments);

struct CasArguments {
  std::string key;
  std::string value;
  // Exactly one of the three.
  std::optional<std::string> expect_value;
  std::optional<std::uint64_t> expect_revision;
  bool expect_absent = false;
  Guard guard = Guard::none();
  std::optional<milliseconds> ttl = {};
  bool keep_lease = false;
};
ExitCode cas(Context& context, const CasArguments& arguments);

struct IncrementArguments {
  std::string key;
  std::int64_t by = 1;
  Guard guard = Guard::none();
  std::optional<milliseconds> ttl = {};
  bool keep_lease = false;
};
ExitCode increment(Context& context, const IncrementArguments& arguments);

// The transaction is on standard input.
struct TxnArguments {
  Guard guard = Guard::none();
};
ExitCode run_txn(Context& context, const TxnArguments& arguments);

struct WatchArguments {
  std::string key;
  bool prefix = false;
  Revision revision;  // 0: from now on
  bool list = false;
  std::uint64_t count = 0;  // events; 0: unlimited
  bool until_now = false;
  bool want_previous = false;
  bool stop_on_failure = false;  // of the program; the default if the watch has an end
  bool keep_going = false;
};
// Runs Globals::program for each change, if there is one.
ExitCode watch(Context& context, const WatchArguments& arguments);

struct ListArguments {
  std::string prefix;
  std::string separator = "/";
  Revision revision;     // 0: the newest
  bool partial = false;  // list that revision even if a large delete was under way
  bool details = false;
  std::uint32_t depth = 0;  // du
  std::string text;         // find
  bool ignore_case = false;
  bool largest_first = false;
  std::uint64_t limit = 0;  // 0: all
};
ExitCode ls(Context& context, const ListArguments& arguments);
ExitCode du(Context& context, const ListArguments& arguments);
ExitCode find_keys(Context& context, const ListArguments& arguments);
struct CopyArguments {
  std::string source;
  std::string target;
  bool move = false;
  bool overwrite = false;
  Guard guard = Guard::none();
};
ExitCode copy_key(Context& context, const CopyArguments& arguments);

struct ExportArguments {
  std::string prefix;
  std::string directory;  // empty: JSON lines on standard output
  bool overwrite = false;
  bool leased = false;  // include keys with a lease
  Revision revision;    // 0: the newest
  std::optional<PointInTime> at = {};
  bool partial = false;  // read that point even if a large delete was under way
  bool stale = false;
  std::string backup;  // if not empty, instead of the cluster
};
ExitCode export_keys(Context& context, const ExportArguments& arguments);
struct ImportArguments {
  std::string file = "-";
  std::string directory;  // if not empty, instead of the file
  std::string strip_prefix;
  std::string add_prefix;
  RecordOptions records = {};
  bool dry_run = false;
  Guard guard = Guard::none();
};
ExitCode import_keys(Context& context, const ImportArguments& arguments);

ExitCode lease_grant(Context& context, milliseconds ttl);
ExitCode lease_revoke(Context& context, LeaseId id);
struct KeepaliveArguments {
  LeaseId id;
  bool once = false;
};
ExitCode lease_keepalive(Context& context, const KeepaliveArguments& arguments);
ExitCode lease_ttl(Context& context, LeaseId id);
ExitCode lease_list(Context& context);
ExitCode session_list(Context& context);
ExitCode session_show(Context& context, LeaseId id);
struct KillArguments {
  LeaseId id;
  bool skip_delay = false;
};
ExitCode session_kill(Context& context, const KillArguments& arguments);
// Whether a break or a kill waits for the former holder, as it does once an upgrade from 0.9 is
// finished. Nothing if no member says.
std::optional<bool> breaks_wait(Context& context);
// Says when the holds pass on after a kill without --skip-delay.
void note_after_kill(Context& context);

struct LockArguments {
  std::string name;
  std::vector<std::string> others;  // more locks, acquired in the same step
  bool shared = false;
  std::uint32_t permits = 1;
  std::uint32_t take = 1;
  milliseconds delay{0};
  milliseconds ttl{10'000};
  milliseconds grace{5'000};
  std::optional<milliseconds> wait;  // unset: wait indefinitely; 0: do not wait
  std::vector<std::string> command;  // empty: hold until a signal arrives or the lock is lost
  bool unguarded = false;
};
ExitCode lock(Context& context, const LockArguments& arguments);

struct ElectArguments {
  std::string name;
  std::string value;
  milliseconds delay{0};
  milliseconds ttl{10'000};
  milliseconds grace{5'000};
  std::optional<milliseconds> wait;
  std::vector<std::string> command;
  bool again = false;
  bool unguarded = false;
};
ExitCode elect(Context& context, const ElectArguments& arguments);

struct JobRunArguments {
  std::string name;
  JobOptions options;
  milliseconds ttl{10'000};
  milliseconds grace{5'000};
};
ExitCode job_run(Context& context, const JobRunArguments& arguments);
ExitCode job_list(Context& context, const std::string& prefix);
struct JobShowArguments {
  std::string name;
  std::uint64_t count = 20;
};
ExitCode job_show(Context& context, const JobShowArguments& arguments);
struct JobForgetArguments {
  std::string name;
  std::string id;
  bool all = false;
};
ExitCode job_forget(Context& context, const JobForgetArguments& arguments);
struct ObserveArguments {
  std::string name;
  std::uint64_t count = 0;  // changes; 0: unlimited
};
ExitCode elect_observe(Context& context, const ObserveArguments& arguments);
ExitCode elect_leader(Context& context, const std::string& name);

struct JoinArguments {
  std::string name;
  std::string value;
  std::uint32_t shards = 0;
  milliseconds ttl{10'000};
  milliseconds delay{0};
  milliseconds grace{5'000};
  bool keep_going = false;
  std::optional<std::string> id;
  milliseconds return_within{0};
  bool unguarded = false;
};
ExitCode group_join(Context& context, const JoinArguments& arguments);
ExitCode group_list(Context& context, const std::string& prefix);
ExitCode group_show(Context& context, const std::string& name);
struct GroupBreakArguments {
  std::string name;
  std::uint32_t shard = 0;
  bool skip_delay = false;
};
ExitCode group_break(Context& context, const GroupBreakArguments& arguments);
struct GroupRemoveArguments {
  std::string name;
  bool skip_delay = false;
};
ExitCode group_remove(Context& context, const GroupRemoveArguments& arguments);

// Print the holders and waiters of locks or of elections.
ExitCode lock_list(Context& context, const LockName& prefix);
ExitCode lock_show(Context& context, const LockName& lock);
ExitCode lock_history(Context& context, const LockName& lock, std::uint64_t limit);
// Force-releases the lock or election.
struct BreakArguments {
  LockName lock;
  bool skip_delay = false;  // start no wait or delay, and end those that are running
};
ExitCode lock_break(Context& context, const BreakArguments& arguments);

ExitCode compact(Context& context, Revision revision);

struct SnapshotSaveArguments {
  std::string file;
  bool overwrite = false;  // even a file that is no backup
  bool stale = false;
  std::uint64_t keep = 0;  // unless zero, `file` is a directory
};
ExitCode snapshot_save(Context& context, const SnapshotSaveArguments& arguments);
ExitCode snapshot_status(Context& context, std::string file);
struct SnapshotFollowArguments {
  std::string archive;
  milliseconds keep_for{0};  // zero: forever
  milliseconds finish_after{60'000};
};
ExitCode snapshot_follow(Context& context, const SnapshotFollowArguments& arguments);
struct SnapshotReplayArguments {
  std::string archive;
  std::string file;
  bool overwrite = false;
  // At most one of these; without any, the archive's end.
  std::optional<PointInTime> at;
  std::optional<std::uint64_t> revision;
  std::optional<std::uint64_t> index;
};
ExitCode snapshot_replay(Context& context, const SnapshotReplayArguments& arguments);
struct SnapshotRestoreArguments {
  std::string file;
  std::string data_dir;
  std::string name;
  std::string initial_cluster;
  std::uint64_t attempt = 1;
  bool force = false;
  bool drop_unsupported = false;
  std::string revisions;  // "continue", "jump", or empty for the file's default
};
ExitCode snapshot_restore(Context& context, const SnapshotRestoreArguments& arguments);
struct SnapshotRecoverArguments {
  std::string file;
  bool overwrite = false;
  std::string data_dir;
  bool salvage = false;
  bool yes = false;  // skip the confirmation
};
ExitCode snapshot_recover(Context& context, const SnapshotRecoverArguments& arguments);
struct SnapshotImportArguments {
  std::string data_dir;
  std::string log_dir;
  std::string file;
  bool overwrite = false;
  bool force = false;
  std::string with;  // a backup or etcd's file; empty: none. The next two are as for its restore
  bool drop_unsupported = false;
  std::string revisions;
};
ExitCode snapshot_import_zookeeper(Context& context, const SnapshotImportArguments& arguments);
struct SnapshotExportArguments {
  std::string file;
  std::string data_dir;
  bool force = false;
};
ExitCode snapshot_export_zookeeper(Context& context, const SnapshotExportArguments& arguments);

struct CertInitArguments {
  std::string directory;
  milliseconds lifetime = std::chrono::days(3650);
};
ExitCode cert_init(Context& context, const CertInitArguments& arguments);
struct CertIssueArguments {
  struct Subject {
    std::string name;
    bool member = false;  // otherwise a user
    std::vector<std::string> hosts = {};
  };
  std::string directory;
  std::vector<Subject> subjects;
  std::vector<std::string> common_hosts;  // of every member
  std::optional<milliseconds> lifetime;
  std::string login;  // one file, instead of NAME.crt and NAME.key
  bool renew = false;
  bool new_key = false;
  std::uint64_t after_ms = 0;  // as in CertificateSubject
};
ExitCode cert_issue(Context& context, const CertIssueArguments& arguments);
struct InitArguments {
  std::string members;
  std::vector<std::string> hosts;  // of every member
  bool add = false;
  bool if_missing = false;
};
ExitCode init(Context& context, const InitArguments& arguments);

struct AccountArguments {
  std::string name;  // for user_passwd, empty: the user who is logged in
  std::vector<std::string> roles;
  bool no_password = false;
  bool password_stdin = false;
  std::string password_file;
  bool ensure = false;
  std::vector<std::string> identities = {};
  std::string login = {};  // the login file to write
};
struct NameArguments {
  std::string name;
  bool ensure = false;        // succeed if there is nothing to do
  Gain gain = Gain::kRefuse;  // for role_remove
};
ExitCode user_add(Context& context, const AccountArguments& arguments);
ExitCode user_bind(Context& context, const AccountArguments& arguments);
ExitCode user_unbind(Context& context, const AccountArguments& arguments);
ExitCode user_passwd(Context& context, const AccountArguments& arguments);
ExitCode user_remove(Context& context, const NameArguments& arguments);
ExitCode user_list(Context& context);
struct GrantArguments {
  std::string user;
  std::string role;
  bool ensure = false;
  Gain gain = Gain::kRefuse;
};
ExitCode user_grant(Context& context, const GrantArguments& arguments);
struct LoginsArguments {
  std::string user;  // for user_logins, empty: all users
  bool reconnect = false;
  std::vector<std::string> kept_files = {};
  bool keep_password = false;
  bool removed = false;  // the name need not have a user
};
ExitCode user_logins(Context& context, const LoginsArguments& arguments);
ExitCode user_revoke_logins(Context& context, const LoginsArguments& arguments);
ExitCode user_restore_logins(Context& context, const LoginsArguments& arguments);
struct EvictArguments {
  std::string user;
  bool skip_delay = false;
};
ExitCode user_evict(Context& context, const EvictArguments& arguments);
ExitCode user_revoke(Context& context, const GrantArguments& arguments);

ExitCode role_add(Context& context, const NameArguments& arguments);
ExitCode role_remove(Context& context, const NameArguments& arguments);
ExitCode role_list(Context& context);
struct RuleArguments {
  enum class Change : std::uint8_t { kAllow, kDeny, kUnset };
  Change change = Change::kAllow;
  std::string role;
  std::string rights;  // as typed: "read,write"
  std::string key;
  // At most one of the five. With none, `key` is a prefix.
  bool prefix = false;
  bool single = false;
  std::string to;
  bool to_end = false;
  bool all = false;
  bool ensure = false;
};
ExitCode role_change(Context& context, const RuleArguments& arguments);

ExitCode auth_enable(Context& context);
struct AuthDisableArguments {
  bool yes = false;  // skip the confirmation
};
ExitCode auth_disable(Context& context, const AuthDisableArguments& arguments);
ExitCode auth_status(Context& context);
ExitCode auth_export(Context& context);
struct AuthApplyArguments {
  std::string file;  // "-": standard input
  bool dry_run = false;
  bool prune = false;
};
ExitCode auth_apply(Context& context, const AuthApplyArguments& arguments);
struct TrustArguments {
  std::string issuer;
  std::string file;  // "-": standard input
  std::string audience;
};
ExitCode auth_trust(Context& context, const TrustArguments& arguments);
ExitCode auth_untrust(Context& context, std::string issuer);
ExitCode whoami(Context& context);
ExitCode login(Context& context);
ExitCode logout(Context& context);

// A member is given by its name, or by the ID that `member list` shows.
ExitCode member_list(Context& context);
struct MemberAddArguments {
  std::string name;
  std::string peer;
  bool learner = false;
};
ExitCode member_add(Context& context, const MemberAddArguments& arguments);
struct MemberRemoveArguments {
  std::string name;
  bool yes = false;  // skip the confirmation
};
ExitCode member_remove(Context& context, const MemberRemoveArguments& arguments);
struct MemberDrainArguments {
  std::string name;
  bool undo = false;
};
ExitCode member_drain(Context& context, const MemberDrainArguments& arguments);
ExitCode member_promote(Context& context, std::string name);
struct MemberReplaceArguments {
  std::string old_name;
  std::string new_name;
  std::string peer;
};
ExitCode member_replace(Context& context, const MemberReplaceArguments& arguments);
struct MemberUpdateArguments {
  std::string name;
  std::string peer;
};
ExitCode member_update(Context& context, const MemberUpdateArguments& arguments);
ExitCode leader_show(Context& context);
// An empty name lets the leader choose the most up-to-date voter.
ExitCode leader_transfer(Context& context, std::string name);

struct StatusArguments {
  bool quotas = false;  // also those that are on by default and far from their limit
};
ExitCode status(Context& context, const StatusArguments& arguments);
struct HealthArguments {
  bool strict = false;  // fail if a voter is unreachable or a disk is nearly full
};
ExitCode health(Context& context, const HealthArguments& arguments);
ExitCode cluster_events(Context& context, const ClusterEventsOptions& options);
struct LogLevelArguments {
  std::string level;   // empty: only print it
  std::string member;  // empty: all
};
ExitCode log_level(Context& context, const LogLevelArguments& arguments);
ExitCode upgrade_finish(Context& context);
struct SettingArguments {
  std::string name;
  std::optional<std::string> value;  // for config_unset: the name of one entry of a list
  bool replace = false;              // the whole list
};
ExitCode config_set(Context& context, const SettingArguments& arguments);
ExitCode config_unset(Context& context, const SettingArguments& arguments);
ExitCode config_list(Context& context);
// For a setting whose values differ: which, and what to do.
std::string difference_text(const SettingStatus& setting);

struct ActivityArguments {
  ActivityQuery query;
  std::string close;  // an id; empty: list
  bool once = false;  // for `top` on a terminal
};
// `connections`, `watches` and `top`.
ExitCode activity(Context& context, const ActivityArguments& arguments);
ExitCode version(Context& context);

}  // namespace coord::ctl
