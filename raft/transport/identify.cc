#include "raft/transport/transport.h"

#include <kj/exception.h>

#include <algorithm>
#include <utility>

#include "raft/transport/protocol.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/sync.h"

namespace coord::raft {

namespace {

constexpr std::size_t kTextBytesMax = limits::kAddressBytesMax;
constexpr std::size_t kClusterBytesMax = 16 * limits::kKiB;
// The other side is unknown, so it may send far less than a member.
constexpr std::size_t kAnswerBytesMax = 64 * limits::kKiB;
// A survey includes the lookup of the name, and a write to the peer's disk.
constexpr Duration kSurveyTimeoutMin = seconds(2);
// Longer than the leader's own deadline for a claim.
constexpr Duration kClaimTimeout = seconds(8);

Result<Identification> decode_identity(schema::PeerIdentity::Reader identity) {
  const std::size_t longest = std::max({identity.getName().size(), identity.getVersion().size(),
                                        identity.getClientAddress().size()});
  if (longest > kTextBytesMax || identity.getInitialCluster().size() > kClusterBytesMax ||
      identity.getMember() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "it sent an invalid member identity");
  }
  const auto enrolment = identity.getEnrolment();
  return Identification{.cluster = ClusterId(identity.getCluster()),
                        .member = MemberId(identity.getMember()),
                        .name = identity.getName().cStr(),
                        .incarnation = Incarnation(identity.getIncarnation()),
                        .empty = identity.getEmpty(),
                        .version = identity.getVersion().cStr(),
                        .client_address = identity.getClientAddress().cStr(),
                        .initial_cluster = identity.getInitialCluster().cStr(),
                        .feature_level = std::max<std::uint16_t>(1, identity.getLevel()),
                        .enrolment = {.applies = enrolment.getApplies(),
                                      .holds = ClusterId(enrolment.getHolds()),
                                      .founds = ClusterId(enrolment.getFounds()),
                                      .leader_address = enrolment.getLeaderAddress().cStr(),
                                      .vacancies = enrolment.getVacancies().cStr(),
                                      .problem = enrolment.getProblem().cStr()}};
}

rpc::Task<kj::Own<rpc::Connection>> dial_stranger(kj::Network& network, kj::Timer& timer,
                                                  std::string address) {
  auto parsed = co_await network.parseAddress(kj::StringPtr(address.c_str(), address.size()));
  auto stream = co_await parsed->connect();
  rpc::ConnectionOptions options;
  options.messages.message_bytes_max = kAnswerBytesMax;
  co_return rpc::Connection::client(kj::mv(stream), timer, options);
}

rpc::Task<Result<Identification>> ask(kj::Network& network, kj::Timer& timer, std::string address) {
  auto connection = co_await dial_stranger(network, timer, std::move(address));
  co_return co_await identify(*connection);
}

rpc::Task<Result<Survey>> ask_and_greet(kj::Network& network, kj::Timer& timer,
                                        const TransportOptions& options,
                                        const Transport::Handlers& handlers, PeerClaim peer,
                                        ClusterId origin) {
  const Duration lookup_timeout = std::max(options.silence_timeout, kSurveyTimeoutMin / 2);
  auto parsed = co_await resolve(network, timer, peer.address, to_kj(lookup_timeout));
  auto stream = co_await parsed->connect();
  if (Status status = authenticate(*stream, peer, handlers); !status.ok()) co_return status.error();
  rpc::ConnectionOptions small;
  small.messages.message_bytes_max = kAnswerBytesMax;
  auto connection = rpc::Connection::client(kj::mv(stream), timer, small);
  auto server = connection->bootstrap().castAs<schema::Peer>();
  const auto answer = co_await server.identifyRequest().send();
  const auto wire = answer.getIdentity();
  auto identity = decode_identity(wire);
  if (!identity.ok()) co_return identity.error();
  Survey found;
  found.identity = std::move(*identity);
  const ClusterId cluster = found.identity.cluster;
  found.founding.origin = ClusterId(wire.getOrigin());
  found.founding.vote = ClusterId(wire.getVote());
  found.founding.waits_for = wire.getWaitsFor().cStr();
  const bool is_ours = found.founding.origin == origin;
  if (cluster.is_zero() && !is_ours) co_return found;

  auto request = server.greetRequest();
  introduce(options, is_ours ? cluster : origin, peer.member, request.initGreeting());
  const auto response = co_await request.send();
  if (response.hasSession()) co_return found;
  const Error refusal =
      make_error(static_cast<ErrorCode>(response.getCode()), "{}", response.getFailure().cStr());
  if (cluster.is_zero() && refusal.code == ErrorCode::kNoQuorum) co_return found;
  if (cluster.is_zero() || refusal.code == ErrorCode::kShuttingDown) co_return refusal;
  found.refusal = refusal;
  co_return found;
}

}  // namespace

rpc::Task<Result<Survey>> survey(kj::Network& network, kj::Timer& timer,
                                 const TransportOptions& options,
                                 const Transport::Handlers& handlers, PeerClaim peer,
                                 ClusterId origin) {
  const Duration timeout = std::max(2 * options.silence_timeout, kSurveyTimeoutMin);
  std::string reason;
  try {
    auto asking = ask_and_greet(network, timer, options, handlers, peer, origin);
    co_return co_await timer.timeoutAfter(to_kj(timeout), std::move(asking).promise());
  } catch (const kj::Exception& exception) {
    reason = reason_of(exception);
  }
  co_return make_error(ErrorCode::kUnreachable, "{}", reason);
}

rpc::Task<Result<Identification>> identify(rpc::Connection& connection) {
  auto request = connection.bootstrap().castAs<schema::Peer>().identifyRequest();
  const auto answer = co_await request.send();
  co_return decode_identity(answer.getIdentity());
}

rpc::Task<Result<Place>> claim_place(kj::Network& network, kj::Timer& timer, std::string peer,
                                     std::string address, Incarnation incarnation) {
  std::string reason;
  try {
    auto connection = co_await timer.timeoutAfter(to_kj(kSurveyTimeoutMin),
                                                  dial_stranger(network, timer, peer).promise());
    auto request = connection->bootstrap().castAs<schema::Peer>().claimRequest();
    request.setAddress(address.c_str());
    request.setIncarnation(incarnation.value());
    const auto answer = co_await timer.timeoutAfter(to_kj(kClaimTimeout), request.send());
    if (answer.getMember() != 0) {
      co_return Place{ClusterId(answer.getCluster()), MemberId(answer.getMember())};
    }
    co_return make_error(static_cast<ErrorCode>(answer.getCode()), "{}",
                         answer.getFailure().cStr());
  } catch (const kj::Exception& exception) {
    reason = reason_of(exception);
  }
  co_return make_error(ErrorCode::kUnreachable, "{}", reason);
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
    co_return co_await timer.timeoutAfter(to_kj(timeout), ask(network, timer, address).promise());
  } catch (const kj::Exception& exception) {
    reason = reason_of(exception);
  }
  co_return make_error(ErrorCode::kUnreachable, "{} cannot be reached: {}", address, reason)
      .because(ErrorCause::kProbeUnanswered);
}

}  // namespace coord::raft
