#include "service/frontend/watch_reader.h"

#include <utility>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"

namespace coord::frontend {

struct WatchReader::State {
  bool is_wanted() { return consumed.get() != nullptr && consumed->isWaiting(); }
  void take(schema::WatchBatch::Reader batch) {
    failed = batch.isFailure();
    consume(batch);
    consumed->fulfill();
  }

  Consumer consume;  // null once the reader is gone
  Holder hold;
  bool failed = false;
  rpc::Signal wanted;
  kj::Own<kj::PromiseFulfiller<void>> consumed;  // of next()
};

class WatchReader::Sink final : public service::DirectSink {
 public:
  explicit Sink(std::shared_ptr<State> state) : state_(std::move(state)) {}

 private:
  kj::Promise<void> deliver(DeliverContext call) override { return hand_over(state_, call); }
  bool is_ready(std::uint32_t) override { return state_->consume && state_->is_wanted(); }
  void take(schema::WatchBatch::Reader batch, std::uint32_t) override { state_->take(batch); }
  // Follows a batch that has already reported the failure.
  kj::Promise<void> done(DoneContext) override { return kj::READY_NOW; }

  static rpc::Task<void> hand_over(std::shared_ptr<State> state, DeliverContext call) {
    const auto batch = call.getParams().getBatch();
    const bool waits = state->consume && !state->is_wanted();
    if (waits) state->hold(batch.totalSize().wordCount * sizeof(capnp::word));
    while (state->consume && !state->is_wanted()) co_await state->wanted.wait();
    if (!state->consume) co_return;
    if (waits) state->hold(0);
    state->take(batch);
  }

  const std::shared_ptr<State> state_;
};

WatchReader::WatchReader(Consumer consume, Holder hold) : state_(std::make_shared<State>()) {
  state_->consume = std::move(consume);
  state_->hold = std::move(hold);
}

WatchReader::~WatchReader() noexcept {
  state_->consume = nullptr;
  state_->hold(0);
  state_->wanted.notify();
}

kj::Promise<WatchReader::Reply> WatchReader::open(service::Endpoint& endpoint, Request request) {
  request.setSink(endpoint.direct_sink(kj::heap<Sink>(state_)));
  return request.send().then([this](Reply reply) {
    if (!reply.hasFailure()) handle_ = reply.getHandle();
    return reply;
  });
}

kj::Promise<void> WatchReader::next() {
  if (state_->failed) return kj::READY_NOW;
  state_->wanted.notify();
  auto pair = kj::newPromiseAndFulfiller<void>();
  state_->consumed = kj::mv(pair.fulfiller);
  return kj::mv(pair.promise);
}

}  // namespace coord::frontend
