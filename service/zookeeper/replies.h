// Encodes what a member sends to ZooKeeper's clients. Pure. Each function appends one packet, with
// its length.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "schema/coord.capnp.h"
#include "service/api/endpoint.h"
#include "service/zookeeper/requests.h"

namespace coord::service::zookeeper {

// The numbers are on the wire.
enum class Code : std::int32_t {
  kOk = 0,
  kSystemError = -1,
  kNotAttempted = -2,  // in a multi, after the operation that failed
  kMarshallingError = -5,
  kUnimplemented = -6,
  kBadArguments = -8,
  kNoNode = -101,
  kNoAuth = -102,
  kBadVersion = -103,
  kNoChildrenForEphemerals = -108,
  kNodeExists = -110,
  kNotEmpty = -111,
  kInvalidAcl = -114,
  kAuthFailed = -115,
  kNoWatcher = -121,
  kQuotaExceeded = -125,
};

// Nothing if the connection must close instead, which is this protocol's only way to say "retry" or
// "the outcome is unknown".
std::optional<Code> code_of(const Error& error, const Handshake& client);

// One of a connection's ids for ACLs.
struct Identity {
  std::string_view scheme;  // a literal
  std::string name;         // as whoAmI shows it
};

// A timeout of 0 means that the session has expired.
void encode_handshake(std::string& out, const Handshake& granted);
void encode_event(std::string& out, const TreeEvent& event, std::uint64_t zxid_base);
void encode_pong(std::string& out, std::int64_t zxid);

// The reply to one request.
class Reply final {
 public:
  Reply(std::string& out, const Request& request, std::int64_t zxid)
      : out_(out), request_(request), zxid_(zxid) {}

  // Call exactly one of these.
  void code(Code code, std::uint32_t position = 0);  // with no result; `position` is for a multi
  void written(schema::TreeResult::Reader result);
  void read(schema::TreeReadResult::Reader result);
  void synced();
  void sasl(Code code, std::optional<std::string_view> token);
  void identities(std::span<const Identity> identities);

 private:
  std::size_t begin(Code code);
  void failed(Code code, std::uint32_t position);

  JuteWriter out_;
  const Request& request_;
  const std::int64_t zxid_;
};

}  // namespace coord::service::zookeeper
