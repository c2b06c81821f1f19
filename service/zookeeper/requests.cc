#include "service/zookeeper/requests.h"

#include <array>

#include "schema/codec.h"
#include "schema/limits.h"
#include "schema/tree.h"

namespace coord::service::zookeeper {

namespace {

using RequestKind = Request::Kind;

// The structs, pointers and padding that Cap'n Proto adds to a request's bytes.
constexpr std::size_t kRequestWeight = 128;
constexpr std::size_t kOperationWeight = 64;
constexpr std::size_t kAclEntryWeight = 32;
constexpr std::size_t kWatchWeight = 16;

constexpr std::size_t kAclEntryBytesMin = 12;
constexpr std::size_t kStringBytesMin = 4;

RequestKind kind_of(Op op) {
  switch (op) {
    case Op::kCreate:
    case Op::kCreate2:
    case Op::kCreateContainer:
    case Op::kCreateTtl:
    case Op::kDelete:
    case Op::kSetData:
    case Op::kSetAcl:
    case Op::kCheck:
    case Op::kMulti:
      return RequestKind::kWrite;
    case Op::kExists:
    case Op::kGetData:
    case Op::kGetAcl:
    case Op::kGetChildren:
    case Op::kGetChildren2:
    case Op::kMultiRead:
    case Op::kGetEphemerals:
    case Op::kGetAllChildrenNumber:
    case Op::kAddWatch:
    case Op::kCheckWatches:
    case Op::kRemoveWatches:
    case Op::kSetWatches:
    case Op::kSetWatches2:
      return RequestKind::kRead;
    case Op::kSync:
      return RequestKind::kSync;
    case Op::kPing:
      return RequestKind::kPing;
    case Op::kAuth:
    case Op::kSasl:
      return RequestKind::kAuth;
    case Op::kWhoAmI:
      return RequestKind::kWhoAmI;
    case Op::kCloseSession:
      return RequestKind::kClose;
    case Op::kReconfig:
      return RequestKind::kReconfig;
    case Op::kError:
      break;
  }
  return RequestKind::kUnknown;
}

bool is_create(Op op) {
  return op == Op::kCreate || op == Op::kCreate2 || op == Op::kCreateContainer ||
         op == Op::kCreateTtl;
}

bool manages_watch(Op op) {
  return op == Op::kAddWatch || op == Op::kCheckWatches || op == Op::kRemoveWatches;
}

bool is_set_watches(Op op) {
  return op == Op::kSetWatches || op == Op::kSetWatches2;
}

bool may_contain(Op multi, Op op) {
  if (multi == Op::kMultiRead) return op == Op::kGetData || op == Op::kGetChildren;
  return is_create(op) || op == Op::kDelete || op == Op::kSetData || op == Op::kCheck;
}

// The bits for addWatch's mode, or for the type in checkWatches and removeWatches. 0 if unknown.
std::uint8_t watch_kinds(Op op, std::int32_t number) {
  using Watch = NodeWatchKind;
  constexpr std::uint8_t kAny =
      Watch::kChildren | Watch::kData | Watch::kPersistent | Watch::kRecursive;
  constexpr std::array<std::uint8_t, 6> kTypes = {0,    Watch::kChildren,   Watch::kData,
                                                  kAny, Watch::kPersistent, Watch::kRecursive};
  constexpr std::array<std::uint8_t, 6> kModes = {Watch::kPersistent, Watch::kRecursive};
  const auto index = static_cast<std::size_t>(number);
  if (index >= kTypes.size()) return 0;
  return op == Op::kAddWatch ? kModes[index] : kTypes[index];
}

void skip_acl(JuteReader& in, NodeRequest& node) {
  node.acl_entries = in.count(kAclEntryBytesMin);
  const std::string_view start = in.rest();
  for (std::size_t i = 0; i < node.acl_entries; ++i) {
    in.int32();
    in.string();
    in.string();
  }
  node.acl = start.substr(0, start.size() - in.rest().size());
}

NodeRequest parse_node_request(Op op, JuteReader& in) {
  NodeRequest node{.op = op, .path = in.string()};
  if (op == Op::kGetData || op == Op::kExists || op == Op::kGetChildren ||
      op == Op::kGetChildren2) {
    node.watch = in.boolean();
  } else if (manages_watch(op)) {
    node.number = in.int32();
    if (watch_kinds(op, node.number) == 0) in.fail();
  } else if (kind_of(op) == RequestKind::kWrite) {
    if (is_create(op) || op == Op::kSetData) node.data = in.buffer();
    if (is_create(op) || op == Op::kSetAcl) skip_acl(in, node);
    node.number = in.int32();
    if (op == Op::kCreateTtl) node.ttl_ms = in.int64();
  }
  return node;
}

// These two add to the request's weight, and return whether its body is well-formed.
bool measure_nodes(Request& request) {
  request.operations = 0;
  NodeRequests nodes(request);
  while (const auto node = nodes.next()) {
    ++request.operations;
    request.weight += kOperationWeight + node->acl_entries * kAclEntryWeight;
  }
  return nodes.ok();
}

bool measure_watches(Request& request) {
  JuteReader in(request.body);
  in.int64();
  for (int lists = request.op == Op::kSetWatches ? 3 : 5; lists > 0; --lists) {
    for (std::size_t left = in.count(kStringBytesMin); left > 0; --left) {
      in.string();
      request.weight += kWatchWeight;
    }
  }
  return in.ok();
}

void translate_write(const NodeRequest& node, schema::TreeOperation::Builder out) {
  using Kind = schema::TreeOperation::Kind;
  out.setPath(to_data(node.path));
  if (is_create(node.op)) {
    out.setKind(Kind::CREATE);
    out.setFlags(node.number);
    out.setTtlMs(node.ttl_ms);
  } else {
    out.setKind(node.op == Op::kSetData  ? Kind::SET_DATA
                : node.op == Op::kDelete ? Kind::DELETE
                : node.op == Op::kCheck  ? Kind::CHECK
                                         : Kind::SET_ACL);
    out.setVersion(node.number);
  }
  if (node.data) out.setData(to_data(*node.data));
  out.setNullData(!node.data);
  if (node.acl_entries == 0) return;
  JuteReader in(node.acl);
  for (auto entry : out.initAcl(list_size(node.acl_entries))) {
    entry.setPermissions(static_cast<std::uint32_t>(in.int32()));
    entry.setScheme(to_data(in.string()));
    entry.setId(to_data(in.string()));
  }
}

void translate_read(const NodeRequest& node, std::uint64_t session, schema::TreeRead::Builder out) {
  const Op op = node.op;
  // ZooKeeper also finds its root under the empty path.
  const bool means_root = node.path.empty() && !manages_watch(op);
  out.setPath(to_data(means_root ? kRootPath : node.path));
  out.setWatch(node.watch);
  if (op == Op::kGetData) return out.setData();
  if (op == Op::kExists) return out.setExists();
  if (op == Op::kGetChildren || op == Op::kGetChildren2) return out.setChildren();
  if (op == Op::kGetAcl) return out.setAcl();
  if (op == Op::kGetAllChildrenNumber) return out.setDescendants();
  if (op == Op::kGetEphemerals) return out.setEphemerals(session);
  const std::uint8_t kinds = watch_kinds(op, node.number);
  if (op == Op::kAddWatch) return out.setAddWatch(kinds);
  if (op == Op::kCheckWatches) return out.setCheckWatches(kinds);
  out.setRemoveWatches(kinds);
}

void translate_watches(const Request& request, schema::SetWatches::Builder out) {
  JuteReader in(request.body);
  const auto count = [&in] { return list_size(in.count(kStringBytesMin)); };
  const auto fill = [&in](capnp::List<capnp::Data>::Builder paths) {
    for (unsigned i = 0; i < paths.size(); ++i) paths.set(i, to_data(in.string()));
  };
  out.setZxid(in.int64());
  fill(out.initData(count()));
  fill(out.initExist(count()));
  fill(out.initChildren(count()));
  if (request.op == Op::kSetWatches) return;
  fill(out.initPersistent(count()));
  fill(out.initRecursive(count()));
}

}  // namespace

std::optional<Handshake> parse_handshake(std::string_view packet) {
  JuteReader in(packet);
  in.int32();  // the protocol's version, which ZooKeeper ignores too
  Handshake handshake;
  handshake.last_zxid = in.int64();
  handshake.timeout_ms = in.int32();
  handshake.session = static_cast<std::uint64_t>(in.int64());
  handshake.password = in.string();
  handshake.has_read_only = !in.rest().empty();
  if (!in.ok()) return std::nullopt;
  return handshake;
}

std::optional<Request> parse_request(std::string_view packet) {
  JuteReader in(packet);
  Request request;
  request.xid = in.int32();
  request.op = static_cast<Op>(in.int32());
  if (!in.ok()) return std::nullopt;
  request.kind = kind_of(request.op);
  request.body = in.rest();
  request.weight = kRequestWeight + request.body.size();
  if (request.kind == RequestKind::kWrite || request.kind == RequestKind::kRead ||
      request.kind == RequestKind::kSync) {
    if (!(is_set_watches(request.op) ? measure_watches(request) : measure_nodes(request))) {
      request.kind = RequestKind::kMalformed;
    } else if (request.operations > limits::kTreeOperationsMax) {
      request.kind = RequestKind::kTooLarge;
    }
  }
  return request;
}

void translate(const Request& request, schema::Write::Builder out) {
  NodeRequests nodes(request);
  for (auto operation : out.initTree(request.operations)) translate_write(*nodes.next(), operation);
}

void translate(const Request& request, std::uint64_t session, schema::TreeRead::Builder out) {
  if (is_set_watches(request.op)) return translate_watches(request, out.initSetWatches());
  NodeRequests nodes(request);
  if (request.op != Op::kMultiRead) return translate_read(*nodes.next(), session, out);
  for (auto read : out.initMulti(request.operations)) {
    translate_read(*nodes.next(), session, read);
    read.setWatch(false);  // ZooKeeper ignores it here
  }
}

std::optional<NodeRequest> NodeRequests::next() {
  if (ended_) return std::nullopt;
  Op op = op_;
  if (op_ == Op::kMulti || op_ == Op::kMultiRead) {
    op = static_cast<Op>(in_.int32());
    ended_ = in_.boolean();
    in_.int32();  // an error, which only results have
    if (ended_) return std::nullopt;
    if (!may_contain(op_, op)) in_.fail();
  } else {
    ended_ = true;
  }
  NodeRequest node = parse_node_request(op, in_);
  if (!in_.ok()) return std::nullopt;
  return node;
}

std::optional<std::string_view> parse_sasl(const Request& request) {
  JuteReader in(request.body);
  const std::string_view token = in.string();
  return in.ok() ? std::optional(token) : std::nullopt;
}

AuthRequest parse_auth(const Request& request) {
  JuteReader in(request.body);
  in.int32();  // a type, which is always 0
  const AuthRequest auth{.scheme = in.string(), .credentials = in.string()};
  return in.ok() ? auth : AuthRequest{};
}

}  // namespace coord::service::zookeeper
