// A scriptable fake cluster: a small working state (keys, sessions with stored responses, leases,
// locks, watch history) behind faults that a test scripts per call.
//
// Runs on the KJ loop that created it. All members serve from one shared state, without
// replication.
#pragma once

#include <capnp/message.h>
#include <capnp/rpc-twoparty.h>
#include <kj/async-io.h>
#include <kj/timer.h>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "schema/coord.capnp.h"
#include "tests/client/fake_access.h"

namespace coord::fake {

// The fault to inject into one mutating call.
enum class Fault {
  kServe,
  kDropBefore,        // not applied; the connection is cut
  kApplyThenDrop,     // applied; the connection is cut before the response
  kApplyThenUnknown,  // applied; the response reports an unknown outcome
  kNotLeaderHint,     // rejected with a leader hint
  kNotLeader,         // rejected without a leader hint
  kNoQuorum,
  kStall,           // never answered
  kApplyThenStall,  // applied, and never answered
  kChangeInFlight,  // rejected: another membership change is in progress
  kServeLate,       // applied; the response is delayed
};

struct Record {
  std::string value;
  std::uint64_t create_revision = 0;
  std::uint64_t mod_revision = 0;
  std::uint64_t version = 0;
};

struct Change {
  std::uint64_t revision = 0;
  std::string key;
  std::string value;
  bool deleted = false;
};

struct SessionRecord {
  std::map<std::uint64_t, kj::Own<capnp::MallocMessageBuilder>> replies;
  std::uint64_t ttl_ms = 0;
};

struct LockState {
  std::deque<std::uint64_t> queue;  // the first one holds it
  std::uint64_t token = 0;
};

class State {
 public:
  void apply(schema::Write::Reader write, schema::WriteResult::Builder result);
  void read(schema::Read::Reader read, schema::ReadResult::Builder result) const;
  // Expires a session, as the leader would.
  void end_session(std::uint64_t id);
  // Breaks a lock, as an operator would.
  void break_lock(const std::string& name);

  std::uint64_t revision = 0;
  std::uint64_t compacted = 0;
  std::map<std::string, Record> keys;
  std::map<std::uint64_t, SessionRecord> sessions;
  std::map<std::string, LockState> locks;
  std::vector<Change> history;
  std::vector<std::string> applied;  // "put KEY=VALUE" and the like, in order
  std::uint64_t renewals = 0;
  std::uint64_t lock_polls = 0;
  bool holders_may_wait = true;  // false: ignore heldToken, like the first release

  kj::Promise<void> changed();

 private:
  void apply_once(schema::Write::Reader write, schema::WriteResult::Builder result);
  void put(const std::string& key, const std::string& value);
  void notify();

  std::vector<kj::Own<kj::PromiseFulfiller<void>>> waiters_;
};

// The membership that Membership calls read and change. Cluster.members lists exactly these ids,
// including those without a Member object.
class Membership {
 public:
  void change(schema::MemberChange::Reader change,
              schema::Membership::ChangeResults::Builder result);
  bool contains(std::uint64_t id) const { return voters.contains(id) || learners.contains(id); }

  std::set<std::uint64_t> voters;
  std::set<std::uint64_t> learners;
  // Servers waiting to be added, by peer address. Each is named "n" plus its id.
  std::map<std::string, std::uint64_t> waiting;
  bool caught_up = true;  // applies to all learners
  // One per upcoming change or transfer, at any member; kServe once empty.
  std::deque<Fault> faults;
  std::vector<std::string> made;  // "add 4", "replace 2 4" and the like, in order
  std::size_t asked_for_progress = 0;
};

// Compaction calls. They only move the compaction revision.
struct Compaction {
  // One per upcoming call, at any member; kServe once empty.
  std::deque<Fault> faults;
  // The deadline of each call, in order.
  std::vector<std::uint32_t> deadlines_ms;
};

class Cluster;

class Member final {
 public:
  Member(Cluster& cluster, std::uint64_t id, std::string address);
  ~Member();

  void serve(kj::Own<kj::AsyncIoStream> stream);
  // Cuts every connection, as a crash would.
  void cut();

 private:
  Cluster& cluster_;

 public:
  const std::uint64_t id;
  std::string address;
  bool up = true;
  // Accepts connections but never responds, like a process under SIGSTOP.
  bool stopped = false;
  // The same for new connections, which do not even get their bootstrap capability.
  bool mute = false;
  // One per upcoming write call; kServe once empty.
  std::deque<Fault> faults;
  // Rejects each write with this code during validation, like a member with different limits or a
  // different version.
  std::optional<ErrorCode> validation_error;
  // As a follower, rejects writes instead of forwarding them.
  bool refuses = true;
  bool renews = true;  // false: renewals are never answered
  std::size_t renewals_to_ignore = 0;
  std::optional<Error> renewal_error;  // refuses every renewal, but no other call
  // Restarts as the only member of a new cluster.
  void restart_alone() {
    alone = true;
    cluster_id = 100 + id;
    cut();
  }
  bool alone = false;
  // Delay before the login response.
  milliseconds login_delay{0};
  // If set, the member lags and this is its newest revision.
  std::optional<std::uint64_t> lags_at;
  // Rejects new watches after a second, like a member that has lost the majority.
  bool isolated = false;
  // Network delay of watch batches. They arrive even if the watch has ended meanwhile.
  milliseconds delivery_delay{0};
  // Supports shared watch sinks; false: like the first release.
  bool shares_watches = true;
  // False: ignores credentials, like a member from before feature level 3.
  bool knows_logins = true;
  // Refuse every login, or every new watch.
  std::optional<Error> login_error;
  std::optional<Error> watch_error;
  std::uint64_t cluster_id = 1;
  std::size_t write_calls = 0;
  std::size_t read_calls = 0;
  std::size_t writes = 0;
  std::size_t connections = 0;
  std::size_t asked_for_members = 0;
  std::size_t watch_calls = 0;

  std::uint64_t revision() const;
  Cluster& cluster() { return cluster_; }
  // Never fulfilled.
  kj::Promise<void> silence() { return kj::NEVER_DONE; }

 private:
  struct Link;
  std::vector<kj::Own<Link>> links_;
  std::vector<kj::Own<kj::AsyncIoStream>> unread_;
};

class Cluster final : private kj::TaskSet::ErrorHandler {
 public:
  Cluster(kj::Timer& timer, std::size_t members);
  ~Cluster();

  Member& member(std::size_t index) { return *members_[index]; }
  std::size_t size() const { return members_.size(); }
  Member* at(const std::string& address);
  // Includes ids without a Member object.
  std::vector<std::uint64_t> member_ids() const;
  // Null: there is no leader.
  Member* leader() { return leader_; }
  void elect(Member* member) {
    leader_ = member;
    if (member != nullptr) ++term_;
  }
  std::uint64_t term() const { return term_; }

  kj::Timer& timer() { return timer_; }
  void later(std::function<void()> work);
  void add(kj::Promise<void> task) { tasks_.add(kj::mv(task)); }

  State state;
  Membership membership;
  Compaction compaction;
  AccessControl access;
  // One per upcoming Auth.change, at any member; kServe once empty.
  std::deque<Fault> auth_faults;
  // The half-open range of Member indexes that are currently in the cluster.
  std::pair<std::size_t, std::size_t> present{0, SIZE_MAX};
  // Increment this when changing `present`.
  std::uint64_t members_version = 1;

 private:
  void taskFailed(kj::Exception&&) override {}

  kj::Timer& timer_;
  std::vector<std::unique_ptr<Member>> members_;
  Member* leader_ = nullptr;
  std::uint64_t term_ = 1;
  kj::TaskSet tasks_;
};

}  // namespace coord::fake
