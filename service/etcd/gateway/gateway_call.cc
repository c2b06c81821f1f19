#include "service/etcd/gateway/gateway_call.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/limits.h"
#include "raft/base/printable.h"
#include "service/etcd/grpc/grpc_framing.h"

namespace coord::service::etcd {

namespace {

// The JSON that one call reads or prints in a turn of the loop.
constexpr std::size_t kJsonSliceBytes = 64 * limits::kKiB;
// The minimum cost of a message, because its handler has work to do as well.
constexpr std::size_t kJsonMessageBytesMin = limits::kKiB;
// A stream with more than this unsent is not drained.
constexpr std::size_t kUnsentJsonBytesMax = 64 * limits::kKiB;
// A larger unary response is sent in chunks.
constexpr std::size_t kUnchunkedBytesMax = 16 * limits::kKiB;
// A stream that requires a leader outlasts an election.
constexpr kj::Duration kInterruptionCheckInterval = 3 * kj::SECONDS;

constexpr KnownError kClientGone{Code::kCancelled, "context canceled"};

unsigned http_status_of(Code code) {
  // In the order of Code.
  constexpr std::array<unsigned, 17> kStatuses = {200, 408, 500, 400, 504, 404, 409, 403, 429,
                                                  400, 409, 400, 501, 500, 503, 500, 401};
  static_assert(kStatuses.size() == static_cast<std::size_t>(Code::kUnauthenticated) + 1);
  return kStatuses[static_cast<std::size_t>(code)];
}

http::Response error_response(const CallStatus& status) {
  JsonWriter json;
  json.object().text("error", status.message).text("message", status.message);
  json.number("code", static_cast<unsigned>(status.code)).end_object();
  // etcd sends 503, after which HTTP libraries repeat a write that may have been applied.
  const bool may_have_applied = status == CallStatus(kTimedOut);
  return {http::kJsonType, json.take(), may_have_applied ? 504 : http_status_of(status.code)};
}

// The last chunk of a stream that fails.
std::string error_chunk(const CallStatus& status) {
  const unsigned http_status = http_status_of(status.code);
  JsonWriter json;
  json.object().object("error").number("grpc_code", static_cast<unsigned>(status.code));
  json.number("http_code", http_status).text("message", status.message);
  return json.text("http_status", http::title_of(http_status)).end_object().end_object().take();
}

CallStatus larger_than_max(std::string_view sizes) {
  return {Code::kResourceExhausted,
          fmt::format("grpc: received message larger than max ({})", sizes)};
}

CallStatus json_too_large(std::size_t bytes_max) {
  return larger_than_max(fmt::format("{} bytes of JSON", bytes_max));
}

}  // namespace

rpc::Task<http::Response> GatewayCall::run() {
  // The client of a stream may send more requests after it has seen responses.
  const bool body_is_stream =
      method_.shape == Method::Shape::kBothStreams && exchange_.request.is_chunked();
  auto reading =
      body_is_stream ? exchange_.read_body_part() : exchange_.read_body(body_bytes_max());
  std::optional<http::Response> refusal = co_await std::move(reading);
  if (refusal && refusal->status == 413) co_return error_response(json_too_large(body_bytes_max()));
  if (refusal) co_return *std::move(refusal);
  if (const CallStatus status = read_metadata(); !status.ok()) co_return error_response(status);

  auto responding = method_.shape == Method::Shape::kUnary ? respond_once() : respond_with_stream();
  http::Response response = co_await std::move(responding);
  co_return response;
}

rpc::Task<bool> GatewayCall::receive(Message& request) {
  JsonReader reader(request);
  CallStatus status = co_await read_message(reader);
  if (!status.ok()) co_await abort(std::move(status));
  const bool is_first = !std::exchange(has_received_, true);
  const bool takes_many = method_.shape == Method::Shape::kBothStreams;
  if (reader.failed()) {
    // etcd reports only a malformed first message, and takes a later one for the end of the body.
    if (is_first) {
      malformed_ = true;
      status = {takes_many ? Code::kUnknown : Code::kInvalidArgument, reader.error()};
      co_await abort(std::move(status));
    }
    request.Clear();
    input_abandoned_ = true;
  }
  const std::size_t bytes = request.ByteSizeLong();
  const std::size_t bytes_max = shared.options.limits.request_bytes_max;
  if (bytes > bytes_max) {
    status = larger_than_max(fmt::format("{} vs. {}", bytes, bytes_max));
    co_await abort(std::move(status));
  }
  if (!takes_many || parsed_ == exchange_.body.size() || reader.failed()) {
    // The call may wait for long now, and holds the message instead of the body.
    exchange_.drop_body();
    parsed_ = 0;
    exchange_.connection.request_memory().hold(bytes, frontend::MemoryBudget::WaitsFor::kMember);
  }
  // Outside a stream of requests, an empty body is an empty message.
  co_return takes_many ? reader.done() : is_first;
}

void GatewayCall::send(const Message& response) {
  send_joined({}, response);
}

void GatewayCall::send_joined(std::vector<std::string> parts, const Message& last) {
  response_bytes_ += responses_.emplace_back(last, std::move(parts)).held_bytes();
  hold(handler_bytes_);
  progressed_.notify();
}

bool GatewayCall::is_drained() const {
  // A unary response is sent only after its handler has ended.
  return method_.shape == Method::Shape::kUnary || response_bytes_ <= kUnsentJsonBytesMax;
}

kj::Promise<void> GatewayCall::drained() {
  if (is_drained()) return kj::READY_NOW;
  std::erase_if(draining_, [](auto& waiter) { return !waiter->isWaiting(); });
  auto pair = kj::newPromiseAndFulfiller<void>();
  draining_.push_back(kj::mv(pair.fulfiller));
  return kj::mv(pair.promise);
}

CallStatus GatewayCall::read_metadata() {
  using enum http::Header;
  const http::Request& request = exchange_.request;
  for (const http::Header header : {kGrpcToken, kAuthorization, kGrpcAuthorization}) {
    if (token.empty()) token = request.header(header).value_or("");
  }
  requires_leader = request.header(kGrpcHasLeader) == "true";
  const std::string_view text = request.header(kGrpcTimeout).value_or("");
  if (text.empty()) return {};
  const std::optional<Duration> timeout = parse_timeout(text);
  if (!timeout) return {Code::kInvalidArgument, "invalid grpc-timeout: " + printable(text)};
  if (*timeout > Duration::zero()) deadline = shared.endpoint.clock().now() + *timeout;
  return {};
}

kj::Promise<CallStatus> GatewayCall::serve_method() {
  auto aborted = kj::newPromiseAndFulfiller<CallStatus>();
  aborted_ = kj::mv(aborted.fulfiller);
  kj::Promise<CallStatus> ended = aborted.promise.exclusiveJoin(watch_for_interruption());
  if (method_.is_endless()) {
    ended = ended.exclusiveJoin(
        shared.endpoint.streams_must_end().then([] { return CallStatus(kStopped); }));
  }
  if (deadline) {
    const auto expiry = [] { return CallStatus(kDeadlinePassed); };
    const kj::Duration left = to_kj(*deadline - shared.endpoint.clock().now());
    ended = ended.exclusiveJoin(shared.timer().afterDelay(left).then(expiry));
  }
  return ended.exclusiveJoin(serve(method_, *this)).then([this](CallStatus status) {
    // A connection beyond a quota must not stay open.
    if (!login && status == CallStatus(kTooManyRequests)) exchange_.close_afterwards();
    return status;
  });
}

rpc::Task<CallStatus> GatewayCall::watch_for_interruption() {
  frontend::Connection& connection = exchange_.connection;
  for (bool had_leader = true;;) {
    co_await connection.when_input_ends().exclusiveJoin(
        shared.timer().afterDelay(kInterruptionCheckInterval));
    if (connection.input_ended()) co_return kClientGone;
    // The end of the input cannot be seen behind what the client has sent ahead.
    if ((exchange_.is_body_read() || input_abandoned_) && connection.is_input_paused()) {
      exchange_.close_afterwards();
      co_return kClientGone;
    }
    if (!requires_leader || method_.shape == Method::Shape::kUnary) continue;
    const bool has_leader = shared.endpoint.has_leader();
    if (!has_leader && !had_leader) co_return kNoLeader;
    had_leader = has_leader;
  }
}

void GatewayCall::hold(std::size_t bytes) {
  handler_bytes_ = bytes;
  exchange_.connection.set_pending(response_bytes_ + handler_bytes_);
}

kj::Promise<void> GatewayCall::abort(CallStatus status) {
  aborted_->fulfill(std::move(status));
  return kj::NEVER_DONE;
}

rpc::Task<CallStatus> GatewayCall::read_message(JsonReader& reader) {
  if (slice_is_used_up(kJsonMessageBytesMin)) co_await exchange_.yield();
  // The previous message of a stream is no longer held.
  if (!exchange_.is_body_read()) exchange_.connection.request_memory().hold(0);
  std::size_t bytes = 0;
  while (!reader.done() && !reader.failed()) {
    if (parsed_ == exchange_.body.size()) {
      if (exchange_.is_body_read()) break;
      exchange_.body.clear();
      parsed_ = 0;
      // An incomplete message counts, so that a slow sender is evicted.
      const std::size_t most = bytes > frontend::MemoryBudget::kSmallBytes ? body_bytes_max() : 0;
      while (bytes > 0 && !exchange_.admit({.bytes = most, .received = bytes})) {
        co_await exchange_.await_turn();
      }
      const std::optional<http::Response> refusal = co_await exchange_.read_body_part();
      if (refusal) co_return CallStatus{Code::kInvalidArgument, "the body's chunks are malformed"};
    }
    const std::size_t used =
        reader.feed(std::string_view(exchange_.body).substr(parsed_, kJsonSliceBytes));
    parsed_ += used;
    bytes = reader.begun() ? bytes + used : 0;
    if (bytes > body_bytes_max()) co_return json_too_large(body_bytes_max());
    if (slice_is_used_up(used)) co_await exchange_.yield();
  }
  exchange_.end_turn();
  reader.finish();
  co_return CallStatus();
}

rpc::Task<http::Response> GatewayCall::respond_once() {
  const CallStatus status = co_await serve_method();
  if (!status.ok()) co_return error_response(status);
  exchange_.drop_body();
  JsonPrinter& printer = responses_.at(0);
  http::Response response(http::kJsonType, "");
  printer.print(response.body, kJsonSliceBytes);
  if (printer.done() && response.body.size() <= kUnchunkedBytesMax) co_return response;

  std::string part = std::exchange(response.body, {});
  co_await exchange_.begin(std::move(response));
  for (;;) {
    co_await exchange_.send(std::exchange(part, {}));
    if (printer.done()) break;
    co_await exchange_.yield();
    printer.print(part, kJsonSliceBytes);
  }
  co_await exchange_.end();
  co_return http::Response();
}

rpc::Task<http::Response> GatewayCall::respond_with_stream() {
  std::optional<CallStatus> status;
  const auto record = [this, &status](CallStatus ended) {
    status = std::move(ended);
    progressed_.notify();
  };
  const auto serving = serve_method().then(record).eagerlyEvaluate([record](kj::Exception&& error) {
    record({Code::kInternal, error.getDescription().cStr()});
  });

  // The head waits for the first message, because it has the status of an error before that.
  while (responses_.empty() && !status) co_await progressed_.wait();
  if (malformed_ && status) co_return error_response(*status);
  http::Response head(http::kJsonType, "", responses_.empty() ? http_status_of(status->code) : 200);
  // Asks nginx not to hold messages back.
  head.add_header("X-Accel-Buffering", "no");
  co_await exchange_.begin(std::move(head));
  for (;;) {
    while (responses_.empty() && !status) co_await progressed_.wait();
    if (responses_.empty()) break;
    co_await send_line();
  }
  if (!status->ok()) co_await exchange_.send(error_chunk(*status));
  co_await exchange_.end();
  co_return http::Response();
}

// Clients parse each chunk by itself, so a message is printed completely before it is sent.
rpc::Task<void> GatewayCall::send_line() {
  JsonPrinter& printer = responses_.front();
  std::string line = R"({"result":)";
  line.reserve(2 * printer.held_bytes() + kJsonMessageBytesMin);
  while (!printer.done()) {
    const std::size_t before = line.size();
    printer.print(line, kJsonSliceBytes);
    if (slice_is_used_up(line.size() - before)) co_await exchange_.yield();
  }
  line += "}\n";
  response_bytes_ -= printer.held_bytes();
  responses_.pop_front();
  hold(handler_bytes_);
  co_await exchange_.send(std::move(line));
  if (response_bytes_ > kUnsentJsonBytesMax) co_return;
  for (auto& waiter : std::exchange(draining_, {})) waiter->fulfill();
}

// Base64 and names make JSON larger than the message that it stands for.
std::size_t GatewayCall::body_bytes_max() const {
  return 2 * shared.options.limits.request_bytes_max;
}

bool GatewayCall::slice_is_used_up(std::size_t bytes) {
  slice_bytes_ += bytes;
  if (slice_bytes_ < kJsonSliceBytes) return false;
  slice_bytes_ = 0;
  return true;
}

}  // namespace coord::service::etcd
