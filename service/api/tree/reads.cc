// Tree.read: reads nodes from this member's state, and sets their watches in the same step.
#include <capnp/orphan.h>

#include <algorithm>
#include <array>
#include <optional>
#include <string>
#include <string_view>

#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/tree/hub.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

// Of one listing, and of one multi, which is read in one turn.
constexpr std::size_t kNamesBytesMax = 64 * limits::kMiB;
constexpr std::size_t kMultiBytesMax = 16 * limits::kMiB;
constexpr std::size_t kBytesPerName = 16;  // in a response, beyond its text
// After that many, a listing is read in one turn.
constexpr int kListingRestartsMax = 2;
// The quotas on watches are for each member, and a failover brings those of other members here.
constexpr std::uint64_t kRestoredQuotaFactor = 3;

static_assert(NodeWatchKind::kData == 1 << WatchTable::kData &&
              NodeWatchKind::kChildren == 1 << WatchTable::kChildren &&
              NodeWatchKind::kPersistent == 1 << WatchTable::kPersistent &&
              NodeWatchKind::kRecursive == 1 << WatchTable::kRecursive);

using NodeRead = schema::TreeRead::Reader;
using NodeReadResult = schema::TreeReadResult::Builder;

// What the rules say about a read. One that names several nodes is checked for each instead.
Status check_rules(const Gate& gate, const Caller& caller, NodeRead read) {
  switch (read.which()) {
    case schema::TreeRead::EXISTS:
      return gate.may_read_node(caller, view(read.getPath()), {.only_stat = true});
    case schema::TreeRead::DATA:
    case schema::TreeRead::ACL:
      return gate.may_read_node(caller, view(read.getPath()));
    case schema::TreeRead::CHILDREN:
    case schema::TreeRead::DESCENDANTS:
      return gate.may_read_node(caller, view(read.getPath()), {.descendants = true});
    case schema::TreeRead::ADD_WATCH:
      return gate.may_read_node(caller, view(read.getPath()),
                                {.descendants = read.getAddWatch() == NodeWatchKind::kRecursive});
    case schema::TreeRead::EPHEMERALS:
      return gate.may_use(caller, LeaseId(read.getEphemerals()));
    case schema::TreeRead::MULTI:
    case schema::TreeRead::SET_WATCHES:
    case schema::TreeRead::CHECK_WATCHES:  // these two show only what the connection has set
    case schema::TreeRead::REMOVE_WATCHES:
      break;
  }
  return Status::success();
}

// ClickHouse reads these outside its chroot, to find out whether the server is its own Keeper, and
// fails on any error but "no node". A user without the right gets that even if the node exists.
bool is_keeper_probe(NodeRead read) {
  constexpr std::array<std::string_view, 4> kProbes = {
      "/keeper/api_version", "/keeper/availability_zone", "/keeper/feature_flags",
      "/keeper/max_request_size"};
  return read.isData() && std::ranges::contains(kProbes, view(read.getPath()));
}

bool may_lack_rights(const Gate& gate, const Caller& caller,
                     capnp::List<schema::TreeRead>::Reader reads) {
  for (const NodeRead read : reads) {
    if (may_lack_right(gate, caller, read)) return true;
  }
  return false;
}

// The reads of one call. Each sees one revision, but later ones may see newer ones.
class NodeReads {
 public:
  NodeReads(Context& api, TreeConnection& feed, CallerPtr caller,
            capnp::List<schema::TreeRead>::Reader reads,
            capnp::List<schema::TreeReadResult>::Builder results)
      : api_(api), feed_(feed), caller_(std::move(caller)), reads_(reads), results_(results) {}

  // Skips all other reads.
  void select(unsigned index) {
    answered_ = index;
    end_ = index + 1;
  }

  Scheduler::Slice advance(Lane lane) {
    small_ = lane == Lane::kSmall;
    records_ = 0;
    slice_bytes_ = 0;
    while (!done() && has_budget()) {
      const NodeRead read = reads_[answered_];
      NodeReadResult out = results_[answered_];
      const std::optional<NodeError> error = run(read, out);
      if (!error) break;
      out.setError(*error);
      out.setRevision(api_.deps.state.revision().value());
      api_.activity->count_node_read(caller_, read, read_bytes_);
      response_bytes_ += std::exchange(read_bytes_, 0);
      progress_ = {};
      ++answered_;
    }
    return {.done = done(),
            .records = records_,
            .bytes = slice_bytes_,
            .bytes_held = response_bytes_ + read_bytes_};
  }

  unsigned answered() const { return answered_; }

 private:
  // A read's error, or nothing if it needs another slice.
  using Step = std::optional<NodeError>;

  // Of the read that is unfinished.
  struct Progress {
    std::string names = {};  // each followed by a zero byte
    unsigned count = 0;      // of those, of restored watches, or of prefetched nodes
    std::string last = {};   // the last name that was visited
    std::int64_t version = 0;
    std::size_t fetched_bytes = 0;
    int restarts = 0;
    Nodes::Descendants descendants = {};
  };

  bool done() const {
    return answered_ == end_ || !feed_.status().ok() ||
           response_bytes_ >= api_.options.limits.response_bytes_max;
  }
  bool has_budget() const {
    if (records_ > 0 && api_.scheduler.timer().is_over()) return false;
    if (small_) return records_ < Scheduler::kSmallRecords && slice_bytes_ < Scheduler::kSmallBytes;
    return records_ + slice_bytes_ / Scheduler::kBytesPerRecord <
           api_.options.limits.scan_keys_per_slice;
  }
  void add_bytes(std::size_t bytes) {
    read_bytes_ += bytes;
    slice_bytes_ += bytes;
  }
  const Nodes& nodes() const { return api_.deps.state.nodes(); }

  // Each slice of a read begins here, so the rights are those of its last.
  Step run(NodeRead read, NodeReadResult out) {
    ++records_;
    if (Gate& gate = api_.gate; gate.enabled()) {
      const Status allowed = check_rules(gate, *caller_, read);
      if (!allowed.ok() && is_keeper_probe(read)) return NodeError::NO_NODE;
      if (!gate.record(*caller_, kTreeReadMethod, allowed).ok()) return NodeError::NO_AUTH;
    }
    const std::string_view path = view(read.getPath());
    switch (read.which()) {
      case schema::TreeRead::EXISTS:
      case schema::TreeRead::DATA:
      case schema::TreeRead::CHILDREN:
      case schema::TreeRead::ACL:
      case schema::TreeRead::DESCENDANTS:
        return read_node(read, path, out);
      case schema::TreeRead::EPHEMERALS:
        return list_ephemerals(LeaseId(read.getEphemerals()), path, out);
      case schema::TreeRead::MULTI:
        return read_multi(read.getMulti(), out);
      case schema::TreeRead::ADD_WATCH:
        if (read.getAddWatch() == NodeWatchKind::kRecursive) {
          return watch(WatchTable::kRecursive, path);
        }
        if (read.getAddWatch() != NodeWatchKind::kPersistent) break;
        return watch(WatchTable::kPersistent, path);
      case schema::TreeRead::CHECK_WATCHES:
      case schema::TreeRead::REMOVE_WATCHES:
        return find_watches(read, path);
      case schema::TreeRead::SET_WATCHES:
        return restore_watches(read.getSetWatches());
    }
    return NodeError::BAD_ARGUMENTS;
  }

  Step read_node(NodeRead read, std::string_view path, NodeReadResult out) {
    const std::optional<NodeRecord> node = nodes().find(path);
    if (!node) {
      if (read.isExists() && path.contains('\0')) return NodeError::BAD_ARGUMENTS;
      const bool is_watched = read.isExists() && read.getWatch();
      const NodeError error = is_watched ? watch(WatchTable::kData, path) : NodeError::NONE;
      return error == NodeError::NONE ? NodeError::NO_NODE : error;
    }
    records_ += node->acl.size() / kAclBytesPerRecord;
    const std::uint32_t needed =
        NodePermission::kRead | (read.isAcl() ? NodePermission::kAdmin : 0);
    if (!acl_admits(api_, *caller_, node->acl, needed)) return NodeError::NO_AUTH;
    Step step = NodeError::NONE;
    if (read.isData()) step = read_data(path, *node, out);
    if (read.isChildren()) step = list_children(path, *node, out);
    if (read.isDescendants()) step = count_descendants(path, out);
    if (read.isAcl()) read_acl(*node, out);
    if (step != NodeError::NONE) return step;
    encode(node->stat(), out.initStat());
    if (!read.getWatch() || read.isAcl() || read.isDescendants()) return NodeError::NONE;
    return watch(read.isChildren() ? WatchTable::kChildren : WatchTable::kData, path);
  }

  Step read_data(std::string_view path, const NodeRecord& node, NodeReadResult out) {
    if (small_ && node.data_bytes > Scheduler::kSmallBytes) return std::nullopt;
    add_bytes(node.data_bytes);
    out.setNullData(node.null_data);
    if (node.data_bytes > 0) out.setData(to_data(nodes().data(path, node)));
    return NodeError::NONE;
  }

  // A digest is a fast hash of a password, so only callers that may change the ACL see it.
  void read_acl(const NodeRecord& node, NodeReadResult out) {
    const bool shows_digests = acl_admits(api_, *caller_, node.acl, NodePermission::kAdmin);
    const std::vector<AclEntry> entries = decode_acl(node.acl);
    auto list = out.initAcl(list_size(entries.size()));
    for (unsigned i = 0; i < list.size(); ++i) {
      std::string id(entries[i].id);
      if (entries[i].scheme == "digest" && !shows_digests) id = id.substr(0, id.find(':')) + ":x";
      list[i].setPermissions(entries[i].permissions);
      list[i].setScheme(to_data(entries[i].scheme));
      list[i].setId(to_data(id));
    }
    add_bytes(node.acl.size() + entries.size() * 2 * kBytesPerName);
  }

  Step count_descendants(std::string_view path, NodeReadResult out) {
    const std::size_t max =
        small_ ? Scheduler::kSmallRecords : api_.options.limits.scan_keys_per_slice;
    Nodes::Descendants& so_far = progress_.descendants;
    const std::uint64_t before = so_far.count;
    const bool complete = nodes().count_descendants(path, max, so_far);
    records_ += std::min<std::uint64_t>(so_far.count - before, max);
    if (!complete) return std::nullopt;
    out.setCount(so_far.count);
    return NodeError::NONE;
  }

  // A multi-read takes one turn, so it must not wait for the disk. Returns false if the slice is
  // over.
  bool prefetch(capnp::List<schema::TreeRead>::Reader reads) {
    while (progress_.count < reads.size() && progress_.fetched_bytes < kMultiBytesMax) {
      const NodeRead read = reads[progress_.count++];
      const auto node = nodes().find(view(read.getPath()));
      if (node && read.isData() && node->data_bytes > 0)
        progress_.fetched_bytes += nodes().data(view(read.getPath()), *node).size();
      if (api_.scheduler.timer().is_over()) return false;
    }
    progress_ = {};
    return true;
  }

  Step read_multi(capnp::List<schema::TreeRead>::Reader reads, NodeReadResult out) {
    if (reads.size() > limits::kTreeOperationsMax) return NodeError::BAD_ARGUMENTS;
    if (small_ || !prefetch(reads)) return std::nullopt;
    in_multi_ = true;
    auto results = out.initMulti(reads.size());
    for (unsigned i = 0; i < reads.size(); ++i) {
      NodeError error = NodeError::BAD_ARGUMENTS;
      if (reads[i].isData() || reads[i].isChildren()) {
        error = is_too_large() ? NodeError::LIMIT_REACHED : run(reads[i], results[i]).value();
      }
      results[i].setError(error);
      progress_ = {};
    }
    in_multi_ = false;
    return NodeError::NONE;
  }

  // --- Listings ----------------------------------------------------------------------------------

  Step list_children(std::string_view path, const NodeRecord& node, NodeReadResult out) {
    const std::string after = resume_listing(node.pzxid);
    const bool complete = nodes().visit_children(path, after, [this](std::string_view name) {
      add_name(name);
      return passed(name);
    });
    return end_slice(complete, out);
  }

  // No write of the session runs between the slices, so its nodes can only become fewer.
  Step list_ephemerals(LeaseId session, std::string_view prefix, NodeReadResult out) {
    constexpr std::size_t kKeysPerStep = 64;
    const State& state = api_.deps.state;
    const auto lease = state.lease_without_locks(session);
    if (!lease) return NodeError::NONE;
    const std::string wanted = node_key(prefix.empty() ? kRootPath : prefix);
    resume_listing(static_cast<std::int64_t>(lease->attached_keys));
    for (;;) {
      const auto keys = state.lease_keys(session, kKeysPerStep,
                                         progress_.last.empty() ? wanted : progress_.last + '\0');
      for (const std::string& key : keys) {
        if (!key.starts_with(wanted) || !is_node_key(key)) return end_slice(true, out);
        if (api_.gate.may_read_node(*caller_, node_path(key)).ok()) add_name(node_path(key));
        if (!passed(key)) return end_slice(false, out);
      }
      if (keys.size() < kKeysPerStep) return end_slice(true, out);
    }
  }

  // Returns the name after which to go on. Begins again if the version has changed.
  std::string resume_listing(std::int64_t version) {
    if (!progress_.last.empty() && progress_.version != version) {
      progress_ = {.restarts = progress_.restarts + 1};
      read_bytes_ = 0;
    }
    progress_.version = version;
    return progress_.last;
  }

  void add_name(std::string_view name) {
    progress_.names.append(name).push_back('\0');
    ++progress_.count;
    add_bytes(name.size() + kBytesPerName);
  }

  // Returns whether this slice goes on.
  bool passed(std::string_view name) {
    ++records_;
    progress_.last = name;
    return !is_too_large() &&
           (in_multi_ || progress_.restarts >= kListingRestartsMax || has_budget());
  }

  bool is_too_large() const { return read_bytes_ > (in_multi_ ? kMultiBytesMax : kNamesBytesMax); }

  Step end_slice(bool complete, NodeReadResult out) {
    if (is_too_large()) return NodeError::LIMIT_REACHED;
    if (!complete) return std::nullopt;
    auto list = out.initNames(progress_.count);
    const char* next = progress_.names.data();
    for (unsigned i = 0; i < list.size(); ++i) {
      const std::string_view name(next);
      list.set(i, to_data(name));
      next += name.size() + 1;
    }
    return NodeError::NONE;
  }

  // --- Watches -----------------------------------------------------------------------------------

  NodeError watch(WatchTable::Kind kind, std::string_view path) {
    if (path.size() > limits::kNodePathBytesMax) return NodeError::BAD_ARGUMENTS;
    const std::uint64_t factor = reads_[answered_].isSetWatches() ? kRestoredQuotaFactor : 1;
    const bool added =
        api_.tree->watches().add(feed_.watcher(), kind, path, caller_->account, factor);
    return added ? NodeError::NONE : NodeError::LIMIT_REACHED;
  }

  NodeError find_watches(NodeRead read, std::string_view path) {
    const unsigned kinds = read.isCheckWatches() ? read.getCheckWatches() : read.getRemoveWatches();
    WatchTable& table = api_.tree->watches();
    NodeError error = NodeError::NO_WATCHER;
    for (unsigned bit = 0; bit < WatchTable::kKinds; ++bit) {
      const auto kind = static_cast<WatchTable::Kind>(bit);
      if ((kinds >> bit & 1) == 0 || !table.contains(feed_.watcher(), kind, path)) continue;
      if (read.isRemoveWatches()) table.remove(feed_.watcher(), kind, path);
      error = NodeError::NONE;
    }
    return error;
  }

  enum Restored : std::uint8_t { kOnData, kOnMissing, kOnChildren, kPersistent, kRecursive };

  Step restore_watches(schema::SetWatches::Reader set) {
    const std::array lists = {set.getData(), set.getExist(), set.getChildren(), set.getPersistent(),
                              set.getRecursive()};
    unsigned first = 0;
    for (unsigned list = 0; list < lists.size(); first += lists[list++].size()) {
      while (progress_.count < first + lists[list].size()) {
        const std::string_view path = view(lists[list][progress_.count++ - first]);
        ++records_;
        if (restore(static_cast<Restored>(list), path, set.getZxid()) == NodeError::LIMIT_REACHED) {
          // Clients ignore an error here, and would wait for the event forever.
          feed_.end(make_error(ErrorCode::kQuotaExceeded,
                               "a quota refuses the client's watches, so its session ends"));
        }
        if (!feed_.status().ok() || !has_budget()) return std::nullopt;
      }
    }
    return NodeError::NONE;
  }

  // Queues the event that the client has missed, or else sets the watch. So does a client that may
  // not see the event: it learns nothing, and later events are checked again.
  NodeError restore(Restored list, std::string_view path, std::int64_t seen) {
    if (list == kPersistent) return watch(WatchTable::kPersistent, path);
    if (list == kRecursive) return watch(WatchTable::kRecursive, path);
    const std::optional<NodeRecord> node = nodes().find(path);
    std::optional<NodeEventType> missed;
    if (!node) {
      if (list != kOnMissing) missed = NodeEventType::kDeleted;
    } else if (list == kOnMissing) {
      missed = NodeEventType::kCreated;
    } else if ((list == kOnData ? node->mzxid : node->pzxid) > seen) {
      missed = list == kOnData ? NodeEventType::kDataChanged : NodeEventType::kChildrenChanged;
    }
    if (missed) {
      const std::string_view acl = node ? node->acl : std::string_view();
      records_ += acl.size() / kAclBytesPerRecord;
      const TreeEvent event{api_.deps.state.revision(), *missed,
                            std::make_shared<std::string>(path), /*was_missed=*/true};
      if (feed_.offer(event, acl) || !feed_.status().ok()) return NodeError::NONE;
    }
    return watch(list == kOnChildren ? WatchTable::kChildren : WatchTable::kData, path);
  }

  Context& api_;
  TreeConnection& feed_;
  const CallerPtr caller_;
  const capnp::List<schema::TreeRead>::Reader reads_;
  capnp::List<schema::TreeReadResult>::Builder results_;
  unsigned end_ = reads_.size();
  unsigned answered_ = 0;
  std::size_t response_bytes_ = 0;  // of those
  std::size_t read_bytes_ = 0;      // of the next
  Progress progress_;
  bool in_multi_ = false;
  // Of the current slice.
  bool small_ = false;
  std::size_t records_ = 0;
  std::size_t slice_bytes_ = 0;
};

Status check_login(Gate& gate, const TreeConnection& feed, const Caller& caller) {
  if (!feed.status().ok() || !gate.enabled()) return feed.status();
  return gate.record(caller, kTreeReadMethod, gate.authenticate(caller));
}

// Whether this member may answer the connection from its own state now (P9).
Status check_current(Context& api, const TreeConnection& feed, const Caller& caller) {
  const Status age = api.gate.enabled() ? api.gate.check_rules_age() : Status::success();
  return age.ok() ? check_login(api.gate, feed, caller) : age;
}

}  // namespace

bool may_lack_right(const Gate& gate, const Caller& caller, NodeRead read) {
  if (read.isMulti()) return may_lack_rights(gate, caller, read.getMulti());
  return read.isSetWatches() || read.isEphemerals() || !check_rules(gate, caller, read).ok();
}

Result<std::size_t> read_at_once(Context& api, TreeConnection& feed, const CallerPtr& caller,
                                 capnp::List<schema::TreeRead>::Reader reads,
                                 capnp::List<schema::TreeReadResult>::Builder results,
                                 unsigned index) {
  // P9: the rules were current when the read was held, which is after it began.
  if (Status login = check_login(api.gate, feed, *caller); !login.ok()) return login.error();
  NodeReads reading(api, feed, caller, reads, results);
  reading.select(index);
  for (std::size_t bytes = 0;;) {
    const Scheduler::Slice slice = reading.advance(Lane::kLarge);
    bytes += std::max(slice.bytes, slice.records * kBytesPerName);
    if (slice.done) return bytes;
  }
}

rpc::Task<void> serve_tree_read(ApiConnection& connection, TreeReadCall call, CallerPtr caller) {
  Context& api = connection.api;
  TreeConnection& feed = *TreeConnection::of(connection.peer);
  const auto reads = call.getParams().getReads();
  Status status = api.validator.check_call_size(reads.size(), 0);
  if (!status.ok()) co_return refuse(api, call, status.error());
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  RequestTimer timer(api.requests, caller->author);
  if (api.gate.enabled() &&
      (!api.gate.check_rules_age().ok() || may_lack_rights(api.gate, *caller, reads))) {
    timer.enter(Stage::kReadBarrier);
    status = co_await api.gate.catch_up();
    if (!status.ok()) co_return refuse(api, call, status.error());
  }

  constexpr std::size_t kWordsPerResult = 40;  // with a stat and 150 bytes of data
  constexpr std::size_t kSpareWords = 64;      // a lone read of 500 bytes then needs one segment
  const capnp::MessageSize size{reads.size() * kWordsPerResult + kSpareWords, 0};
  auto out = call.getResults(size);
  NodeReads reading(api, feed, caller, reads, out.initResults(reads.size()));
  Status current;
  auto slice = [&](Lane lane) {
    timer.enter(Stage::kServing);
    current = check_current(api, feed, *caller);
    return current.ok() ? reading.advance(lane) : Scheduler::Slice{.records = 1};
  };
  timer.enter(Stage::kQueued);
  status = co_await api.scheduler.read(connection.flow, Lane::kSmall, deadline, std::ref(slice));
  if (status.ok()) status = current.ok() ? feed.status() : current;

  timer.add(Operation::kGet, reading.answered());
  if (reading.answered() < reads.size()) {
    auto results = out.disownResults();
    results.truncate(reading.answered());
    out.adoptResults(kj::mv(results));
  }
  // Reads that have set their watches must be answered. The next call gets the error.
  if (!status.ok() && reading.answered() == 0) api.fail(status.error(), out.initFailure());
}

}  // namespace coord::service
