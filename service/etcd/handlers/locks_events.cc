#include "service/etcd/handlers/locks_events.h"

#include <utility>

#include "schema/codec.h"

namespace coord::service::etcd {

KeyEvents::KeyEvents(Call& call, std::span<const Keys> keys, std::int64_t from_revision,
                     Kinds kinds)
    : reader_([this](schema::WatchBatch::Reader batch) { add(batch); },
              [&call](std::size_t bytes) { call.hold(bytes); }) {
  auto watch = call.services().getWatch().watchRequest();
  auto request = watch.initRequest();
  auto ranges = request.initRanges(list_size(keys.size()));
  for (unsigned i = 0; i < ranges.size(); ++i) convert(keys[i], ranges[i]);
  request.setFromRevision(static_cast<std::uint64_t>(from_revision));
  request.setNoPut(kinds == Kinds::kDeletes);
  // KJ keeps only a reference to a continuation that is passed as an lvalue.
  auto opened = [this](frontend::WatchReader::Reply reply) {
    if (reply.hasFailure()) failure_ = to_status(reply.getFailure());
  };
  opening_ = reader_.open(call.shared.endpoint, kj::mv(watch))
                 .then(kj::mv(opened), [this](kj::Exception&&) { failure_ = kStopped; });
}

rpc::Task<CallStatus> KeyEvents::next(pb::Event& event) {
  if (opening_) co_await kj::mv(*opening_);
  opening_.reset();
  while (events_.empty()) {
    if (failure_) co_return *failure_;
    co_await reader_.next();
  }
  event = std::move(events_.front());
  events_.pop_front();
  co_return CallStatus();
}

void KeyEvents::add(schema::WatchBatch::Reader batch) {
  if (batch.isFailure()) failure_ = to_status(batch.getFailure());
  if (!batch.isEvents()) return;
  for (const auto event : batch.getEvents()) {
    pb::Event& out = events_.emplace_back();
    out.set_type(event.getDeleted() ? pb::Event::DELETE : pb::Event::PUT);
    convert(event.getCurrent(), *out.mutable_kv());
  }
}

}  // namespace coord::service::etcd
