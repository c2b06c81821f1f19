#include "service/api/relay.h"

#include <capnp/message.h>
#include <capnp/serialize.h>

#include <algorithm>
#include <type_traits>
#include <utility>
#include <vector>

#include "schema/rpc/sync.h"
#include "service/api/forward.h"
#include "service/replica/commands.h"

namespace coord::service {

namespace {

// Limits on a shared request, and on the results in its response.
constexpr std::size_t kSharedCallsMax = 128;
constexpr std::size_t kSharedBytesMax = 256 * limits::kKiB;
// Sharing saves a larger call too little.
constexpr std::size_t kSharingCallBytesMax = kSharedBytesMax / 4;
// How long a renewal that has ended waits, at most, for the others in its request.
constexpr Duration kRenewalWaitMax = milliseconds(100);

using SharedRequest = capnp::Request<schema::SharedCalls, schema::SharedAnswers>;
using SharedResponse = capnp::Response<schema::SharedAnswers>;
using LargeAnswer = schema::SharedAnswers::LargeAnswer;

template <class Params>
constexpr bool kIsWrite = std::is_same_v<Params, schema::Kv::WriteParams>;

// With room for the pointers and headers around that many bytes.
capnp::MessageSize size_for(std::size_t bytes) {
  return {bytes / sizeof(capnp::word) + 16, 0};
}

template <class Params>
auto request_for_one(schema::Forward::Client& leader, std::size_t bytes) {
  if constexpr (kIsWrite<Params>) {
    return leader.writeRequest(size_for(bytes));
  } else {
    return leader.renewRequest(size_for(bytes));
  }
}

template <class Params>
SharedRequest request_for_many(schema::Forward::Client& leader, std::size_t bytes) {
  return kIsWrite<Params> ? leader.writeEachRequest(size_for(bytes))
                          : leader.renewEachRequest(size_for(bytes));
}

// Throws if the parameters are malformed. The limit allows for a few passes over the largest call.
template <class Params, class Results>
auto read_call(capnp::Data::Reader flat) {
  capnp::FlatArrayMessageReader message(
      {reinterpret_cast<const capnp::word*>(flat.begin()), flat.size() / sizeof(capnp::word)},
      {.traversalLimitInWords = 8 * kSharingCallBytesMax / sizeof(capnp::word)});
  return std::make_unique<DirectCall<Params, Results>>(message.getRoot<Params>());
}

template <class Results>
Status deliver(typename Results::Reader results, auto& call) {
  if (results.hasFailure()) return decode(results.getFailure());
  call.setResults(results);
  return Status::success();
}

// Keeps a call until the follower drops the capability. The call may still be running.
template <class Call>
class KeptAnswer final : public LargeAnswer::Server {
 public:
  KeptAnswer(std::unique_ptr<Call> call, kj::Promise<void> serving)
      : call_(std::move(call)), serving_(serving.fork()) {}

  kj::Promise<void> fetch(FetchContext context) override {
    return serving_.addBranch().then([this, context]() mutable {
      const auto results = call_->results();
      context.getResults(results.totalSize() + capnp::MessageSize{8, 0})
          .getResults()
          .template setAs<capnp::FromReader<decltype(results)>>(results);
    });
  }

 private:
  const std::unique_ptr<Call> call_;
  kj::ForkedPromise<void> serving_;
};

// The calls of one shared request, at the leader. They can outlast the request.
struct Serving {
  std::shared_ptr<DirectCalls> connection;
  std::size_t running = 0;
  rpc::Signal all_ended;
};

template <class Call>
rpc::Task<void> serve_one(std::shared_ptr<Serving> serving, Call& call) {
  ++serving->running;
  KJ_DEFER(if (--serving->running == 0) serving->all_ended.notify());
  co_await serving->connection->send(call);
}

rpc::Task<void> already_answered() {
  co_return;
}

}  // namespace

// --- The follower --------------------------------------------------------------------------------

template <class Params, class Results>
class Relay<Params, Results>::Batch final {
 public:
  Batch(schema::Forward::Client leader, Term term) : leader_(kj::mv(leader)), term_(term) {}
  ~Batch() noexcept {}

  bool accepts(const Outgoing& outgoing, Term term) const {
    return term == term_ && parts_.size() < kSharedCallsMax &&
           bytes_ + outgoing.bytes <= kSharedBytesMax;
  }
  bool has_call_of(const Flow* flow) const {
    return std::ranges::contains(parts_, flow, &Part::flow);
  }

  // The answer is valid as long as the batch.
  kj::Promise<Answer> add(const Outgoing& outgoing, const Fill& fill) {
    capnp::MallocMessageBuilder message(static_cast<unsigned>(size_for(outgoing.bytes).wordCount));
    fill(message.initRoot<Params>());
    auto pair = kj::newPromiseAndFulfiller<Answer>();
    parts_.push_back({outgoing.flow, to_flat_bytes(message), kj::mv(pair.fulfiller)});
    bytes_ += parts_.back().params.size() + sizeof(capnp::word);
    return kj::mv(pair.promise);
  }

  void send() {
    std::erase_if(parts_, [](Part& part) { return !part.answer->isWaiting(); });
    SharedRequest request = request_for_many<Params>(leader_, bytes_);
    auto calls = request.initCalls(list_size(parts_.size()));
    for (unsigned i = 0; i < calls.size(); ++i) calls.set(i, to_data(parts_[i].params.view()));
    auto sending = kj::evalNow([&request] { return kj::Promise<SharedResponse>(request.send()); });
    auto answering =
        sending.then([this](SharedResponse response) { distribute(kj::mv(response)); });
    sent_ = answering.eagerlyEvaluate([this](kj::Exception&& exception) {
      for (Part& part : parts_) part.answer->reject(kj::cp(exception));
    });
  }

 private:
  struct Part {
    const Flow* flow;
    Bytes params;
    kj::Own<kj::PromiseFulfiller<Answer>> answer;
  };

  void distribute(SharedResponse response) {
    const auto answers = response_.emplace(kj::mv(response)).getAnswers();
    KJ_REQUIRE(answers.size() == parts_.size(), "not one answer for each call");
    for (unsigned i = 0; i < answers.size(); ++i) parts_[i].answer->fulfill(answers[i]);
  }

  schema::Forward::Client leader_;
  const Term term_;
  std::vector<Part> parts_;
  std::size_t bytes_ = 0;
  kj::Maybe<SharedResponse> response_;
  kj::Promise<void> sent_ = nullptr;
};

template <class Params, class Results>
rpc::Task<Status> Relay<Params, Results>::forward(schema::Forward::Client leader,
                                                  CallRef<Params, Results> call,
                                                  const Outgoing& outgoing, const Fill& fill) {
  const Term term = api_.deps.node.term();
  std::shared_ptr<Batch> batch = unsent_.lock();
  if (!outgoing.may_share || outgoing.bytes > kSharingCallBytesMax) {
    if (batch && batch->has_call_of(outgoing.flow)) flush();
    auto request = request_for_one<Params>(leader, outgoing.bytes);
    fill(request);
    return forward_call(api_, call, outgoing.deadline, kj::mv(request));
  }
  if (!batch || !batch->accepts(outgoing, term)) {
    flush();
    unsent_ = batch = std::make_shared<Batch>(kj::mv(leader), term);
  }
  auto answered = batch->add(outgoing, fill);
  return await_answer(std::move(batch), kj::mv(answered), call, outgoing.deadline);
}

template <class Params, class Results>
void Relay<Params, Results>::flush() {
  if (const auto batch = std::exchange(unsent_, {}).lock()) batch->send();
}

template <class Params, class Results>
rpc::Task<Status> Relay<Params, Results>::await_answer(
    [[maybe_unused]] std::shared_ptr<Batch> batch, kj::Promise<Answer> answered,
    CallRef<Params, Results> call, Instant deadline) {
  try {
    const Answer answer = co_await until<Answer>(api_, deadline, kj::mv(answered));
    if (answer.isResults()) co_return deliver<Results>(answer.getResults().getAs<Results>(), call);
    const auto fetched = co_await until<capnp::Response<LargeAnswer::FetchResults>>(
        api_, deadline, answer.getLarge().fetchRequest().send());
    co_return deliver<Results>(fetched.getResults().template getAs<Results>(), call);
  } catch (const kj::Exception& exception) {
    co_return rpc_failure(exception);
  }
}

// --- The leader ----------------------------------------------------------------------------------

template <class Params, class Results>
rpc::Task<void> Relay<Params, Results>::serve(Context& api, std::shared_ptr<DirectCalls> connection,
                                              SharedCall shared) {
  using Call = DirectCall<Params, Results>;
  const auto received = shared.getParams().getCalls();
  KJ_REQUIRE(received.size() <= kSharedCallsMax, "too many calls share a request");
  std::vector<std::unique_ptr<Call>> calls;
  const auto serving = std::make_shared<Serving>();
  serving->connection = std::move(connection);
  std::vector<rpc::Task<void>> tasks;  // after the calls, which must outlive these
  calls.reserve(received.size());
  tasks.reserve(received.size());
  for (const auto each : received) {
    try {
      calls.push_back(read_call<Params, Results>(each));
    } catch (const kj::Exception& exception) {
      CallRef<Params, Results> refused(*calls.emplace_back(std::make_unique<Call>(0)));
      refuse(api, refused, malformed(exception));
      tasks.push_back(already_answered());
      continue;
    }
    tasks.push_back(serve_one(serving, *calls.back()));
  }
  shared.releaseParams();
  while (serving->running > 0) {
    kj::Promise<void> waiting = serving->all_ended.wait();
    if (!kIsWrite<Params>)
      waiting = waiting.exclusiveJoin(api.deps.clock.timer.afterDelay(to_kj(kRenewalWaitMax)));
    co_await kj::mv(waiting);
    if (serving->running < calls.size()) break;
  }

  auto answers = shared.getResults().initAnswers(list_size(calls.size()));
  std::size_t bytes = 0;
  for (unsigned i = 0; i < answers.size(); ++i) {
    if (!tasks[i].done()) {
      auto ending = api.calls.wrap(std::move(tasks[i]).promise());
      answers[i].setLarge(kj::heap<KeptAnswer<Call>>(std::move(calls[i]), kj::mv(ending)));
      continue;
    }
    co_await std::move(tasks[i]);
    const std::size_t size = calls[i]->results().totalSize().wordCount * sizeof(capnp::word);
    if (bytes + size > kSharedBytesMax) {
      answers[i].setLarge(kj::heap<KeptAnswer<Call>>(std::move(calls[i]), kj::READY_NOW));
      continue;
    }
    bytes += size;
    answers[i].initResults().template setAs<Results>(calls[i]->results());
  }
}

template class Relay<schema::Kv::WriteParams, schema::Kv::WriteResults>;
template class Relay<schema::Lease::RenewParams, schema::Lease::RenewResults>;

}  // namespace coord::service
