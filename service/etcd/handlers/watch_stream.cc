// A watch stream's lifecycle, and its handling of the service's batches.
#include "service/etcd/handlers/watch_stream.h"

#include <fmt/format.h>
#include <kj/debug.h>

#include <algorithm>
#include <iterator>
#include <span>
#include <string_view>
#include <utility>

#include "raft/base/check.h"
#include "schema/codec.h"
#include "service/etcd/handlers/handlers.h"

namespace coord::service::etcd {

namespace {

// Freeing the nodes of a large map at once would block the loop.
template <class Map>
void free_in_slices(Shared& shared, Map& map) {
  constexpr std::size_t kSliceNodes = 8192;
  if (map.size() <= kSliceNodes) return;
  auto next_turn = shared.timer().afterDelay(0 * kj::SECONDS);
  shared.detach(next_turn.then([&shared, rest = std::move(map)]() mutable {
    rest.erase(rest.begin(), std::next(rest.begin(), kSliceNodes));
    free_in_slices(shared, rest);
  }));
}

}  // namespace

// The service may hold this longer than the stream exists. It makes one call at a time.
class WatchStream::Sink final : public DirectSink {
 public:
  WatchStream* stream = nullptr;

 protected:
  bool is_ready(Number number) override { return stream != nullptr && stream->is_ready(number); }
  void take(schema::WatchBatch::Reader batch, Number number) override {
    stream->take(batch, number);
  }
  kj::Promise<void> deliver(DeliverContext context) override {
    if (stream == nullptr) return KJ_EXCEPTION(DISCONNECTED, "the watch stream has ended");
    return stream->deliveries_.wrap(stream->deliver(context.getParams().getBatch()).promise());
  }
};

WatchStream::WatchStream(Call& call) : call_(call), output_(call), sink_capability_(nullptr) {
  auto sink = kj::heap<Sink>();
  sink_ = sink.get();
  sink_->stream = this;
  sink_capability_ = call.shared.endpoint.direct_sink(kj::mv(sink));
}

WatchStream::~WatchStream() noexcept {
  sink_->stream = nullptr;
  free_in_slices(call_.shared, watches_);
  free_in_slices(call_.shared, announced_);
}

kj::Promise<CallStatus> WatchStream::run() {
  auto ending = kj::newPromiseAndFulfiller<CallStatus>();
  end_ = kj::mv(ending.fulfiller);
  reading_ = read_requests().promise().eagerlyEvaluate([this](kj::Exception&& exception) {
    end({Code::kInternal, exception.getDescription().cStr()});
  });
  return ending.promise.exclusiveJoin(answer_requests().promise());
}

rpc::Task<void> WatchStream::deliver(schema::WatchBatch::Reader batch) {
  if (ended_) co_return;
  output_.set_member(batch.getHeader());
  try {
    if (batch.isEvents()) co_await deliver_events(batch);
    if (batch.isProgress()) co_await deliver_progress(batch);
    if (batch.isFailure()) co_await deliver_failure(batch);
  } catch (const kj::Exception& exception) {
    // Otherwise the service would drop the watches, and the client would wait forever.
    end({Code::kInternal, exception.getDescription().cStr()});
  }
}

bool WatchStream::is_ready(Number number) {
  return find(number) != nullptr && !output_.is_joining() && call_.is_drained();
}

void WatchStream::take(schema::WatchBatch::Reader batch, Number number) {
  const Watch& watch = watches_.at(number);
  output_.set_member(batch.getHeader());
  const bool sent =
      output_.send_events(output_.serialize(batch), {.id = watch.id, .start = watch.start});
  CHECK(sent, "only a split revision can be too large");
}

rpc::Task<void> WatchStream::deliver_events(schema::WatchBatch::Reader batch) {
  const std::vector<WatchOutput::Event> all = output_.serialize(batch);
  const std::size_t bytes = 2 * batch.totalSize().wordCount * sizeof(capnp::word);  // with `all`
  call_.hold((batch_bytes_ += bytes) + output_.joined_bytes());
  KJ_DEFER(call_.hold((batch_bytes_ -= bytes) + output_.joined_bytes()));
  for (const Number number : batch.getWatches()) {
    // A half-joined revision must not wait for the client: the transport could not reclaim it.
    if (!output_.is_joining() || output_.fragmenting()) co_await wait_for(number);
    const Watch* watch = find(number);
    if (watch == nullptr) continue;
    const WatchOutput::EventOptions options{.id = watch->id,
                                            .start = watch->start,
                                            .may_fragment = watch->may_fragment,
                                            .partial = batch.getPartial()};
    const bool was_fragmenting = output_.fragmenting().has_value();
    if (!output_.send_events(all, options)) {
      // Clients recover from a compaction by reading the keys again. Some ignore other reasons.
      const std::int64_t revision = all.back().revision;
      output_.send_compacted(options.id, revision + 1, output_.too_large(revision));
      close(number);
    }
    if (was_fragmenting) changed_.notify();
  }
}

rpc::Task<void> WatchStream::deliver_failure(schema::WatchBatch::Reader batch) {
  const Error error = decode(batch.getFailure());
  if (error.code != ErrorCode::kCompacted && error.code != ErrorCode::kPermissionDenied) {
    co_return interrupt(error);
  }
  for (const Number number : batch.getWatches()) {
    if (!watches_.contains(number)) continue;
    // This cannot wait for the last fragment: it is queued behind this batch.
    const auto fragmenting = output_.fragmenting();
    if (fragmenting && fragmenting != watches_.at(number).id) co_return interrupt(error);
    co_await wait_for(number);
    const Watch* watch = find(number);
    if (watch == nullptr) continue;
    if (error.code == ErrorCode::kCompacted) {
      output_.send_compacted(watch->id, static_cast<std::int64_t>(error.revision.value()));
    } else {
      output_.send_canceled(watch->id, cancel_reason(to_status(error)));
    }
    close(number);
  }
}

rpc::Task<void> WatchStream::deliver_progress(schema::WatchBatch::Reader batch) {
  const auto revision = std::max<std::int64_t>(static_cast<std::int64_t>(batch.getProgress()), 1);
  if (batch.getWatches().size() == 0) {
    co_await call_.drained();
    co_return on_all_caught_up(revision);
  }
  for (const Number number : batch.getWatches()) {
    co_await call_.drained();
    const Watch* watch = find(number);
    if (watch != nullptr && watch->wants_progress) output_.send_progress(watch->id, revision);
  }
}

void WatchStream::on_all_caught_up(std::int64_t revision) {
  if (ended_ || progress_owed_ == 0) return;
  if (progress_outdated_ || revision < output_.revision()) return request_progress();
  if (latest_start_ - 1 > revision) {
    latest_start_ = 0;
    for (const auto& [number, watch] : watches_) {
      if (watch.is_announced()) latest_start_ = std::max(latest_start_, watch.start);
    }
  }
  // A client applies the response to all watches, and would resume one before its start.
  if (latest_start_ - 1 <= revision) output_.send_progress(kNoWatchId, revision);
  --progress_owed_;
  request_progress();
}

void WatchStream::request_progress() {
  if (progress_owed_ == 0) return changed_.notify();
  if (announced_.empty()) {
    // No watch can be behind, so the responder takes over.
    for (; progress_owed_ > 0; --progress_owed_) requests_.emplace_back(Progress());
    return changed_.notify();
  }
  progress_outdated_ = false;
  auto request = handle_->requestProgressRequest(capnp::MessageSize{4, 0});
  asking_ = request.send().ignoreResult().eagerlyEvaluate([this](kj::Exception&& exception) {
    end({Code::kInternal, exception.getDescription().cStr()});
  });
}

rpc::Task<void> WatchStream::wait_for(Number number) {
  while (watches_.contains(number) && !watches_.at(number).is_announced()) co_await changed_.wait();
  co_await call_.drained();
}

WatchStream::Watch* WatchStream::find(Number number) {
  const auto found = watches_.find(number);
  return !ended_ && found != watches_.end() && found->second.is_announced() ? &found->second
                                                                            : nullptr;
}

void WatchStream::close(Number number) {
  const auto found = watches_.find(number);
  if (found->second.service_id != 0) shared_->cancel(found->second.service_id);
  announced_.erase(found->second.id);
  watches_.erase(found);
  changed_.notify();
}

// etcd's Go client resumes after UNAVAILABLE, unless its text is that of kNoLeader.
void WatchStream::interrupt(const Error& error) {
  CallStatus status = to_status(error);
  const bool no_leader = status == CallStatus(kNoLeader);
  if (status.code != Code::kUnavailable || (no_leader && !call_.requires_leader)) {
    status = {Code::kUnavailable, error.message};
  }
  end(std::move(status));
}

void WatchStream::end(CallStatus status) {
  if (!std::exchange(ended_, true)) end_->fulfill(std::move(status));
}

std::string cancel_reason(const CallStatus& error) {
  const std::string_view code = error.code == Code::kPermissionDenied    ? "PermissionDenied"
                                : error.code == Code::kUnauthenticated   ? "Unauthenticated"
                                : error.code == Code::kResourceExhausted ? "ResourceExhausted"
                                : error.code == Code::kInvalidArgument   ? "InvalidArgument"
                                                                         : "Unknown";
  return fmt::format("rpc error: code = {} desc = {}", code, error.message);
}

namespace {

rpc::Task<CallStatus> serve_watch_stream(Call& call) {
  WatchStream stream(call);
  co_return co_await stream.run();
}

}  // namespace

std::span<const Method> watch_methods() {
  static constexpr Method kMethods[] = {
      {.path = "/etcdserverpb.Watch/Watch",
       .gateway_path = "/watch",
       .handler = serve_watch_stream,
       .kind = Method::Kind::kWatch,
       .shape = Method::Shape::kBothStreams},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
