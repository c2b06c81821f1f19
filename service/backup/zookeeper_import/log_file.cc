// Reads a log, and replays its transactions: see formats.h.
#include <algorithm>
#include <utility>
#include <vector>

#include "service/backup/zookeeper_import/formats.h"

namespace coord::service::zookeeper {

namespace {

// ZooKeeper extends a log before a write, and only once this little padding is left.
constexpr std::size_t kLogPaddingBytesMin = 4096;

enum class LoggedType : std::int32_t {
  kCloseSession = -11,
  kCreateSession = -10,
  kError = -1,
  kCreate = 1,
  kDelete = 2,
  kSetData = 5,
  kSetAcl = 7,
  kCheck = 13,
  kMulti = 14,
  kCreate2 = 15,
  kReconfig = 16,
  kCreateContainer = 19,
  kDeleteContainer = 20,
  kCreateTtl = 21,
};

bool is_logged_digest(std::string_view bytes) {
  return bytes.size() == 12 && JuteReader(bytes).int32() == kTreeDigestVersion;
}

// Applies the bodies of one transaction. They hold results, such as the new version, rather than
// conditions. A malformed body or an unknown type fails the reader.
class Replayer final {
 public:
  Replayer(const LoggedTransaction& transaction, SourceTree& tree)
      : transaction_(transaction), tree_(tree) {}

  void apply(LoggedType type, JuteReader& in) {
    switch (type) {
      case LoggedType::kCreateSession:
        tree_.sessions[transaction_.session] = in.int32();
        return;
      case LoggedType::kCloseSession:
        return close_session(in);
      case LoggedType::kCreate:
      case LoggedType::kCreate2:
      case LoggedType::kCreateContainer:
      case LoggedType::kCreateTtl:
        return create(type, in);
      case LoggedType::kDelete:
      case LoggedType::kDeleteContainer:
        return tree_.erase(in.string(), transaction_.zxid);
      case LoggedType::kSetData:
      case LoggedType::kReconfig:
        return set_data(in);
      case LoggedType::kSetAcl:
        return set_acl(in);
      case LoggedType::kMulti:
        return multi(in);
      case LoggedType::kCheck:
        in.string();
        [[fallthrough]];
      case LoggedType::kError:
        in.int32();
        return;
    }
    in.fail();
  }

 private:
  void close_session(JuteReader& in) {
    // The list of its nodes is optional. It includes those that the snapshot no longer has.
    if (!in.rest().empty() && !is_logged_digest(in.rest())) {
      for (auto left = in.count(4); left > 0; --left) tree_.erase(in.string(), transaction_.zxid);
    }
    tree_.close_session(transaction_.session, transaction_.zxid);
  }

  void create(LoggedType type, JuteReader& in) {
    const std::string_view path = in.string();
    SourceNode node;
    node.data = in.buffer();
    node.acl = read_shared_acl(in);
    node.czxid = node.mzxid = node.pzxid = transaction_.zxid;
    node.ctime_ms = node.mtime_ms = transaction_.time_ms;
    if (type == LoggedType::kCreateContainer) {
      node.owner = kContainerOwner;
    } else if (type != LoggedType::kCreateTtl && in.boolean()) {
      node.owner = transaction_.session;
    }
    const std::int32_t parent_creates = in.int32();
    if (type == LoggedType::kCreateTtl) {
      node.owner = kTtlOwner | static_cast<std::uint64_t>(in.int64());
    }
    tree_.create(path, std::move(node), parent_creates);
  }

  void set_data(JuteReader& in) {
    SourceNode& node = node_at(in.string());
    node.data = in.buffer();
    node.version = in.int32();
    node.mzxid = transaction_.zxid;
    node.mtime_ms = transaction_.time_ms;
  }

  void set_acl(JuteReader& in) {
    SourceNode& node = node_at(in.string());
    node.acl = read_shared_acl(in);
    node.aversion = in.int32();
  }

  void multi(JuteReader& in) {
    struct Part {
      LoggedType type;
      std::string_view body;
    };
    std::vector<Part> parts(in.count(8));
    for (Part& part : parts) part = {LoggedType{in.int32()}, in.string()};
    if (std::ranges::contains(parts, LoggedType::kMulti, &Part::type)) return in.fail();
    if (std::ranges::contains(parts, LoggedType::kError, &Part::type)) return;
    for (const Part& part : parts) {
      JuteReader body(part.body);
      apply(part.type, body);
      if (!body.ok()) return in.fail();
    }
  }

  SourceNode& node_at(std::string_view path) {
    SourceNode* const node = tree_.find(path);
    return node == nullptr ? missing_ : *node;
  }

  const LoggedTransaction& transaction_;
  SourceTree& tree_;
  SourceNode missing_;  // takes the changes of nodes that were deleted during the snapshot
};

// Whether a whole transaction starts here, whatever its record's length says. A damaged length that
// points into the padding would otherwise pass for a torn record, and hide all later ones.
bool starts_with_transaction(std::string_view bytes, std::int64_t checksum) {
  std::int64_t so_far = 1;
  for (std::size_t end = 0; (end = bytes.find(kEndOfRecord, 1)) != std::string_view::npos;) {
    so_far = adler_of(bytes.substr(0, end), so_far);
    if (so_far == checksum) return true;
    bytes.remove_prefix(end);
  }
  return false;
}

std::optional<LoggedTransaction> parse_transaction(std::string_view bytes) {
  JuteReader in(bytes);
  const auto session = static_cast<std::uint64_t>(in.int64());
  in.int32();  // the client's number for the request
  const LoggedTransaction transaction{session, in.int64(), in.int64(), in.int32(), in.rest()};
  return in.ok() ? std::optional(transaction) : std::nullopt;
}

}  // namespace

Result<LogEnd> read_log_file(std::string_view bytes,
                             const std::function<Status(const LoggedTransaction&)>& visit) {
  if (bytes.size() < kFileHeaderBytes) return LogEnd::kCut;
  if (!bytes.starts_with(kLogFileStart)) {
    return make_error(ErrorCode::kCorrupt, "is damaged: it lacks the header of a log");
  }
  const std::size_t padding = bytes.find_last_not_of('\0') + 1;
  std::size_t offset = kFileHeaderBytes;
  while (offset < padding) {
    JuteReader in(bytes.substr(offset));
    const std::int64_t checksum = in.int64();
    const auto size = static_cast<std::uint32_t>(in.int32());
    const std::string_view following = in.rest();
    const std::string_view payload = in.raw(size);
    const bool is_whole = in.raw(1).starts_with(kEndOfRecord) && adler_of(payload) == checksum;
    const std::size_t end = bytes.size() - in.rest().size();
    if (!is_whole && checksum >> 32 == 0 && !starts_with_transaction(following, checksum)) {
      if (!in.ok()) return LogEnd::kCut;
      if (end > padding) return LogEnd::kTorn;
    }
    const auto transaction = parse_transaction(payload);
    if (!is_whole || !transaction) {
      return make_error(ErrorCode::kCorrupt, "is damaged in the record at byte {}", offset);
    }
    if (Status visited = visit(*transaction); !visited) return visited.error();
    if (end == bytes.size() && end - offset > kLogPaddingBytesMin) return LogEnd::kWhole;
    offset = end;
  }
  // A record starts with zeros too.
  return bytes.size() - offset < sizeof(std::int64_t) ? LogEnd::kUnpadded : LogEnd::kWhole;
}

Status replay(const LoggedTransaction& transaction, SourceTree& tree) {
  const LoggedType type{transaction.type};
  JuteReader in(transaction.body);
  Replayer(transaction, tree).apply(type, in);
  if (!in.ok()) {
    return make_error(ErrorCode::kUnsupported,
                      "has a transaction in an unknown format: zxid {:#x}, type {}",
                      transaction.zxid, transaction.type);
  }
  if (type == LoggedType::kError) return {};
  tree.digest.reset();
  if (is_logged_digest(in.rest())) tree.digest = JuteReader(in.rest().substr(4)).int64();
  return {};
}

}  // namespace coord::service::zookeeper
