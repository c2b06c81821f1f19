#include "service/api/writes/relay.h"

#include <algorithm>
#include <chrono>
#include <utility>
#include <vector>

#include "schema/rpc/net/socket_address.h"
#include "service/api/forward.h"
#include "service/api/writes/steps.h"

namespace coord::service {

namespace {

// Limits on a shared request. They are below any that the leader can have.
constexpr std::size_t kRelayedWritesMax = 128;
constexpr std::size_t kRelayedBytesMax = limits::kConfigurableRequestBytesMin / 4;
// The leader's checks of deadlines are no finer.
constexpr Duration kRelayedDeadlineSpread = DeadlineSweeper::kInterval / 2;

// Whether the write never waits in a queue of the leader, and returns no stored value.
bool is_light_write(schema::Write::Reader write) {
  if (write.isPut()) return !write.getPut().getWantPrevious() && !write.getPut().getKeepValue();
  return write.isLockAcquire() || write.isLockRelease();
}

// Also counts the requests for locks, because only some results of a call say what blocks them.
bool may_share_request(const Context& api, const WriteRelay::Call& call, std::size_t& acquires) {
  // The audit log needs each client's address.
  if (!api.gate.is_certainly_off() || call.caller->origin->getTree()) return false;
  if (call.writes.size() >= kRelayedWritesMax || call.bytes >= kRelayedBytesMax) return false;
  // One malformed write would fail the whole request.
  try {
    if (call.writes.totalSize().capCount != 0) return false;
    for (const auto write : call.writes) {
      if (!is_light_write(write) || !api.validator.check(write).ok()) return false;
      if (write.isLockAcquire()) ++acquires;
    }
    return true;
  } catch (const kj::Exception&) {
    return false;
  }
}

}  // namespace

class WriteRelay::Batch final {
 public:
  Batch(Context& api, schema::Forward::Client leader, const Call& first)
      : api_(api),
        leader_(kj::mv(leader)),
        leader_id_(api.deps.node.leader()),
        caller_(first.caller),
        first_deadline_(first.deadline),
        deadline_(first.deadline) {}
  ~Batch() noexcept {}

  bool accepts(const Call& call, std::size_t acquires) const {
    const Caller& caller = *call.caller;
    return writes_ + call.writes.size() <= kRelayedWritesMax &&
           bytes_ + call.bytes <= kRelayedBytesMax && acquires_ + acquires <= kBlockedResultsMax &&
           std::chrono::abs(call.deadline - first_deadline_) <= kRelayedDeadlineSpread &&
           leader_id_ == api_.deps.node.leader() && caller.author == caller_->author &&
           caller.user == caller_->user && caller.token_hash == caller_->token_hash &&
           caller.origin->getEtcd() == caller_->origin->getEtcd();
  }

  kj::Promise<Result<Reply>> add(const Call& call, std::size_t acquires) {
    writes_ += call.writes.size();
    bytes_ += call.bytes;
    acquires_ += acquires;
    deadline_ = std::max(deadline_, call.deadline);
    auto pair = kj::newPromiseAndFulfiller<Result<Reply>>();
    parts_.push_back({call.writes, kj::mv(pair.fulfiller)});
    return kj::mv(pair.promise);
  }

  void send() {
    // The writes of a cancelled call are gone.
    std::erase_if(parts_, [](Part& part) { return !part.reply->isWaiting(); });
    writes_ = 0;
    for (const Part& part : parts_) writes_ += part.writes.size();
    Result<Request> request = make_request();
    if (!request) return fail(request.error());
    sent_ =
        kj::evalNow([&] {
          return until<Response>(api_, deadline_, request->send());
        }).then([this](Response response) {
            answer(kj::mv(response));
          }).eagerlyEvaluate([this](kj::Exception&& exception) { fail(rpc_failure(exception)); });
  }

 private:
  using Request = capnp::Request<schema::Kv::WriteParams, schema::Kv::WriteResults>;
  using Response = capnp::Response<schema::Kv::WriteResults>;
  struct Part {
    capnp::List<schema::Write>::Reader writes;
    kj::Own<kj::PromiseFulfiller<Result<Reply>>> reply;
  };

  Result<Request> make_request() {
    try {
      const capnp::MessageSize size{bytes_ / sizeof(capnp::word), 0};
      Request request = leader_.writeRequest(size + caller_->origin->totalSize());
      request.setOrigin(*caller_->origin);
      request.setDeadlineMs(api_.remaining_ms(deadline_));
      if (parts_.size() == 1) {
        // As it is: only the leader has limits for this call, and may know more of its fields.
        request.setWrites(parts_.front().writes);
        return request;
      }
      auto list = request.initWrites(writes_);
      unsigned next = 0;
      for (const Part& part : parts_) {
        for (const auto write : part.writes) list.setWithCaveats(next++, write);
      }
      return request;
    } catch (const kj::Exception& exception) {
      return malformed(exception);
    }
  }

  void answer(Response received) {
    if (received.hasFailure()) return fail(decode(received.getFailure()));
    KJ_REQUIRE(received.getResults().size() == writes_, "not one result for each write");
    Reply reply{.response = std::make_shared<Response>(kj::mv(received))};
    for (Part& part : parts_) {
      part.reply->fulfill(Result<Reply>(reply));
      reply.first += part.writes.size();
    }
  }

  void fail(const Error& error) {
    for (Part& part : parts_) part.reply->fulfill(Result<Reply>(error));
  }

  Context& api_;
  schema::Forward::Client leader_;
  const MemberId leader_id_;
  const CallerPtr caller_;  // of the first call
  const Instant first_deadline_;
  Instant deadline_;  // the latest
  std::vector<Part> parts_;
  unsigned writes_ = 0;
  std::size_t bytes_ = 0;
  std::size_t acquires_ = 0;
  kj::Promise<void> sent_ = nullptr;
};

kj::Promise<Result<WriteRelay::Reply>> WriteRelay::send(schema::Forward::Client leader,
                                                        const Call& call) {
  std::size_t acquires = 0;
  const bool shares = may_share_request(api_, call, acquires);
  std::weak_ptr<Batch>& unsent = unsent_[std::string(rpc::split_port(call.caller->address).host)];
  std::shared_ptr<Batch> batch = unsent.lock();
  if (!batch || !shares || !batch->accepts(call, acquires)) {
    if (batch) batch->send();
    batch = std::make_shared<Batch>(api_, kj::mv(leader), call);
    unsent = batch;
  }
  auto reply = batch->add(call, acquires);
  if (!shares) {
    unsent.reset();
    batch->send();
  }
  return reply.attach(std::move(batch));
}

void WriteRelay::flush() {
  for (const auto& [host, unsent] : std::exchange(unsent_, {})) {
    if (const auto batch = unsent.lock()) batch->send();
  }
}

}  // namespace coord::service
