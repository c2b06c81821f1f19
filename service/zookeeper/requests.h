// Parses the packets of ZooKeeper's clients, and translates them into the services' writes and
// reads. Pure. A packet is what follows its int32 length.
//
// Only the encoding is checked here. Paths, flags and ACLs are checked by the tree.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "schema/coord.capnp.h"
#include "service/zookeeper/jute.h"

namespace coord::service::zookeeper {

// The numbers are on the wire. A client can send any other.
enum class Op : std::int32_t {
  kCloseSession = -11,
  kError = -1,  // in a multi: a failed result, or the end of the list
  kCreate = 1,
  kDelete = 2,
  kExists = 3,
  kGetData = 4,
  kSetData = 5,
  kGetAcl = 6,
  kSetAcl = 7,
  kGetChildren = 8,
  kSync = 9,
  kPing = 11,
  kGetChildren2 = 12,
  kCheck = 13,
  kMulti = 14,
  kCreate2 = 15,
  kReconfig = 16,
  kCheckWatches = 17,
  kRemoveWatches = 18,
  kCreateContainer = 19,
  kCreateTtl = 21,
  kMultiRead = 22,
  kAuth = 100,
  kSetWatches = 101,
  kSasl = 102,
  kGetEphemerals = 103,
  kGetAllChildrenNumber = 104,
  kSetWatches2 = 105,
  kAddWatch = 106,
  kWhoAmI = 107,
};

struct Handshake {
  std::int64_t last_zxid = 0;
  std::int32_t timeout_ms = 0;
  std::uint64_t session = 0;  // 0: a new one
  std::string password = {};
  bool has_read_only = false;  // old clients neither send nor accept that field
};

// Nothing if it is malformed.
std::optional<Handshake> parse_handshake(std::string_view packet);

struct Request {
  enum class Kind : std::uint8_t {
    kWrite,
    kRead,
    kSync,
    kPing,
    kAuth,
    kWhoAmI,
    kClose,
    kReconfig,
    kMalformed,
    kTooLarge,  // a multi with too many operations
    kUnknown,
  };

  Kind kind = Kind::kUnknown;
  Op op = Op::kError;
  std::int32_t xid = 0;
  std::uint32_t operations = 1;  // of a multi: those in it
  std::size_t weight = 0;        // an upper bound on the bytes that it adds to a call
  std::string_view body = {};
};

// Nothing if the packet is too short for a header. The result points into the packet.
std::optional<Request> parse_request(std::string_view packet);

// For a request of Kind::kWrite. Leaves the session and the sequence to the caller.
void translate(const Request& request, schema::Write::Builder out);
// For a request of Kind::kRead.
void translate(const Request& request, std::uint64_t session, schema::TreeRead::Builder out);

// A request that is no multi, or an element of one. Its `op` determines which fields are read.
struct NodeRequest {
  Op op = Op::kError;
  std::string_view path = {};
  std::optional<std::string_view> data = {};
  std::size_t acl_entries = 0;
  std::string_view acl = {};  // still encoded, without its count
  std::int32_t number = 0;    // a version, a create's flags, or a type of watch
  std::int64_t ttl_ms = -1;
  bool watch = false;
};

// The operations of a write or a read: those of a multi, or the request itself.
class NodeRequests final {
 public:
  explicit NodeRequests(const Request& request) : op_(request.op), in_(request.body) {}

  // Nothing at the end, and at the first malformed one.
  std::optional<NodeRequest> next();
  bool ok() const { return in_.ok(); }

 private:
  const Op op_;
  JuteReader in_;
  bool ended_ = false;
};

// The token of Op::kSasl. Nothing if the request is malformed.
std::optional<std::string_view> parse_sasl(const Request& request);

struct AuthRequest {
  std::string_view scheme;
  std::string_view credentials;
};

// For a request of Op::kAuth. Both are empty if it is malformed.
AuthRequest parse_auth(const Request& request);

}  // namespace coord::service::zookeeper
