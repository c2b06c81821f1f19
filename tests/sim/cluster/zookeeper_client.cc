#include "tests/sim/cluster/zookeeper_client.h"

#include <algorithm>
#include <deque>
#include <optional>
#include <set>
#include <utility>

#include "service/zookeeper/replies.h"
#include "tests/sim/cluster/member.h"
#include "tests/sim/cluster/zookeeper_watches.h"

namespace coord::sim::cluster {

namespace {

namespace zk = service::zookeeper;

constexpr std::int32_t kSessionTimeoutMs = 4000;
constexpr kj::Duration kHandshakeTimeout = kSessionTimeoutMs / 3 * kj::MILLISECONDS;
constexpr kj::Duration kReplyTimeout = kSessionTimeoutMs * 2 / 3 * kj::MILLISECONDS;
// How long a session must last after an answered request was sent: the silence after which clients
// give up, less what a leader's fast clock takes from the timeout.
constexpr Duration kSessionAssured = milliseconds(kSessionTimeoutMs * 58 / 100);

struct NodeCall {
  zk::Op op = zk::Op::kPing;
  std::string path = {};
  std::string value = {};     // only writes have one
  std::int32_t version = -1;  // that setData expects
  bool watch = false;
  bool synced = false;  // a read that follows a sync
  // Set when it is queued.
  std::int32_t xid = 0;
  Instant sent = {};
  Revision seen = {};  // the reply must not be older
  std::optional<HistoryEntry> entry = {};
};

Revision read_zxid(zk::JuteReader& in) {
  return Revision(static_cast<std::uint64_t>(in.int64()));
}

// Reads the start of a Stat.
KeyValue read_node(zk::JuteReader& in, const std::string& path, std::string_view data) {
  KeyValue node;
  node.key = key_of_node(path);
  node.value = data;
  node.create_revision = read_zxid(in);
  node.mod_revision = read_zxid(in);
  in.raw(2 * sizeof(std::int64_t));  // the times
  node.version = static_cast<std::uint64_t>(in.int32()) + 1;
  return node;
}

class ZooKeeperSession {
 public:
  ZooKeeperSession(ClientHost& host, const ZooKeeperCluster& cluster)
      : host_(host), cluster_(cluster) {}
  ~ZooKeeperSession() noexcept {}

  rpc::Task<void> run() {
    Host member = static_cast<Host>(rng_.below(cluster_.members()));
    while (!over_) {
      member = member % cluster_.members() + 1;
      co_await use_member(member).promise().catch_([this](kj::Exception&& exception) {
        simulation_.log_event("session {} is disconnected: {}", id_,
                              exception.getDescription().cStr());
      });
      drop_connection();
      if (!co_await host_.think(milliseconds(30))) break;
    }
  }

  // Keeps the belief in an abandoned session for as long as it is justified.
  kj::Promise<void> linger() { return host_.timer().afterDelay(kReplyTimeout); }

 private:
  // --- The connection ---

  // Throws if the connection breaks or is silent.
  rpc::Task<void> use_member(Host member) {
    co_await host_.timer().timeoutAfter(kHandshakeTimeout, shake_hands(member).promise());
    if (over_) co_return;
    if (cluster_.needs_login) queue({.op = zk::Op::kAuth});
    queue({.op = zk::Op::kSetWatches});
    while (true) {
      co_await flush();
      // Leaves with requests in flight, which then race with the next connection's.
      if (rng_.chance(1, 40)) co_return;
      while (!calls_.empty()) {
        const std::string packet =
            co_await host_.timer().timeoutAfter(kReplyTimeout, receive().promise());
        on_packet(packet);
      }
      const bool goes_on = co_await host_.think(milliseconds(rng_.chance(1, 20) ? 600 : 60));
      over_ = over_ || !goes_on || rng_.chance(1, 150);
      if (over_) co_return;
      if (host_.may_begin()) draw_pipeline();
    }
  }

  rpc::Task<void> shake_hands(Host member) {
    stream_ = co_await host_.dial(member);
    zk::JuteWriter out(output_);
    const std::size_t start = out.begin_buffer();
    out.int32(0).int64(static_cast<std::int64_t>(zxid_.value())).int32(kSessionTimeoutMs);
    out.int64(static_cast<std::int64_t>(id_.value())).string(password_).end_buffer(start);
    co_await flush();
    const std::string packet = co_await receive();
    zk::JuteReader in(packet);
    in.raw(2 * sizeof(std::int32_t));  // the protocol's version and the timeout
    const LeaseId granted(static_cast<std::uint64_t>(in.int64()));
    if (granted.is_zero()) co_return on_ended();
    if (!id_.is_zero() && granted != id_) fail("was replaced by another");
    id_ = granted;
    password_ = in.string();
    simulation_.log_event("client {} has session {} at {}", host_.host(), id_,
                          Member::name(member));
  }

  rpc::Task<void> flush() {
    const std::string bytes = std::exchange(output_, {});
    co_await stream_->write(bytes.data(), bytes.size());
  }

  rpc::Task<std::string> receive() {
    std::string bytes(sizeof(std::int32_t), '\0');
    co_await stream_->read(bytes.data(), bytes.size());
    bytes.resize(static_cast<std::size_t>(zk::JuteReader(bytes).int32()));
    co_await stream_->read(bytes.data(), bytes.size());
    co_return bytes;
  }

  void drop_connection() {
    stream_ = nullptr;
    Error lost = make_error(ErrorCode::kConnectionLost, "no reply");
    lost.outcome = Outcome::kUnknown;
    for (NodeCall& call : calls_) {
      if (!call.value.empty()) {
        checker_.wrote(call.value, call.seen, lost);
        in_doubt_.push_back(call);
      } else if (call.entry) {
        call.entry->failed();
      }
    }
    calls_.clear();
  }

  // --- Requests ---

  void draw_pipeline() {
    if (!has_node_) return queue_write(zk::Op::kCreate2, own_node());
    if (rng_.chance(1, 10)) return queue({.op = zk::Op::kPing});
    for (std::uint64_t left = 1 + rng_.below(6); left > 0; --left) draw_call();
    if (!rng_.chance(1, 150)) return;
    over_ = true;
    assured_until_ = {};
    queue({.op = zk::Op::kCloseSession});
  }

  void draw_call() {
    const std::uint64_t kind = rng_.below(10);
    if (kind < 3) return queue_write(zk::Op::kSetData, own_node());
    if (kind == 3) return queue({.op = zk::Op::kGetChildren, .path = "/", .watch = true});
    if (kind == 4) {
      const auto nodes = truth_.range(key_of_node(kEphemeralNode), zxid_);
      if (nodes.empty()) return;
      const std::string& key = nodes[rng_.below(nodes.size())].key;
      return queue({.op = zk::Op::kGetData, .path = key.substr(key.rfind('/')), .watch = true});
    }
    std::string name = register_key(++*cluster_.register_uses);
    std::erase(name, '/');
    const std::string path = kAnyNode + name;
    if (kind == 5) return queue({.op = zk::Op::kExists, .path = path, .watch = true});
    if (kind == 6) {
      queue({.op = zk::Op::kSync, .path = path});
      return queue({.op = zk::Op::kGetData, .path = path, .synced = true});
    }
    const auto known = truth_.at(key_of_node(path), zxid_);
    if (!known) return queue_write(zk::Op::kCreate2, path);
    queue_write(zk::Op::kSetData, path,
                kind == 7 ? static_cast<std::int32_t>(known->version - 1) : -1);
  }

  void queue_write(zk::Op op, const std::string& path, std::int32_t version = -1) {
    queue({.op = op, .path = path, .value = checker_.unique_value(), .version = version});
  }

  void queue(NodeCall call) {
    call.xid = call.op == zk::Op::kPing ? -2 : call.op == zk::Op::kAuth ? -4 : ++xid_;
    call.sent = simulation_.now();
    if (call.synced || !call.value.empty()) {
      call.seen = checker_.seen();
      // The history of an ephemeral node would be long, and has a single writer.
      if (call.path != own_node())
        call.entry.emplace(checker_, call.path, host_.host(), model(call));
    }
    encode(call);
    calls_.push_back(std::move(call));
  }

  // A create is a compare-and-swap that expects no node.
  static Request model(const NodeCall& call) {
    if (call.value.empty()) return {.op = Op::kGet};
    const bool compares = call.op == zk::Op::kCreate2 || call.version >= 0;
    return {.op = compares ? Op::kCompareAndSwap : Op::kPut,
            .value = number_of(call.value),
            .expected_version = static_cast<std::uint64_t>(call.version + 1)};
  }

  void encode(const NodeCall& call) {
    constexpr std::int32_t kAllPermissions = 31;
    zk::JuteWriter out(output_);
    const std::size_t start = out.begin_buffer();
    out.int32(call.xid).int32(static_cast<std::int32_t>(call.op));
    if (!call.path.empty()) out.string(call.path);
    if (call.op == zk::Op::kCreate2) {
      out.string(call.value).count(1).int32(kAllPermissions).string("world").string("anyone");
      out.int32(call.path == own_node() ? 1 : 0);  // ephemeral or persistent
    } else if (call.op == zk::Op::kSetData) {
      out.string(call.value).int32(call.version);
    } else if (call.op == zk::Op::kSetWatches) {
      watches_.encode(out.int64(static_cast<std::int64_t>(zxid_.value())));
    } else if (call.op == zk::Op::kAuth) {
      out.int32(0).string("digest").string(fmt::format("{0}:{0}", kAdministrator));
    } else if (call.watch || call.synced) {
      out.boolean(call.watch);
    }
    out.end_buffer(start);
  }

  // --- Replies ---

  void on_packet(std::string_view packet) {
    zk::JuteReader in(packet);
    const std::int32_t xid = in.int32();
    const Revision zxid = read_zxid(in);
    const auto code = static_cast<zk::Code>(in.int32());
    if (xid == -1) return on_event(in);
    if (xid == -2 && calls_.front().op != zk::Op::kPing) return;  // sent while a request waits
    NodeCall call = std::move(calls_.front());
    calls_.pop_front();
    simulation_.log_event("session {}: operation {} '{}' {} gives {} at revision {}", id_,
                          static_cast<int>(call.op), call.path, call.value, static_cast<int>(code),
                          zxid);
    if (xid != call.xid) return fail("got a reply out of order");
    if (code != zk::Code::kOk && code != refusal_of(call)) return fail("got an unexpected error");
    if (call.op == zk::Op::kAuth) return;
    if (call.op == zk::Op::kCloseSession) return on_ended();
    if (!over_) believe_until(call.sent + kSessionAssured);
    if (call.op == zk::Op::kPing) return;
    if (call.op == zk::Op::kSetWatches) settle_doubts();
    if (zxid < std::max(zxid_, floor_)) fail("got a reply that is older than what it had seen");
    zxid_ = zxid;
    watches_.reached(zxid);
    const bool done = code == zk::Code::kOk;
    if (call.watch && (done || call.op == zk::Op::kExists)) watches_.add(call.path, zxid);
    if (!call.value.empty()) done ? on_written(call, in) : on_refused(call);
    if (call.op == zk::Op::kGetData) on_data(call, done, in);
    if (call.op == zk::Op::kGetChildren) on_children(in);
    if (!in.ok()) fail("got a short reply");
  }

  static zk::Code refusal_of(const NodeCall& call) {
    if (call.op == zk::Op::kCreate2) return zk::Code::kNodeExists;
    if (call.op == zk::Op::kGetData || call.op == zk::Op::kExists) return zk::Code::kNoNode;
    return call.version >= 0 ? zk::Code::kBadVersion : zk::Code::kOk;
  }

  void on_event(zk::JuteReader& in) {
    const std::int32_t type = in.int32();
    in.int32();  // the connection's state
    const std::string path(in.string());
    const bool restoring = calls_.front().op == zk::Op::kSetWatches;
    simulation_.log_event("session {}: event {} of '{}'{}", id_, type, path,
                          restoring ? ", after a reconnect" : "");
    floor_ = std::max(floor_, watches_.event(path, type, restoring));
  }

  void on_written(NodeCall& call, zk::JuteReader& in) {
    if (call.op == zk::Op::kCreate2) in.string();
    const KeyValue node = read_node(in, call.path, call.value);
    checker_.wrote(call.value, call.seen, zxid_);
    checker_.read_past(node.key, zxid_, node);
    if (call.entry) call.entry->answered({.done = true, .object = object_of(node)});
    has_node_ = has_node_ || call.path == own_node();
    ++host_.acknowledged_puts;
  }

  void on_refused(NodeCall& call) {
    checker_.wrote(call.value, call.seen, make_error(ErrorCode::kStaleToken, "it was refused"));
    const auto node = truth_.at(key_of_node(call.path), zxid_);
    if (!node || !call.entry) return fail("had a write refused without a conflict");
    call.entry->answered({.done = false, .object = {node->version, number_of(node->value)}});
  }

  void on_data(NodeCall& call, bool found, zk::JuteReader& in) {
    std::optional<KeyValue> node;
    if (found) node = read_node(in, call.path, in.string());
    checker_.read(key_of_node(call.path), call.seen, zxid_, node);
    if (call.entry) call.entry->answered({.done = true, .object = object_of(node)});
  }

  void on_children(zk::JuteReader& in) {
    std::multiset<std::string> listed, expected{key_of_node("/zookeeper")};
    for (std::size_t left = in.count(1); left > 0; --left) {
      listed.insert(key_of_node("/").append(in.string()));
    }
    for (const auto& node : truth_.range(key_of_node(kAnyNode), zxid_)) expected.insert(node.key);
    if (listed != expected) fail("got a wrong list of children");
  }

  // --- The session ---

  // Once the session has moved or ended, a prefix of its unanswered writes has been applied, in
  // order, and the rest never will be.
  void settle_doubts() {
    bool has_gap = false;
    Revision previous = zxid_;
    for (NodeCall& call : in_doubt_) {
      const auto written = truth_.written(call.value);
      if (written.empty()) {
        checker_.wrote(call.value, {}, make_error(ErrorCode::kCancelled, "its session had moved"));
        if (call.entry) call.entry->failed();
        has_gap = has_gap || model(call).op == Op::kPut;
        continue;
      }
      if (has_gap || written[0] <= previous) fail("had its writes applied out of order");
      previous = written[0];
      has_node_ = has_node_ || call.path == own_node();
    }
    floor_ = std::max(floor_, previous);
    in_doubt_.clear();
  }

  void believe_until(Instant end) {
    assured_until_ = end;
    const auto believes = [this] { return simulation_.now() < assured_until_; };
    if (believes() && truth_.has_ended(id_)) fail("was served although it has ended");
    if (!belief_) belief_.emplace(host_.holder_checker(), "", id_, believes);
  }

  void on_ended() {
    simulation_.log_event("session {} has ended", id_);
    over_ = true;
    // A session that waits for its login has not been granted yet.
    if (belief_ && !truth_.has_ended(id_)) fail("was reported as ended, but is alive");
    if (truth_.at(key_of_node(own_node()), truth_.newest())) fail("left its ephemeral node");
    settle_doubts();
  }

  std::string own_node() const { return fmt::format("{}{}", kEphemeralNode, id_); }
  void fail(const char* what) { simulation_.fail("ZooKeeper session {} {}", id_, what); }

  ClientHost& host_;
  const ZooKeeperCluster cluster_;
  Simulation& simulation_ = host_.simulation();
  const Truth& truth_ = host_.truth();
  Checker& checker_ = host_.checker();
  Prng& rng_ = host_.rng();

  LeaseId id_;
  std::string password_ = std::string(16, '\0');
  bool over_ = false;      // it has ended, or is being closed or abandoned
  bool has_node_ = false;  // own_node() has been created
  Instant assured_until_{};
  std::optional<HolderChecker::Belief> belief_;  // from the first reply on
  Revision zxid_;                                // of the newest reply
  Revision floor_;  // of events and unanswered writes, which later replies must show
  NodeWatches watches_{simulation_, truth_};

  kj::Own<kj::AsyncIoStream> stream_;
  std::string output_;
  std::int32_t xid_ = 0;
  std::deque<NodeCall> calls_;     // in flight
  std::deque<NodeCall> in_doubt_;  // writes that were in flight when their connection ended
};

}  // namespace

rpc::Task<void> use_zookeeper(ClientHost& host, ZooKeeperCluster cluster) {
  while (true) {
    if (!co_await host.think(milliseconds(100))) break;
    // A session that began before access control would have no owner.
    if (cluster.needs_login && !host.truth().access_control) continue;
    auto session = kj::heap<ZooKeeperSession>(host, cluster);
    co_await session->run();
    auto lingering = session->linger();
    host.begin(lingering.attach(kj::mv(session)));
  }
}

}  // namespace coord::sim::cluster
