// This member's own membership: follows the configuration, decides whether the member takes part in
// consensus and whose messages it accepts, and shuts it down when it is removed or its data is
// stale.
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <vector>

#include "raft/node/node.h"
#include "raft/transport/transport.h"
#include "service/directory/data_directory.h"
#include "service/membership/first_start.h"
#include "service/membership/incarnations.h"
#include "service/state/state.h"

namespace coord::service {

class LocalMembership {
 public:
  // The delay between detecting removal and shutting down, so that pending responses and the last
  // messages are sent.
  static constexpr milliseconds kShutdownDelay{200};
  // In the error and the marker of a member whose data must never be erased unasked.
  static constexpr const char* kHasLostEntries = "has entries that the cluster has lost";

  struct Options {
    std::string peer_address;  // the advertised one
    Incarnations::Known incarnations = {};
    // See first_start.h.
    bool is_first_start = false;
    Duration listening_time{0};
    bool has_cluster_file = false;
    bool was_added_first = false;  // before it ran, so no operator need add it
  };

  struct Handlers {
    // Receives the peer address of every member in the configuration.
    std::function<void(const std::map<MemberId, std::string>&)> peers;
    // See raft::Transport::survey().
    std::function<rpc::Task<Result<raft::Survey>>(MemberId, std::string address)> survey;
    // cluster() has become known.
    std::function<void()> settled;
    std::function<void(std::vector<MemberId>)> other_voters;
    // This member must shut down: kMemberRemoved, kWrongIncarnation, or kCorrupt if its data is an
    // older copy. Called at most once.
    std::function<void(const Error&)> ended;
    // The disk has failed.
    std::function<void(const Error&)> failed;
    // Returns a peer's name for messages, with the cause if it is unreachable.
    std::function<std::string(MemberId)> describe;
  };

  // `disk` runs writes that must not block the loop, and must outlive this object.
  LocalMembership(DataDirectory& data, Identity identity, const Options& options,
                  const State& state, kj::Timer& timer, Worker& disk, Handlers handlers);
  LocalMembership(const LocalMembership&) = delete;
  LocalMembership& operator=(const LocalMembership&) = delete;

  const Identity& identity() const { return identity_; }
  const DataDirectory& directory() const { return data_; }
  // The id that peers and clients see. Zero until a first start has settled it.
  ClusterId cluster() const;
  raft::FoundingStatus founding_status() const;

  // Sets the configuration at startup. Later changes arrive through on_fact().
  void begin(const raft::Configuration& configuration);
  void on_fact(const raft::Fact& fact);
  // The entries before the first raise whose level the directory is not marked with yet. So the
  // mark precedes every checkpoint and confirmation of that level.
  std::span<const raft::Entry> until_unmarked_raise(std::span<const raft::Entry> entries);
  bool is_marking_raise() const { return marking_level_ > state_.level(); }
  // For a level that came with a restore or a snapshot, or whose mark has failed.
  void follow_level() { mark_level(state_.level()); }
  // The state differs from that of a majority. Marks the directory, and calls `failed`.
  void outvoted(const Error& error);
  // Ends the surveys. Must be called before the transport is destroyed.
  void disconnect() { first_start_tasks_.clear(); }

  // See raft::Transport::Handlers.
  rpc::Task<Status> admit(raft::Introduction other);
  void accepted_by(MemberId other) { refused_by_.erase(other); }
  void refused(MemberId other, const Error& error);
  void dialled_by_other_cluster(ClusterId other, const std::string& address);
  // For `status`, while that has happened in the last minutes.
  std::optional<std::string> claim_warning() const;

  // While false, the node must not run.
  bool participates() const { return !first_start_; }
  // Whether to pass a message from `member` to the core. If not, it is dropped as if lost.
  bool accepts_from(MemberId member) const {
    return participates() && incarnations_.accepts_from(member);
  }
  // Returns nullopt if this member can serve requests.
  std::optional<std::string> why_not_serving() const;
  // Whether this member becomes a voter by itself, unless its file lists it as a learner.
  bool is_meant_to_vote() const { return has_cluster_file_ || data_.is_being_rebuilt(); }

 private:
  rpc::Task<void> listen();
  rpc::Task<void> survey_repeatedly(MemberId peer, std::string address);
  void advance_first_start();
  void start_participating();
  // Closes the data directory to the versions that lack that feature level, on the worker. Returns
  // false until that has ended.
  bool mark_level(std::uint16_t level);
  void on_marked(std::uint16_t level, const Status& marked);
  void apply_configuration(const raft::Configuration& configuration);
  bool is_a_new_cluster_of_one() const;
  void stop_as_claimed(Error error);
  void log_claim(ClusterId other, const std::string& address);
  void removed();
  // The data directory is an older copy, or the cluster has continued from older copies of other
  // members' directories (raft/core/old_copies.cc).
  void stop_as_outdated(const std::string& what);
  void stop(Error error);
  rpc::Task<void> mark_and_stop(Error error);

  DataDirectory& data_;
  const Identity identity_;
  const std::string peer_address_;
  const Duration listening_time_;
  const bool has_cluster_file_;
  const bool was_added_first_;
  const Handlers handlers_;
  Incarnations incarnations_;
  std::optional<FirstStart> first_start_;  // until it is complete
  const State& state_;
  kj::Timer& timer_;
  Worker& disk_;
  bool is_member_ = false;
  std::size_t members_ = 0;
  std::set<MemberId> refused_by_;  // peers that have another incarnation on record
  // Of the first start: the peers that it waits for, and when it last changed.
  std::vector<MemberId> missing_;
  bool has_logged_missing_ = true;
  kj::TimePoint progress_at_;
  std::optional<kj::TimePoint> claim_logged_at_;
  std::uint16_t marked_level_ = kUnmarkedLevel;  // see DataDirectory::mark_level()
  std::uint16_t marking_level_ = 0;              // the highest that the worker has yet to write
  std::optional<kj::TimePoint> mark_failed_at_;
  bool stopping_ = false;
  kj::Own<kj::PromiseFulfiller<Status>> marked_;  // fulfilled once the marker file is written
  kj::Promise<void> stop_task_;
  std::vector<kj::Promise<void>> first_start_tasks_;
};

// Removes the marker of a member that had lost acknowledged entries, if its log has them again:
// the older copy was replaced with the right one. Errors are left to DataDirectory::open().
void unmark_if_log_is_back(const std::filesystem::path& directory, const Identity& identity);

}  // namespace coord::service
