// The requests of a watch stream: reading them, and answering them in order.
#include <algorithm>
#include <string_view>
#include <utility>

#include "schema/codec.h"
#include "schema/model.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/watch_stream.h"

namespace coord::service::etcd {

namespace {

using CreateWatch = pb::WatchRequest::Create;

// Unanswered requests of one stream. Also the most that are read in one turn.
constexpr std::size_t kWatchRequestsMax = 256;
constexpr std::size_t kWatchRequestBytesMax = 64 * limits::kKiB;
// How long a create request is repeated while the member is busy.
constexpr seconds kBusyTimeout{30};
// Further progress requests are merged with those that wait.
constexpr std::size_t kProgressOwedMax = 16;
// The interval of progress_notify that Kubernetes recommends; etcd's default is ten minutes.
constexpr std::uint32_t kProgressNotifyMs = 5'000;

Keys keys_to_watch(const CreateWatch& create) {
  Keys keys = Keys::of(create);
  if (keys.key.empty()) keys.key = std::string_view("\0", 1);
  return keys;
}

// A range that spans the reserved keys becomes the parts before and after them.
void set_watched_ranges(const Keys& keys, schema::WatchRequest::Builder out) {
  const auto ends_after = [&](std::string_view key) {
    return keys.is_open_ended() || keys.range_end > key;
  };
  if (!keys.skips_reserved() || keys.key > kReservedPrefix || !ends_after(kReservedPrefix)) {
    return convert(keys, out.initRanges(1)[0]);
  }
  std::string after_reserved(kReservedPrefix);
  ++after_reserved.back();
  auto ranges = out.initRanges(ends_after(after_reserved) ? 2 : 1);
  convert(Keys{keys.key, kReservedPrefix}, ranges[0]);
  if (ranges.size() == 2) convert(Keys{after_reserved, keys.range_end}, ranges[1]);
}

void fill_watch_request(const CreateWatch& create, schema::WatchRequest::Builder out) {
  set_watched_ranges(keys_to_watch(create), out);
  if (create.start_revision() > 0) {
    out.setFromRevision(static_cast<std::uint64_t>(create.start_revision()));
  }
  out.setAwaitStart(true);
  out.setWantPrevious(create.prev_kv());
  for (const int filter : create.filters()) {
    if (filter == CreateWatch::NOPUT) out.setNoPut(true);
    if (filter == CreateWatch::NODELETE) out.setNoDelete(true);
  }
  out.setProgressMs(kProgressNotifyMs);
  out.setNoProgress(!create.progress_notify());
}

// The cancel_reason for a request that can never succeed, or nothing.
std::string_view defect_of(const CreateWatch& create) {
  if (create.start_revision() < 0) return kCompacted.text;
  if (keys_to_watch(create).is_empty()) return "mvcc: watcher range is empty";
  if (create.watch_id() == kNoWatchId) return "mvcc: watch ID -1 is reserved";
  return {};
}

// Clients take a refusal as final, and resume all their watches at once after a failover. So the
// rate quota and a full queue only delay a watch. A quota on the number of watches, which asks for
// a second's pause, refuses it.
rpc::Task<bool> await_admission(Call& call, Error error, Instant deadline) {
  if (error.retry_after >= seconds(1)) co_return false;
  if (error.retry_after.count() == 0) error.retry_after = milliseconds(50);
  co_return co_await frontend::await_quota(call.shared, error, deadline);
}

}  // namespace

rpc::Task<void> WatchStream::read_requests() {
  for (std::size_t count = 1;; ++count) {
    while (requests_.size() >= kWatchRequestsMax || request_bytes_ >= kWatchRequestBytesMax) {
      co_await changed_.wait();
    }
    if (count % kWatchRequestsMax == 0) co_await call_.shared.timer().afterDelay(0 * kj::SECONDS);
    pb::WatchRequest request;
    const bool received = co_await call_.receive(request);
    if (!received) break;
    if (request.has_create_request()) {
      std::optional<Error> failure;
      if (!service_) failure = co_await attach();
      open(std::move(*request.mutable_create_request()), std::move(failure));
    } else if (request.has_cancel_request()) {
      requests_.emplace_back(Cancel{request.cancel_request().watch_id()});
    } else if (request.has_progress_request()) {
      requests_.emplace_back(Progress());
    }
    changed_.notify();
  }
  half_closed_ = true;
  changed_.notify();
}

rpc::Task<std::optional<Error>> WatchStream::attach() {
  auto request = call_.services().getWatch().shareRequest(capnp::MessageSize{8, 1});
  request.setSink(sink_capability_);
  request.setOneHandle(true);
  const auto reply = co_await request.send();
  output_.set_member(reply.getHeader());
  output_.advance(static_cast<std::int64_t>(reply.getHeader().getRevision()));
  if (reply.hasFailure()) co_return decode(reply.getFailure());
  if (!service_) {
    service_ = reply.getWatch();
    handle_ = reply.getHandle();
  }
  co_return std::nullopt;
}

// A defective request goes to the service too, which checks the rights and supplies the header.
void WatchStream::open(CreateWatch create, std::optional<Error> failure) {
  do {
    ++last_number_;
  } while (watches_.contains(last_number_));
  watches_[last_number_] = {.start = create.start_revision(),
                            .wants_progress = create.progress_notify(),
                            .may_fragment = create.fragment()};
  request_bytes_ += create.ByteSizeLong();
  Create pending{.number = last_number_, .request = std::move(create)};
  if (failure) {
    pending.reply = *std::move(failure);
  } else {
    pending.reply = ask_service(pending);
  }
  requests_.emplace_back(std::move(pending));
}

kj::Promise<WatchStream::Opened> WatchStream::ask_service(const Create& create) {
  const std::size_t key_bytes = create.request.key().size() + create.request.range_end().size();
  auto request = service_->watchRequest(capnp::MessageSize{32 + key_bytes / 8, 0});
  auto out = request.initRequest();
  fill_watch_request(create.request, out);
  out.setNumber(create.number);
  return request.send().then([](Opened&& reply) { return kj::mv(reply); });
}

rpc::Task<CallStatus> WatchStream::answer_requests() {
  while (ended_ || !half_closed_ || !requests_.empty() || !watches_.empty() || progress_owed_ > 0) {
    if (ended_ || requests_.empty()) {
      co_await changed_.wait();
      continue;
    }
    auto answering =
        std::visit([this](auto& request) { return answer(std::move(request)); }, requests_.front());
    co_await std::move(answering);
    requests_.pop_front();
    changed_.notify();
  }
  co_return CallStatus();
}

rpc::Task<void> WatchStream::answer(Create create) {
  std::optional<Opened> reply;
  if (auto* opening = std::get_if<kj::Promise<Opened>>(&create.reply)) {
    reply.emplace(co_await kj::mv(*opening));
  }
  const Instant give_up = call_.shared.now() + kBusyTimeout;
  while (reply && reply->hasFailure()) {
    auto waiting = await_admission(call_, decode(reply->getFailure()), give_up);
    const bool again = co_await std::move(waiting);
    if (!again) break;
    reply.emplace(co_await ask_service(create));
  }
  request_bytes_ -= create.request.ByteSizeLong();
  co_await call_.drained();
  while (output_.fragmenting()) co_await changed_.wait();
  if (ended_) co_return;
  if (reply) co_return announce(create, *reply);
  refuse(create.number, std::get<Error>(create.reply));
}

rpc::Task<void> WatchStream::answer(Cancel cancel) {
  co_await call_.drained();
  while (output_.fragmenting()) co_await changed_.wait();
  const auto found = announced_.find(cancel.id);
  if (ended_ || found == announced_.end()) co_return;
  output_.send_canceled(cancel.id);
  close(found->second);
}

rpc::Task<void> WatchStream::answer(Progress) {
  if (announced_.empty()) {
    co_await call_.drained();
    const std::optional<Error> failure = co_await attach();
    // A client that may not watch gets its answer too, as from etcd.
    if (failure && to_status(*failure).code == Code::kUnavailable) co_return interrupt(*failure);
    if (!ended_) output_.send_progress(kNoWatchId, output_.revision());
    co_return;
  }
  progress_owed_ = std::min(progress_owed_ + 1, kProgressOwedMax);
  if (progress_owed_ == 1) request_progress();
}

void WatchStream::announce(const Create& create, schema::Watch::WatchResults::Reader reply) {
  Watch& watch = watches_.at(create.number);
  watch.service_id = reply.getId();
  const bool from_now = watch.start == 0 && !reply.hasFailure();
  // A client resumes a watch "from now" at the revision of `created`, so the two must agree.
  output_.set_member(reply.getHeader());
  output_.advance(static_cast<std::int64_t>(from_now ? reply.getStartRevision() - 1
                                                     : reply.getHeader().getRevision()));
  if (from_now) watch.start = output_.revision() + 1;

  std::optional<Error> failure;
  if (reply.hasFailure()) failure = decode(reply.getFailure());
  if (failure && failure->code != ErrorCode::kCompacted) return refuse(create.number, *failure);
  const std::int64_t chosen = create.request.watch_id();
  std::string defect(defect_of(create.request));
  if (defect.empty() && chosen != 0 && announced_.contains(chosen)) {
    defect = "mvcc: duplicate watch ID provided on the WatchStream";
  }
  if (!defect.empty()) {
    output_.send_refused(defect);
    return close(create.number);
  }

  while (chosen == 0 && announced_.contains(next_id_)) ++next_id_;
  const std::int64_t id = chosen == 0 ? next_id_++ : chosen;
  output_.send_created(id);
  if (failure) {
    output_.send_compacted(id, static_cast<std::int64_t>(failure->revision.value()));
    return close(create.number);
  }
  watch.id = id;
  announced_.emplace(id, create.number);
  latest_start_ = std::max(latest_start_, watch.start);
  progress_outdated_ = true;
}

void WatchStream::refuse(Number number, const Error& error) {
  const CallStatus status = call_.refine(to_status(error));
  // Clients take a refusal as final, and another member may well accept the watch.
  if (status.code == Code::kUnavailable) return interrupt(error);
  output_.send_refused(cancel_reason(status));
  close(number);
}

}  // namespace coord::service::etcd
