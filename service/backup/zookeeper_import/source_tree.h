// ZooKeeper's nodes and sessions in memory, as its files describe them.
//
// ZooKeeper writes a snapshot while it serves writes, so each node in it is from another moment.
// The tree is consistent only once the log has been replayed to the snapshot's end. Until then a
// node may lack its parent or its ACL, and a change may find its node missing or already changed.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "service/zookeeper/jute.h"

namespace coord::service::zookeeper {

// In the form of service/state/tree/acl.h. Many nodes of a snapshot share one.
using SharedAcl = std::shared_ptr<const std::string>;
SharedAcl read_shared_acl(JuteReader& in);

// Owners that are no session. The low 40 bits of the second are a TTL in ms.
inline constexpr std::uint64_t kContainerOwner = std::uint64_t{1} << 63;
inline constexpr std::uint64_t kTtlOwner = std::uint64_t{0xff} << 56;

// For the owner of an ephemeral node whose session has ended, so that an expiry deletes the node.
inline constexpr std::chrono::milliseconds kEndedSessionTimeout{1000};

// The one method of computing a digest that SourceTree knows.
inline constexpr std::int32_t kTreeDigestVersion = 2;

// The fields are in the order of a snapshot.
struct SourceNode {
  std::optional<std::string> data = {};
  SharedAcl acl = {};  // null: newer than the snapshot's list of ACLs
  std::int64_t czxid = 0;
  std::int64_t mzxid = 0;
  std::int64_t ctime_ms = 0;
  std::int64_t mtime_ms = 0;
  std::int32_t version = 0;
  std::int32_t creates = 0;  // ZooKeeper stores this as cversion
  std::int32_t aversion = 0;
  std::uint64_t owner = 0;
  std::int64_t pzxid = 0;
};

struct SourceTree {
  SourceNode* find(std::string_view path);
  // Replaces any node at the path, and leaves the parent alone.
  void put(std::string_view path, SourceNode node);

  // The changes in a log. `parent_creates` is the parent's counter after the create.
  void create(std::string_view path, SourceNode node, std::int32_t parent_creates);
  void erase(std::string_view path, std::int64_t zxid);
  void close_session(std::uint64_t session, std::int64_t zxid);

  // Whether ZooKeeper computes this digest for the nodes. It covers neither ACLs nor sessions.
  bool has_digest(std::int64_t expected) const;

  std::map<std::string, SourceNode, std::less<>> nodes;   // by path; the root's is "/"
  std::set<std::pair<std::uint64_t, std::string>> owned;  // the nodes whose owner is not zero
  std::map<std::uint64_t, std::int32_t> sessions;         // their timeouts in ms
  std::optional<std::int64_t> digest;                     // as recorded with the last change
};

}  // namespace coord::service::zookeeper
