// Sends one request to all members, or to one, and collects their responses. It needs no quorum.
// The members do not know the client: the handler that asks checks its rights, and filters for it.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>
#include <kj/vector.h>

#include <algorithm>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "service/api/forward.h"

namespace coord::service {

template <class Results>
struct MemberAnswer {
  MemberId id;
  std::string name;
  std::shared_ptr<const capnp::Response<Results>> response = {};
  // If there is no response: the member's failure, kUnreachable, kUnsupported or kMemberNotFound.
  Error error = {};
};

struct AskOptions {
  MemberId only = {};  // zero: all, including this member and the learners
  Duration timeout = seconds(1);
};

// In forward.cc.
std::vector<MemberId> members_to_ask(const Context& api, MemberId only);
// Calls fail if the member cannot be reached.
schema::Forward::Client service_of(Context& api, MemberId member);
// Waits until few questions to that member are in flight. Keep the result until the answer arrives.
// Throws OVERLOADED halfway to the deadline, so that no question is sent only to be cancelled.
rpc::Task<std::shared_ptr<void>> turn_to_ask(Context& api, MemberId member, Instant deadline);
Error no_answer_from(const Context& api, MemberId member, const kj::Exception& exception);
// The error of a request that changes something, if there was a connection to send it on.
Error in_doubt(Error error, bool was_sent);

// `make_request(schema::Forward::Client&)` runs before this returns.
template <class Results, class MakeRequest>
kj::Promise<MemberAnswer<Results>> ask_member(Context& api, MemberId id, Instant deadline,
                                              MakeRequest make_request) {
  using Reply = capnp::Response<Results>;
  schema::Forward::Client member = service_of(api, id);
  const MemberAnswer<Results> blank{.id = id, .name = api.name_of(id)};
  auto sent = turn_to_ask(api, id, deadline)
                  .promise()
                  .then([request = make_request(member)](std::shared_ptr<void> turn) mutable {
                    return kj::Promise<Reply>(request.send()).attach(std::move(turn));
                  });
  return until<Reply>(api, deadline, kj::mv(sent))
      .then(
          [answer = blank](Reply reply) mutable {
            if constexpr (requires { reply.getFailure(); }) {
              if (reply.hasFailure()) answer.error = decode(reply.getFailure());
              if (reply.hasFailure()) return answer;
            }
            answer.response = std::make_shared<Reply>(kj::mv(reply));
            return answer;
          },
          [&api, answer = blank](kj::Exception&& exception) mutable {
            answer.error = no_answer_from(api, answer.id, exception);
            return answer;
          });
}

// The answers are in the order of the members' ids, and there is at least one.
template <class Results, class MakeRequest>
kj::Promise<std::vector<MemberAnswer<Results>>> ask_members(Context& api, AskOptions options,
                                                            MakeRequest make_request) {
  using Answer = MemberAnswer<Results>;
  const Instant deadline = api.deps.clock.now() + options.timeout;
  kj::Vector<kj::Promise<Answer>> asked;
  for (const MemberId id : members_to_ask(api, options.only)) {
    asked.add(ask_member<Results>(api, id, deadline, make_request));
  }
  return kj::joinPromises(asked.releaseAsArray()).then([](kj::Array<Answer> all) {
    return std::vector<Answer>(all.begin(), all.end());
  });
}

// Fills in the field `missing` of a call's results.
template <class Results, class Builder>
void encode_missing(const std::vector<MemberAnswer<Results>>& answers, Builder out) {
  const auto count = std::ranges::count(answers, nullptr, &MemberAnswer<Results>::response);
  auto missing = out.initMissing(static_cast<unsigned>(count));
  unsigned next = 0;
  for (const MemberAnswer<Results>& answer : answers) {
    if (answer.response != nullptr) continue;
    auto member = missing[next++];
    member.setId(answer.id.value());
    member.setName(to_text(answer.name));
    schema::encode(answer.error, member.initFailure());
  }
}

}  // namespace coord::service
