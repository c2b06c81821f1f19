// The requests of a watch stream: reading them, and answering them in order.
#include <capnp/message.h>

#include <algorithm>
#include <string_view>
#include <utility>
#include <vector>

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
  for (std::size_t count = 0;; ++count) {
    const bool full =
        requests_.size() >= kWatchRequestsMax || request_bytes_ >= kWatchRequestBytesMax;
    const bool ends_turn = count > 0 && count % kWatchRequestsMax == 0;
    if (full || ends_turn) pass_on();
    if (full) co_await has_room_.wait();
    if (ends_turn) co_await call_.shared.timer().afterDelay(0 * kj::SECONDS);
    pb::WatchRequest request;
    auto receiving = call_.receive(request);
    if (!receiving.done()) pass_on();
    const bool received = co_await std::move(receiving);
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
  pass_on();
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
  if (service_) co_return std::nullopt;
  schema::Watch::Client service = reply.getWatch();
  SharedWatches* const watches = co_await call_.shared.endpoint.shared_watches(service);
  // The reader and the responder may both be here.
  if (!service_) {
    service_ = kj::mv(service);
    shared_ = watches;
    handle_ = reply.getHandle();
  }
  co_return std::nullopt;
}

// A defective request goes to the service too, which checks the rights and supplies the header.
void WatchStream::open(CreateWatch create, std::optional<Error> failure) {
  do {
    ++last_number_;
  } while (watches_.contains(last_number_));
  watches_.emplace_hint(watches_.end(), last_number_,
                        Watch{.start = create.start_revision(),
                              .wants_progress = create.progress_notify(),
                              .may_fragment = create.fragment()});
  const std::size_t bytes = create.ByteSizeLong();
  request_bytes_ += bytes;
  Create& pending = std::get<Create>(requests_.emplace_back(
      Create{.number = last_number_, .request = std::move(create), .bytes = bytes}));
  if (failure) {
    pending.reply = *std::move(failure);
  } else {
    unasked_.push_back(&pending);
  }
}

void WatchStream::pass_on() {
  if (unasked_.empty()) return;
  Create& first = *unasked_.front();
  first.asking.emplace(ask_service(std::exchange(unasked_, {})));
}

rpc::Task<void> WatchStream::ask_service(std::vector<Create*> creates) {
  constexpr std::size_t kStructWords = 12;  // the header, or a request without its keys
  std::size_t words = kStructWords;
  for (const Create* create : creates) words += kStructWords + create->bytes / sizeof(capnp::word);
  capnp::MallocMessageBuilder message(static_cast<unsigned>(words));
  auto header = message.initRoot<schema::Header>();
  auto list = message.getOrphanage().newOrphan<capnp::List<schema::WatchRequest>>(
      list_size(creates.size()));
  auto requests = list.get();
  for (unsigned i = 0; i < requests.size(); ++i) {
    fill_watch_request(creates[i]->request, requests[i]);
    requests[i].setNumber(creates[i]->number);
  }
  auto replies = co_await shared_->open(requests.asReader(), header);
  output_.set_member(header.asReader());
  for (std::size_t i = 0; i < creates.size(); ++i) {
    creates[i]->reply = std::move(replies[i]);
    creates[i]->revision = header.getRevision();
  }
}

rpc::Task<CallStatus> WatchStream::answer_requests() {
  while (ended_ || !half_closed_ || !requests_.empty() || !watches_.empty() || progress_owed_ > 0) {
    if (ended_ || requests_.empty()) {
      co_await changed_.wait();
      continue;
    }
    co_await std::visit([this](auto& request) { return answer(request); }, requests_.front());
    requests_.pop_front();
    // Not sooner, or the reader would pass the requests on one by one.
    if (requests_.size() <= kWatchRequestsMax / 2 && request_bytes_ <= kWatchRequestBytesMax / 2) {
      has_room_.notify();
    }
    changed_.notify();
  }
  co_return CallStatus();
}

rpc::Task<void> WatchStream::answer(Create& create) {
  if (create.asking) co_await std::move(*create.asking);
  const Instant give_up = call_.shared.now() + kBusyTimeout;
  while (create.revision && !create.reply.ok()) {
    const bool again = co_await await_admission(call_, create.reply.error(), give_up);
    if (!again) break;
    co_await ask_service({&create});
  }
  request_bytes_ -= create.bytes;
  co_await call_.drained();
  while (output_.fragmenting()) co_await changed_.wait();
  if (!ended_) announce(create);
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

void WatchStream::announce(const Create& create) {
  const Error* const failure = create.reply.ok() ? nullptr : &create.reply.error();
  Watch& watch = watches_.at(create.number);
  if (!failure) watch.service_id = create.reply->id;
  const bool from_now = watch.start == 0 && !failure;
  // A client resumes a watch "from now" at the revision of `created`, so the two must agree.
  output_.advance(static_cast<std::int64_t>(from_now ? create.reply->start.prev().value()
                                                     : create.revision.value_or(0)));
  if (from_now) watch.start = output_.revision() + 1;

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
  announced_.emplace_hint(announced_.end(), id, create.number);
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
