#include "raft/transport/transport.h"

#include <kj/exception.h>

#include <algorithm>
#include <utility>

#include "raft/transport/protocol.h"
#include "schema/rpc/connection.h"

namespace coord::raft {

namespace {

constexpr std::size_t kTextBytesMax = limits::kAddressBytesMax;
constexpr std::size_t kClusterBytesMax = 16 * limits::kKiB;
// The other side is unknown, so it may send far less than a member.
constexpr std::size_t kAnswerBytesMax = 64 * limits::kKiB;

Result<Identification> decode_identity(schema::PeerIdentity::Reader identity) {
  const std::size_t longest = std::max({identity.getName().size(), identity.getVersion().size(),
                                        identity.getClientAddress().size()});
  if (longest > kTextBytesMax || identity.getInitialCluster().size() > kClusterBytesMax ||
      identity.getMember() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "it sent an invalid member identity");
  }
  return Identification{.cluster = ClusterId(identity.getCluster()),
                        .member = MemberId(identity.getMember()),
                        .name = identity.getName().cStr(),
                        .incarnation = Incarnation(identity.getIncarnation()),
                        .empty = identity.getEmpty(),
                        .version = identity.getVersion().cStr(),
                        .client_address = identity.getClientAddress().cStr(),
                        .initial_cluster = identity.getInitialCluster().cStr(),
                        .feature_level = std::max<std::uint16_t>(1, identity.getLevel())};
}

rpc::Task<Result<Identification>> ask(kj::Network& network, kj::Timer& timer, std::string address) {
  auto parsed = co_await network.parseAddress(kj::StringPtr(address.c_str(), address.size()));
  auto stream = co_await parsed->connect();
  rpc::ConnectionOptions options;
  options.messages.message_bytes_max = kAnswerBytesMax;
  auto connection = rpc::Connection::client(kj::mv(stream), timer, options);
  auto asking = identify(*connection);
  co_return co_await std::move(asking);
}

}  // namespace

rpc::Task<Result<Identification>> identify(rpc::Connection& connection) {
  auto request = connection.bootstrap().castAs<schema::Peer>().identifyRequest();
  const auto answer = co_await request.send();
  co_return decode_identity(answer.getIdentity());
}

std::string reason_of(const kj::Exception& exception) {
  switch (exception.getType()) {
    case kj::Exception::Type::OVERLOADED:
      return "timed out";
    case kj::Exception::Type::UNIMPLEMENTED:
      return "this is not a peer port (is it a client port?)";
    case kj::Exception::Type::FAILED:
    case kj::Exception::Type::DISCONNECTED:
      break;
  }
  return exception.getDescription().cStr();
}

rpc::Task<Result<Identification>> identify(kj::Network& network, kj::Timer& timer,
                                           std::string address, Duration timeout) {
  std::string reason;
  try {
    auto asked = timer.timeoutAfter(timeout.count() * kj::NANOSECONDS,
                                    ask(network, timer, address).promise());
    co_return co_await kj::mv(asked);
  } catch (const kj::Exception& exception) {
    reason = reason_of(exception);
  }
  co_return make_error(ErrorCode::kUnreachable, "{} cannot be reached: {}", address, reason);
}

}  // namespace coord::raft
