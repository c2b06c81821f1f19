#include "service/api/forward.h"

#include <set>

#include "service/api/activity/client_activity.h"
#include "service/api/ask_members.h"

namespace coord::service {

Error rpc_failure(const kj::Exception& exception) {
  Error error;
  switch (exception.getType()) {
    case kj::Exception::Type::DISCONNECTED:
      error = make_error(ErrorCode::kConnectionLost,
                         "the connection to the leader was lost during the request");
      break;
    case kj::Exception::Type::OVERLOADED:
      error = leader_timed_out();
      break;
    case kj::Exception::Type::UNIMPLEMENTED:
      return make_error(ErrorCode::kUnsupported,
                        "the leader runs an older version, which does not support this request");
    case kj::Exception::Type::FAILED:
      error = make_error(ErrorCode::kInternal, "the leader could not handle the request: {}",
                         exception.getDescription().cStr());
      break;
  }
  error.outcome = Outcome::kUnknown;
  return error;
}

Error leader_timed_out() {
  Error error = make_error(ErrorCode::kDeadlineExceeded, "the leader did not answer in time");
  error.outcome = Outcome::kUnknown;
  return error;
}

schema::Forward::Client bulk_leader(Context& api) {
  auto service = api.deps.peers.bulk_service_of(api.deps.node.leader());
  KJ_IF_MAYBE (capability, service) return capability->castAs<schema::Forward>();
  return KJ_EXCEPTION(DISCONNECTED, "no connection");
}

std::vector<MemberId> members_to_ask(const Context& api, MemberId only) {
  if (!only.is_zero()) return {only};
  const auto configured = api.deps.node.status().configuration.members();
  std::set<MemberId> all(configured.begin(), configured.end());
  all.insert(api.options.self);
  return {all.begin(), all.end()};
}

schema::Forward::Client service_of(Context& api, MemberId member) {
  if (member == api.options.self) return api.peer_capability();
  auto service = api.deps.peers.bulk_service_of(member);
  KJ_IF_MAYBE (capability, service) return capability->castAs<schema::Forward>();
  return KJ_EXCEPTION(DISCONNECTED, "no connection");
}

rpc::Task<std::shared_ptr<void>> turn_to_ask(Context& api, MemberId member, Instant deadline) {
  // The answers share a connection with those to appends. This many take a few MB at most.
  constexpr std::size_t kQuestionsMax = 8;
  if (member == api.options.self || api.deps.peers.service_of(member) == nullptr)
    co_return std::shared_ptr<void>();
  rpc::Signal granted;
  auto& questions = api.activity->questions.try_emplace(member, kQuestionsMax).first->second;
  auto turn = std::make_shared<rpc::ByteSemaphore::Permit>(questions, 1, granted);
  if (turn->granted()) co_return turn;
  co_await api.deps.clock.timer.timeoutAfter(to_kj((deadline - api.deps.clock.now()) / 2),
                                             granted.wait());
  co_return turn;
}

Error no_answer_from(const Context& api, MemberId member, const kj::Exception& exception) {
  if (member != api.options.self && !api.deps.node.status().configuration.contains(member)) {
    return make_error(ErrorCode::kMemberNotFound, "the cluster has no member {}", member);
  }
  const std::string name = api.name_of(member);
  if (exception.getType() == kj::Exception::Type::UNIMPLEMENTED) {
    return make_error(ErrorCode::kUnsupported,
                      "{} runs an older version, which lacks this request: upgrade it", name);
  }
  if (exception.getType() == kj::Exception::Type::FAILED) {
    return make_error(ErrorCode::kInternal, "{} could not handle the request: {}", name,
                      exception.getDescription().cStr());
  }
  if (member == api.options.self) {
    return make_error(ErrorCode::kUnreachable, "{} is too busy to answer in time", name);
  }
  return make_error(ErrorCode::kUnreachable, "{} cannot reach {}{}", api.name_of(api.options.self),
                    name, exception.getType() == kj::Exception::Type::OVERLOADED ? " in time" : "")
      .because(ErrorCause::kPeerUnreachable);
}

Error in_doubt(Error error, bool was_sent) {
  if (was_sent && error.code == ErrorCode::kUnreachable) error.outcome = Outcome::kUnknown;
  return error;
}

}  // namespace coord::service
