#include "service/zookeeper/replies.h"

#include "schema/codec.h"
#include "schema/tree.h"

namespace coord::service::zookeeper {

namespace {

constexpr std::int32_t kEventXid = -1;
constexpr std::int32_t kPingXid = -2;
constexpr std::int64_t kNoZxid = -1;
constexpr std::int32_t kStateConnected = 3;

Code node_code(NodeError error) {
  switch (error) {
    case NodeError::NONE:
      return Code::kOk;
    case NodeError::BAD_ARGUMENTS:
      return Code::kBadArguments;
    case NodeError::NO_NODE:
      return Code::kNoNode;
    case NodeError::NO_AUTH:
      return Code::kNoAuth;
    case NodeError::BAD_VERSION:
      return Code::kBadVersion;
    case NodeError::NO_CHILDREN_FOR_EPHEMERALS:
      return Code::kNoChildrenForEphemerals;
    case NodeError::NODE_EXISTS:
      return Code::kNodeExists;
    case NodeError::NOT_EMPTY:
      return Code::kNotEmpty;
    case NodeError::INVALID_ACL:
      return Code::kInvalidAcl;
    case NodeError::NO_WATCHER:
      return Code::kNoWatcher;
    case NodeError::LIMIT_REACHED:
      break;
  }
  return Code::kSystemError;
}

void put_stat(JuteWriter& out, schema::NodeStat::Reader stat) {
  out.int64(stat.getCzxid()).int64(stat.getMzxid()).int64(stat.getCtime()).int64(stat.getMtime());
  out.int32(stat.getVersion()).int32(stat.getCversion()).int32(stat.getAversion());
  out.int64(static_cast<std::int64_t>(stat.getOwner()));
  out.int32(stat.getDataLength()).int32(stat.getChildren()).int64(stat.getPzxid());
}

void put_multi_header(JuteWriter& out, Op op, Code code = Code::kOk) {
  out.int32(static_cast<std::int32_t>(op)).boolean(false).int32(static_cast<std::int32_t>(code));
}

void put_multi_error(JuteWriter& out, Code code) {
  put_multi_header(out, Op::kError, code);
  out.int32(static_cast<std::int32_t>(code));
}

void put_multi_end(JuteWriter& out) {
  out.int32(-1).boolean(true).int32(-1);
}

// Every create but the oldest kind has the result of create2.
Op result_type(Op op) {
  return op == Op::kCreateContainer || op == Op::kCreateTtl ? Op::kCreate2 : op;
}

void put_written(JuteWriter& out, const NodeRequest& node, schema::NodeResult::Reader result) {
  const Op op = result_type(node.op);
  if (op == Op::kCreate || op == Op::kCreate2) {
    const std::string_view suffix = view(result.getSuffix());
    out.count(node.path.size() + suffix.size()).raw(node.path).raw(suffix);
  }
  if (op == Op::kCreate2 || op == Op::kSetData || op == Op::kSetAcl)
    put_stat(out, result.getStat());
}

void put_read(JuteWriter& out, Op op, schema::TreeReadResult::Reader result) {
  if (op == Op::kGetData) {
    out.buffer(result.getNullData() ? std::nullopt : std::optional(view(result.getData())));
  } else if (op == Op::kGetChildren || op == Op::kGetChildren2 || op == Op::kGetEphemerals) {
    out.count(result.getNames().size());
    for (const auto name : result.getNames()) out.string(view(name));
  } else if (op == Op::kGetAcl) {
    out.count(result.getAcl().size());
    for (const auto entry : result.getAcl()) {
      out.int32(static_cast<std::int32_t>(entry.getPermissions()));
      out.string(view(entry.getScheme())).string(view(entry.getId()));
    }
  } else if (op == Op::kGetAllChildrenNumber) {
    out.int32(static_cast<std::int32_t>(result.getCount()));
  } else if (op == Op::kAddWatch) {
    out.int32(0);  // the error code again
  }
  if (op == Op::kGetData || op == Op::kExists || op == Op::kGetChildren2 || op == Op::kGetAcl) {
    put_stat(out, result.getStat());
  }
}

}  // namespace

std::optional<Code> code_of(const Error& error, const Handshake& client) {
  if (error.outcome != Outcome::kNotApplied) return std::nullopt;
  const ErrorCode code = error.code;
  if (code == ErrorCode::kPermissionDenied) return Code::kNoAuth;
  if (code == ErrorCode::kQuotaExceeded) {
    // Clients with the handshake from before ZooKeeper 3.4 lack that code. Node's crashes on it.
    return client.has_read_only ? Code::kQuotaExceeded : Code::kSystemError;
  }
  if (code == ErrorCode::kStorageFull) return Code::kSystemError;
  if (code == ErrorCode::kInvalidArgument || code == ErrorCode::kKeyTooLarge ||
      code == ErrorCode::kValueTooLarge || code == ErrorCode::kRequestTooLarge ||
      code == ErrorCode::kTooManyOperations) {
    return Code::kBadArguments;
  }
  return std::nullopt;
}

void encode_handshake(std::string& out, const Handshake& granted) {
  JuteWriter packet(out);
  const std::size_t start = packet.begin_buffer();
  packet.int32(0).int32(granted.timeout_ms).int64(static_cast<std::int64_t>(granted.session));
  packet.string(granted.password);
  if (granted.has_read_only) packet.boolean(false);
  packet.end_buffer(start);
}

void encode_event(std::string& out, const TreeEvent& event, std::uint64_t zxid_base) {
  JuteWriter packet(out);
  const std::size_t start = packet.begin_buffer();
  const auto zxid = static_cast<std::int64_t>(zxid_base + event.revision.value());
  packet.int32(kEventXid).int64(event.was_missed ? kNoZxid : zxid).int32(0);
  packet.int32(static_cast<std::int32_t>(event.type)).int32(kStateConnected).string(*event.path);
  packet.end_buffer(start);
}

void encode_pong(std::string& out, std::int64_t zxid) {
  const Request ping{.xid = kPingXid};
  Reply(out, ping, zxid).code(Code::kOk);
}

void Reply::code(Code code, std::uint32_t position) {
  if (request_.op != Op::kSasl) return failed(code, position);
  // Java's client ignores the code, and gives up when it finds a null token.
  sasl(code, std::nullopt);
}

void Reply::sasl(Code code, std::optional<std::string_view> token) {
  const std::size_t start = begin(code);
  out_.buffer(token);
  out_.end_buffer(start);
}

void Reply::written(schema::TreeResult::Reader result) {
  if (result.getError() != NodeError::NONE) {
    return failed(node_code(result.getError()), result.getFailed());
  }
  const std::size_t start = begin(Code::kOk);
  const bool is_multi = request_.op == Op::kMulti;
  NodeRequests nodes(request_);
  for (const auto node_result : result.getResults()) {
    const NodeRequest node = nodes.next().value_or(NodeRequest());
    if (is_multi) put_multi_header(out_, result_type(node.op));
    put_written(out_, node, node_result);
  }
  if (is_multi) put_multi_end(out_);
  out_.end_buffer(start);
}

void Reply::read(schema::TreeReadResult::Reader result) {
  if (result.getError() != NodeError::NONE) return code(node_code(result.getError()));
  const std::size_t start = begin(Code::kOk);
  if (request_.op != Op::kMultiRead) {
    put_read(out_, request_.op, result);
    return out_.end_buffer(start);
  }
  NodeRequests nodes(request_);
  for (const auto node_result : result.getMulti()) {
    const Op op = nodes.next().value_or(NodeRequest()).op;
    if (node_result.getError() != NodeError::NONE) {
      put_multi_error(out_, node_code(node_result.getError()));
    } else {
      put_multi_header(out_, op);
      put_read(out_, op, node_result);
    }
  }
  put_multi_end(out_);
  out_.end_buffer(start);
}

void Reply::synced() {
  const std::size_t start = begin(Code::kOk);
  out_.string(JuteReader(request_.body).string());
  out_.end_buffer(start);
}

void Reply::identities(std::span<const Identity> identities) {
  const std::size_t start = begin(Code::kOk);
  out_.count(identities.size());
  for (const Identity& identity : identities) out_.string(identity.scheme).string(identity.name);
  out_.end_buffer(start);
}

std::size_t Reply::begin(Code code) {
  const std::size_t start = out_.begin_buffer();
  out_.int32(request_.xid).int64(zxid_).int32(static_cast<std::int32_t>(code));
  return start;
}

// A failed multi has its error in its results. Some clients take one in the header as fatal.
void Reply::failed(Code code, std::uint32_t position) {
  if (request_.op != Op::kMulti || request_.kind == Request::Kind::kMalformed ||
      position >= request_.operations) {
    return out_.end_buffer(begin(code));
  }
  const std::size_t start = begin(Code::kOk);
  for (std::uint32_t i = 0; i < request_.operations; ++i) {
    put_multi_error(out_, i < position ? Code::kOk : i == position ? code : Code::kNotAttempted);
  }
  put_multi_end(out_);
  out_.end_buffer(start);
}

}  // namespace coord::service::zookeeper
