// Changes of the tree of nodes. A TreeWriter makes one revision: it buffers the nodes that it has
// touched, so operations see earlier ones, and a write that fails leaves nothing behind.
#pragma once

#include <cstddef>
#include <cstdint>
#include <forward_list>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "service/state/keys/keyspace.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

// Every revision needs a change of a key. This one, which is empty, is put by a write that changes
// nodes but none of their keys: it sets an ACL, or creates and deletes the same node.
inline constexpr std::string_view kTreeRevisionKey = kNodeKeyPrefix;

class TreeWriter final {
 public:
  struct Parts {
    TableWriter& tables;
    Keyspace& keys;
    Nodes& nodes;
    StateObserver& observer;
  };
  struct Request {
    capnp::List<schema::TreeOperation>::Reader operations;
    AclCaller caller;
    LeaseId session;  // must exist
    std::uint64_t time_ms;
  };

  // Use it for one of the three kinds of work below, once.
  explicit TreeWriter(const Parts& parts);

  // Applies Write.tree. Errors: kTooManyOperations, kUnsupported, and those of
  // Keyspace::check_atomic_bytes(). Throws kj::Exception, without any effect, if it is malformed.
  Result<TreeResult> write(const Request& request);

  // Applies Command.sweepNodes.
  void sweep(std::uint64_t time_ms);

  // Removes the node of an ended session's key, which the caller erases. Call finish() after the
  // last one, instead of Keyspace::finish().
  void remove_ephemeral(std::string_view key);
  void finish();

 private:
  using Operation = schema::TreeOperation::Reader;

  // A path that the write has looked up.
  struct Entry {
    std::string_view path;           // its key in `entries_`
    std::optional<NodeRecord> node;  // its ACL is in `acls_`
    bool existed = false;            // before this write
    std::optional<std::uint64_t> stored_due_ms;
    bool changed = false;
    bool removed = false;                  // at some point; it may have been created again
    std::optional<std::string_view> data;  // to be put; a view into the request
    std::string key;                       // set when it is written, and needed until finish()
  };

  Result<NodeError> run(const Request& request, Operation operation, NodeResult& result);
  NodeError create(const Request& request, Operation operation, NodeResult& result);
  NodeError erase(const Request& request, Operation operation);
  NodeError set_data(const Request& request, Operation operation, NodeResult& result);
  NodeError set_acl(const Request& request, Operation operation, NodeResult& result);
  NodeError check(const Request& request, Operation operation);

  Entry& entry(std::string_view path);
  NodeError check_access(const Request& request, const Entry& at, std::uint32_t permission);
  std::string_view keep_acl(std::string acl);
  void assign_data(const Request& request, Operation operation, Entry& at);
  void remove(Entry& at);
  void note_children_changed(Entry& parent);
  void write_keys();
  void write_record(const Entry& at, std::string& buffer);

  const Parts parts_;
  const std::int64_t zxid_;
  TreeRecord totals_;
  std::map<std::string, Entry, std::less<>> entries_;
  std::forward_list<std::string> acls_;  // copies, because a write to a table ends its views
  std::vector<NodeEvent> events_;
  std::size_t bytes_ = 0;  // the work so far, in the unit of change_cost()
};

}  // namespace coord::service
