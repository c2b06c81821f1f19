#include "client/lib/pipeline.h"

#include <algorithm>

#include "client/lib/routing/calls.h"
#include "schema/limits.h"

namespace coord::internal {
namespace {

// Enough for a high-latency network; more would only make each batch smaller.
constexpr std::size_t kBatchesInFlightMax = 32;
// A request is not retried with less than 1/kRetryCutoffDivisor of its timeout left.
constexpr int kRetryCutoffDivisor = 8;
constexpr milliseconds kPauseMin{5};
constexpr milliseconds kPauseMax{50};
// Bounds the pause that an overloaded member asks for.
constexpr Duration kOverloadPauseMax = seconds(10);
// How long batches are sent one at a time after such a pause, or after a refused token.
constexpr Duration kSerialTime = seconds(1);
// A live leader responds or rejects within a few heartbeats.
constexpr Duration kSuspectAfter = milliseconds(400);
// A failed leader has usually been replaced by this time. A leader that is only busy must not be
// probed constantly by every waiting client, so the probe interval doubles from here on.
constexpr Duration kProbeBackoffAfter = milliseconds(800);
constexpr Duration kProbeIntervalMax = seconds(1);

// Empty lists are dropped beyond this count, so that ever-changing timeouts cannot leak memory.
constexpr std::size_t kTimeoutListsMax = 256;

}  // namespace

void Deadlines::add(Request& request, milliseconds timeout) {
  if (lists_.size() >= kTimeoutListsMax) {
    std::erase_if(lists_, [](const auto& line) { return line.second.empty(); });
  }
  request.deadline = environment_.clock() + timeout;
  request.deadline_class = timeout;
  lists_[timeout].push_back(request);
  if (request.deadline < armed_) arm();
}

void Deadlines::remove(Request& request) {
  lists_[request.deadline_class].remove(request);
}

void Deadlines::arm() {
  Instant earliest = Instant::max();
  for (const auto& [timeout, line] : lists_) {
    if (!line.empty()) earliest = std::min(earliest, line.first()->deadline);
  }
  if (earliest >= armed_) return;
  armed_ = earliest;
  const Duration delay = std::max(Duration(0), earliest - environment_.clock());
  tasks_.add(environment_.timer.afterDelay(to_kj(delay)).then([this, earliest] {
    // Ignore this timer if an earlier one has superseded it.
    if (armed_ == earliest) expire_due();
  }));
}

void Deadlines::expire_due() {
  const Instant now = environment_.clock();
  armed_ = Instant::max();
  for (auto& [timeout, line] : lists_) {
    while (!line.empty() && line.first()->deadline <= now) {
      Request& request = *line.first();
      request.pipeline->expire(request);
    }
  }
  arm();
}

void Deadlines::taskFailed(kj::Exception&& exception) {
  CHECK(false, "a deadline failed: {}", exception.getDescription().cStr());
}

Pipeline::Pipeline(Parts parts, Route route)
    : parts_(std::move(parts)), route_(route), backoff_(kPauseMin, kPauseMax), tasks_(*this) {}

Pipeline::~Pipeline() {
  close();
}

void Pipeline::submit(std::unique_ptr<Request> request) {
  if (const std::size_t bytes = request->bytes(); bytes > limits::kConfigurableRequestBytesMax) {
    return request->fail(make_error(ErrorCode::kRequestTooLarge,
                                    "the request has {} bytes, and no server accepts more than {}",
                                    bytes, limits::kConfigurableRequestBytesMax));
  }
  Request& added = *request.release();
  added.pipeline = this;
  added.number = next_number_++;
  parts_.deadlines.add(added, added.timeout().count() > 0 ? added.timeout() : parts_.timeout);
  queue_.push_back(added);
}

void Pipeline::flush() {
  if (queue_.empty()) return;
  if (const std::optional<Error> refusal = parts_.directory.refusal()) {
    while (Request* request = queue_.pop_front()) {
      finish(std::unique_ptr<Request>(request), *refusal);
    }
  }
  while (!queue_.empty() && batches_.size() < batches_max()) {
    if (paused_) return;  // flushed again when the pause ends
    auto connection = parts_.directory.pick(route_);
    if (connection == nullptr) return;  // flushed again when the Directory has one
    Batch& batch = batches_.emplace_back();
    gather(batch);
    if (batch.requests.empty()) {
      batches_.pop_back();
      return;
    }
    connection->batch_bytes += batch.bytes;
    batch.connection = std::move(connection);
    batch.sent = parts_.environment.clock();
    send(batch);
  }
}

std::size_t Pipeline::batches_max() const {
  return now() < serial_until_ ? 1 : kBatchesInFlightMax;
}

void Pipeline::take(Batch& batch) {
  Request* request = queue_.pop_front();
  request->batch = &batch;
  request->place = batch.requests.size();
  batch.requests.push_back(request);
  batch.bytes += request->bytes();
}

std::uint32_t Pipeline::deadline_ms(const Batch& batch) const {
  Instant first = Instant::max();
  Instant last = batch.sent;
  bool all_repeatable = true;
  for (const Request* request : batch.requests) {
    first = std::min(first, request->deadline);
    last = std::max(last, request->deadline);
    all_repeatable &= repeatable(*request);
  }
  // Use the earliest deadline only if the requests that it cuts short can be retried.
  const Duration left = (all_repeatable ? first : last) - batch.sent;
  const auto most = std::chrono::floor<milliseconds>(left * 9 / 10).count();
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(most, 1, UINT32_MAX));
}

void Pipeline::note_header(const Batch& batch, schema::Header::Reader header) {
  parts_.directory.answered(*batch.connection, header);
}

void Pipeline::run(Batch& batch, kj::Promise<void> call) {
  call = batch.connection->calls.wrap(kj::mv(call));
  tasks_.add(call.then([this, &batch] { end(batch); },
                       [this, &batch](kj::Exception&& exception) {
                         on_lost(batch, exception);
                         end(batch);
                       }));
}

void Pipeline::end(Batch& batch) {
  const auto place = std::find_if(batches_.begin(), batches_.end(),
                                  [&](const Batch& other) { return &other == &batch; });
  batch.connection->batch_bytes -= batch.bytes;
  batches_.erase(place);
  parts_.schedule();
}

std::unique_ptr<Request> Pipeline::detach(Batch& batch, std::size_t place) {
  Request* request = std::exchange(batch.requests[place], nullptr);
  if (request == nullptr) return nullptr;
  request->batch = nullptr;
  return std::unique_ptr<Request>(request);
}

void Pipeline::answered(Request& request) {
  settle(request);
  backoff_.reset();
}

void Pipeline::settle(Request& request) {
  parts_.deadlines.remove(request);
  on_finished(request);
}

void Pipeline::on_lost(Batch& batch, const kj::Exception& exception) {
  // UNIMPLEMENTED means that the member lacks this RPC, not that the connection was lost.
  const bool unsupported = exception.getType() == kj::Exception::Type::UNIMPLEMENTED;
  for (std::size_t i = 0; i < batch.requests.size(); ++i) {
    auto request = detach(batch, i);
    if (request == nullptr) continue;
    if (unsupported) {
      finish(std::move(request),
             make_error(ErrorCode::kUnsupported, "{} does not support this call",
                        batch.connection->address()));
      continue;
    }
    Error error = make_error(ErrorCode::kConnectionLost, "the connection to {} was lost: {}",
                             batch.connection->address(), exception.getDescription().cStr());
    error.outcome = outcome_in_doubt();
    if (repeatable(*request)) {
      request->maybe_delivered = true;
      request->last_error = std::move(error);
      requeue(std::move(request));
    } else {
      finish(std::move(request), std::move(error));
    }
  }
  if (!unsupported) parts_.directory.lost(batch.connection);
}

void Pipeline::attempt_failed(std::unique_ptr<Request> request, Batch& batch, Error error) {
  if (error.outcome == Outcome::kUnknown && repeatable(*request)) request->maybe_delivered = true;
  if (try_recover(*request, error)) return requeue(std::move(request));
  const bool again = error.outcome == Outcome::kNotApplied ||
                     (error.outcome == Outcome::kUnknown && repeatable(*request));
  // With so little time left, a retry would only turn a known outcome into an unknown one.
  const bool overloaded = error.code == ErrorCode::kOverloaded;
  const Duration rest =
      std::min<Duration>(error.retry_after, overloaded ? kOverloadPauseMax : Duration(kPauseMax));
  const Duration left = request->deadline - now() - (overloaded ? rest : Duration(0));
  const bool too_late = left < Duration(request->deadline_class) / kRetryCutoffDivisor;
  const bool logs_in =
      error.code == ErrorCode::kUnauthenticated && parts_.directory.log_in_again(batch.connection);
  if (logs_in || (overloaded && rest > Duration(0))) serial_until_ = now() + rest + kSerialTime;
  if (overloaded) {
    // Also if this request fails now: the next one would be refused too.
    pause(rest);
    overload_ = error;
  }
  // Also without a retry: a member that lags fails each request just before its deadline.
  if (is_transient(error.code) && !overloaded) parts_.directory.pass_over(*batch.connection);
  if (!again || too_late || !(logs_in || is_transient(error.code))) {
    return finish(std::move(request), std::move(error));
  }

  const bool elsewhere =
      is_leaderless(error.code) && parts_.directory.not_leader(batch.connection, error.leader_hint);
  if (!elsewhere) pause(rest);
  request->last_error = std::move(error);
  requeue(std::move(request));
}

void Pipeline::requeue(std::unique_ptr<Request> request) {
  Request& again = *request.release();
  // Retries keep their original order.
  Request* position = queue_.first();
  while (position != nullptr && position->number < again.number) position = Queue::after(*position);
  queue_.insert_before(position, again);
}

void Pipeline::finish(std::unique_ptr<Request> request, Error error) {
  settle(*request);
  if (request->maybe_delivered && error.outcome == Outcome::kNotApplied &&
      !is_definitive(error.code)) {
    error.outcome = outcome_in_doubt();
  }
  request->fail(std::move(error));
}

void Pipeline::expire(Request& request) {
  if (request.batch != nullptr) {
    request.batch->requests[request.place] = nullptr;
    request.batch = nullptr;
    // It was sent and has no response.
    request.maybe_delivered = true;
  } else {
    queue_.remove(request);
  }
  std::unique_ptr<Request> owned(&request);
  Error error;
  if (auto missing = blocking_error(request)) request.last_error = std::move(missing);
  if (!request.last_error.has_value()) request.last_error = overload_;
  const Error unconnected = parts_.directory.why_unconnected();
  if (!unconnected.message.empty() && unconnected.code != ErrorCode::kUnreachable) {
    error = unconnected;
  } else if (request.last_error.has_value() && is_transient(request.last_error->code)) {
    error = *request.last_error;
  } else {
    error = make_error(ErrorCode::kDeadlineExceeded, "no answer within {} ms",
                       request.deadline_class.count());
    if (!unconnected.message.empty()) {
      error.code = ErrorCode::kUnreachable;
      error.message += " (" + unconnected.message + ")";
    }
  }
  error.outcome = request.maybe_delivered ? outcome_in_doubt() : Outcome::kNotApplied;
  settle(request);
  owned->fail(std::move(error));
}

void Pipeline::pause(Duration at_least) {
  if (paused_) return;
  const Duration most = backoff_.next();
  const Duration jitter{static_cast<std::int64_t>(
      parts_.environment.random() % static_cast<std::uint64_t>((most - kPauseMin / 2).count()))};
  const Duration wait = std::max<Duration>(kPauseMin / 2 + jitter, at_least);
  paused_ = true;
  tasks_.add(parts_.environment.timer.afterDelay(to_kj(wait)).then([this] {
    paused_ = false;
    overload_.reset();
    parts_.schedule();
  }));
}

void Pipeline::check_batches(Instant now) {
  for (Batch& batch : batches_) {
    // Batches are in send order, so the rest are younger.
    if (now - batch.sent < kSuspectAfter) return;
    if (batch.connection->closed()) continue;
    if (now < batch.next_probe) return;
    batch.next_probe = now + std::min(now - batch.sent - kProbeBackoffAfter, kProbeIntervalMax);
    auto connection = batch.connection;
    return parts_.directory.suspect(connection, route_);
  }
}

void Pipeline::close() {
  while (Request* request = queue_.pop_front()) cancel(*request);
  for (Batch& batch : batches_) {
    for (Request*& place : batch.requests) {
      Request* request = std::exchange(place, nullptr);
      if (request == nullptr) continue;
      request->maybe_delivered = true;
      cancel(*request);
    }
  }
}

void Pipeline::cancel(Request& request) {
  std::unique_ptr<Request> owned(&request);
  settle(request);
  Error error = make_error(ErrorCode::kCancelled, "the client was closed");
  if (request.maybe_delivered) error.outcome = outcome_in_doubt();
  owned->fail(std::move(error));
}

void Pipeline::taskFailed(kj::Exception&& exception) {
  CHECK(false, "a task of a pipeline failed: {}", exception.getDescription().cStr());
}

}  // namespace coord::internal
