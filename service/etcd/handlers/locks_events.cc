#include "service/etcd/handlers/locks_events.h"

#include <deque>
#include <optional>
#include <utility>

#include "schema/codec.h"
#include "schema/rpc/sync.h"

namespace coord::service::etcd {

// Shared with the sink, which the Watch service may keep longer.
struct KeyEvents::Inbox {
  void fail(CallStatus status) {
    if (!failure) failure = std::move(status);
    filled.notify();
  }

  std::deque<pb::Event> events;  // of one batch
  std::optional<CallStatus> failure;
  rpc::Signal filled;
  rpc::Signal emptied;  // lets the service send the next batch
};

class KeyEvents::Sink final : public schema::WatchSink::Server {
 public:
  explicit Sink(std::weak_ptr<Inbox> inbox) : inbox_(std::move(inbox)) {}

 private:
  kj::Promise<void> deliver(DeliverContext call) override {
    const std::shared_ptr<Inbox> inbox = inbox_.lock();
    if (!inbox) return kj::READY_NOW;
    const auto batch = call.getParams().getBatch();
    if (batch.isFailure()) inbox->fail(to_status(batch.getFailure()));
    if (!batch.isEvents() || batch.getEvents().size() == 0) return kj::READY_NOW;
    for (const auto event : batch.getEvents()) {
      pb::Event& out = inbox->events.emplace_back();
      out.set_type(event.getDeleted() ? pb::Event::DELETE : pb::Event::PUT);
      convert(event.getCurrent(), *out.mutable_kv());
    }
    inbox->filled.notify();
    return inbox->emptied.wait();
  }
  kj::Promise<void> done(DoneContext) override { return kj::READY_NOW; }

  std::weak_ptr<Inbox> inbox_;
};

KeyEvents::KeyEvents(Call& call, std::span<const Keys> keys, std::int64_t from_revision,
                     Kinds kinds)
    : inbox_(std::make_shared<Inbox>()) {
  auto watch = call.services().getWatch().watchRequest();
  auto request = watch.initRequest();
  auto ranges = request.initRanges(list_size(keys.size()));
  for (unsigned i = 0; i < ranges.size(); ++i) convert(keys[i], ranges[i]);
  request.setFromRevision(static_cast<std::uint64_t>(from_revision));
  request.setNoPut(kinds == Kinds::kDeletes);
  watch.setSink(kj::heap<Sink>(inbox_));
  watching_ = watch.send()
                  .then([this](capnp::Response<schema::Watch::WatchResults> reply) {
                    if (reply.hasFailure()) inbox_->fail(to_status(reply.getFailure()));
                    return kj::Promise<void>(kj::NEVER_DONE).attach(kj::mv(reply));
                  })
                  .eagerlyEvaluate([this](kj::Exception&&) { inbox_->fail(kStopped); });
}

KeyEvents::~KeyEvents() noexcept {
  inbox_->emptied.notify();
}

rpc::Task<CallStatus> KeyEvents::next(pb::Event& event) {
  while (inbox_->events.empty()) {
    if (inbox_->failure) co_return *inbox_->failure;
    inbox_->emptied.notify();
    co_await inbox_->filled.wait();
  }
  event = std::move(inbox_->events.front());
  inbox_->events.pop_front();
  co_return CallStatus();
}

}  // namespace coord::service::etcd
