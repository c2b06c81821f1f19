// What the service needs from the member that hosts it: the peers, the disk and the process.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/core/configuration.h"
#include "raft/node/snapshots.h"
#include "raft/storage/log.h"
#include "schema/peer.capnp.h"
#include "service/api/profile.h"
#include "service/health/cluster_space.h"

namespace coord::service {

// Since when and why a peer is out of reach.
struct Outage {
  std::uint64_t since_ms = 0;
  std::string reason = {};
};

struct SettingChange {
  std::string name;
  std::optional<std::string> value;  // nothing: unset
};

class HostPeers {
 public:
  // Null unless the peer is connected.
  virtual kj::Maybe<capnp::Capability::Client> service_of(MemberId peer) = 0;
  // The same on the connection for requests or results that may be large: see raft::Channel.
  virtual kj::Maybe<capnp::Capability::Client> bulk_service_of(MemberId peer) {
    return service_of(peer);
  }
  // Fetches the identity of the server at a peer address. Fails with kUnreachable.
  virtual kj::Promise<Result<raft::Identification>> probe(std::string address,
                                                          Duration timeout) = 0;
  // For messages: why this member is not serving. Nullopt if it is.
  virtual std::optional<std::string> why_not_serving() = 0;
  // For messages: why there is no leader, naming the missing members.
  virtual std::string why_no_leader() = 0;
  // For messages: a peer's name and, if it is unreachable, the reason.
  virtual std::string describe(MemberId peer) = 0;
  virtual std::optional<Outage> outage_of(MemberId peer) = 0;
  // Makes the three above report a connected peer as out of reach, until it connects again.
  virtual void count_as_down(MemberId peer, const std::string& why) = 0;
  // The names and peer addresses that the cluster file prescribes, if any. Nullopt without a file.
  virtual std::optional<std::map<std::string, std::string>> listed_members() = 0;
  // Whether this member has a cluster file, with that name among its learners.
  virtual bool lists_learner(const std::string& name) = 0;

 protected:
  ~HostPeers() = default;
};

class HostDisk {
 public:
  using OpenSnapshot = Result<std::shared_ptr<raft::Snapshot>>;

  // An error while writes must be rejected because checkpoints are behind.
  virtual std::optional<Error> write_refusal() = 0;
  // Whether the store can take more changes before its next checkpoint.
  virtual bool store_has_room() = 0;
  // See Store::is_nearly_full().
  virtual bool store_is_nearly_full() = 0;
  // The room on this member's disk; see ClusterSpace.
  virtual const SpaceStatus& space() = 0;
  // Opens a snapshot of the current state, or of a slightly later one.
  virtual kj::Promise<OpenSnapshot> take_snapshot(SnapshotFormat format) = 0;
  // Reads applied entries from the disk, as raft::Log::read() does.
  virtual kj::Promise<Result<raft::Log::Slice>> read_log(Index from, Index through,
                                                         std::size_t bytes_max) = 0;
  // Empty unless this member cannot take the leader's snapshot. To follow the member's name.
  virtual std::string why_no_snapshot() = 0;
  // False from when access control is enabled until a checkpoint has recorded that.
  virtual bool access_control_is_durable() = 0;

 protected:
  ~HostDisk() = default;
};

class HostProcess {
 public:
  // These two write a line to the member's log.
  virtual void inform(const std::string& line) = 0;
  virtual void warn(const std::string& line) = 0;
  // Sets the log level, unless the argument is empty, and returns the level in effect.
  virtual Result<std::string> log_level(std::string_view level) = 0;
  // These fill in the fields that the service does not know.
  virtual void report(schema::MemberStatus::Builder out) = 0;
  virtual void report(schema::MemberCondition::Builder out) = 0;
  virtual std::vector<std::string> warnings() = 0;
  // Lists the settings that the cluster can have, each with this member as its only one. Sets
  // `hidden` for those that name prefixes, users or hosts, which only administrators may see.
  virtual void list_settings(schema::Maintenance::SettingsResults::Builder out) = 0;
  // Validates a change as a user wrote it, and returns its normal form.
  virtual Result<SettingChange> check_setting(const SettingChange& change) = 0;
  // Asks the clients of all connections to use other members. Returns whether a request is in
  // progress or expected on one of them. Drain calls it repeatedly, from `since` on.
  virtual bool send_connections_away(Instant since) = 0;

 protected:
  ~HostProcess() = default;
};

}  // namespace coord::service
