#include "service/http/exchange.h"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <utility>

#include "schema/limits.h"

namespace coord::service::http {

namespace {

constexpr auto kMember = frontend::MemoryBudget::WaitsFor::kMember;

// Enough for the longest key and the end of its range, with every byte escaped.
constexpr std::size_t kHeadBytesMax = 64 * limits::kKiB;
static_assert(kHeadBytesMax > 2 * 3 * limits::kConfigurableKeyBytesMax);

// For a whole head, and for any pause in a body.
constexpr kj::Duration kReadTimeout = 10 * kj::SECONDS;
// A body may take kReadTimeout, plus a second for each of these.
constexpr std::size_t kBodyBytesPerSecondMin = 16 * limits::kKiB;

constexpr std::string_view kContinueHead = "HTTP/1.1 100 Continue\r\n\r\n";
constexpr std::string_view kMalformedChunks = "the body's chunks are malformed";
constexpr std::string_view kBodyCutOff = "the request ends within its body";

Response too_slow(std::string_view part) {
  return problem(408, "requestTimeout", fmt::format("the request's {} arrived too slowly", part));
}

Response body_too_large(std::size_t bytes_max) {
  return bad_request(fmt::format("this request's body may have at most {} bytes", bytes_max), 413);
}

const std::string& date_header(Shared& shared) {
  const std::uint64_t now_s = shared.endpoint.clock().wall_ms() / 1000;
  if (now_s != shared.date_s) {
    shared.date_s = now_s;
    shared.date_header = fmt::format("Date: {:%a, %d %b %Y %H:%M:%S} GMT\r\n",
                                     fmt::gmtime(static_cast<std::time_t>(now_s)));
  }
  return shared.date_header;
}

}  // namespace

rpc::Task<std::optional<Response>> Exchange::read_head() {
  const kj::TimePoint deadline = timer().now() + kReadTimeout;
  std::size_t size = head_size(connection.input(), 0);
  while (size == 0 && connection.input().size() <= kHeadBytesMax) {
    const std::size_t searched = connection.input().size();
    if (connection.input_ended()) co_return bad_request("the request ends within its headers");
    if (connection.has_missed(deadline)) co_return too_slow("headers");
    connection.request_memory().hold(searched);
    co_await connection.await_input(deadline);
    size = head_size(connection.input(), searched);
  }
  if (size == 0 || size > kHeadBytesMax) {
    co_return bad_request(
        fmt::format("the URL and the headers may have at most {} bytes", kHeadBytesMax), 431);
  }
  connection.request_memory().hold(size, kMember);
  auto refusal = request.parse(connection.input().substr(0, size));
  connection.consume(size);
  keep_alive_ = !refusal && request.wants_keep_alive();
  body_read_ = !request.has_body();
  head_bytes_ = size;
  co_return refusal;
}

rpc::Task<std::optional<Response>> Exchange::read_body(std::size_t bytes_max) {
  if (request.content_length() > bytes_max) co_return body_too_large(bytes_max);
  if (begin_body()) co_await connection.write(kContinueHead);
  kj::TimePoint start = timer().now();
  while (true) {
    if (!decode_body()) co_return bad_request(kMalformedChunks);
    if (body.size() > bytes_max || decoder_->remaining() > bytes_max - body.size()) {
      co_return body_too_large(bytes_max);
    }
    std::size_t bytes = body.size() + decoder_->remaining();
    // The size of a chunked body is unknown until its end.
    if (request.is_chunked()) bytes = bytes > frontend::MemoryBudget::kSmallBytes ? bytes_max : 0;
    if (!admit({.bytes = bytes, .received = body.size()})) {
      co_await await_turn();
      start = timer().now();
      continue;
    }
    if (decoder_->done()) break;
    if (connection.input_ended()) co_return bad_request(kBodyCutOff);

    const auto earned = static_cast<std::int64_t>(body.size() / kBodyBytesPerSecondMin);
    const kj::TimePoint deadline =
        std::min(timer().now(), start + earned * kj::SECONDS) + kReadTimeout;
    co_await connection.await_input(deadline);
    if (connection.has_missed(deadline)) co_return too_slow("body");
  }
  turn_ = sender_.finish();
  connection.request_memory().hold(head_bytes_ + body.size(), kMember);
  body_read_ = true;
  co_return std::nullopt;
}

rpc::Task<std::optional<Response>> Exchange::read_body_part() {
  if (!decoder_ && begin_body()) co_await connection.write(kContinueHead);
  const std::size_t before = body.size();
  while (true) {
    if (!decode_body()) co_return bad_request(kMalformedChunks);
    body_read_ = decoder_->done();
    if (body_read_ || body.size() > before) co_return std::nullopt;
    if (connection.input_ended()) co_return bad_request(kBodyCutOff);
    co_await connection.await_input();
  }
}

bool Exchange::admit(frontend::RequestQueue::Progress progress) {
  const bool admitted = sender_.admit(progress);
  connection.request_memory().hold(admitted ? head_bytes_ + progress.received : 0);
  return admitted;
}

void Exchange::drop_body() {
  std::string().swap(body);
  arguments.reset();
  connection.request_memory().hold(head_bytes_, kMember);
}

rpc::Task<void> Exchange::respond(Response response) {
  if (begun_) co_return;
  turn_.reset();
  drop_body();
  const std::string head = start_response(response, response.body.size());
  if (request.method() == Method::HEAD) response.body.clear();
  co_await connection.write(head, response.body);
  ended_ = true;
}

rpc::Task<void> Exchange::begin(Response head, std::optional<std::uint64_t> length) {
  const std::string text = start_response(head, length);
  co_await connection.write(text);
}

rpc::Task<void> Exchange::send(std::string part) {
  if (part.empty() || request.method() == Method::HEAD) co_return;
  std::string chunk_size;
  if (chunked_) {
    chunk_size = fmt::format("{:x}\r\n", part.size());
    part += "\r\n";
  }
  co_await connection.write(chunk_size, part);
}

rpc::Task<void> Exchange::end() {
  if (chunked_ && request.method() != Method::HEAD) co_await connection.write("0\r\n\r\n");
  ended_ = true;
}

bool Exchange::begin_body() {
  decoder_.emplace(request.is_chunked() ? std::nullopt : std::optional(request.content_length()));
  return request.lists(Header::kExpect, "100-continue") && !request.is_http_1_0();
}

bool Exchange::decode_body() {
  const auto used = decoder_->decode(connection.input(), body);
  if (used) connection.consume(*used);
  return used.has_value();
}

std::string Exchange::start_response(const Response& response,
                                     std::optional<std::uint64_t> length) {
  begun_ = true;
  ++shared.responses[response.status];
  if (response.status == 401 && login) login->invalidate();
  std::string head = format_head(response);
  head += date_header(shared);
  if (routes == Routes::kAll) {
    const fmt::format_int cluster(shared.dependencies.cluster().value());
    head.append("Coord-Cluster: ").append(cluster.c_str()).append("\r\n");
    const fmt::format_int members(shared.dependencies.members_version().value());
    head.append("Coord-Members: ").append(members.c_str()).append("\r\n");
  }
  if (peer.link != nullptr && peer.link->is_leaving) keep_alive_ = false;
  if (routes == Routes::kAll && shared.endpoint.sends_clients_away()) {
    // Only a response can close a connection without a race against the next request. Coord's own
    // clients begin each connection with these two routes, and may have no other member to go to.
    const bool greets = came_while_draining && keep_alive_ &&
                        (request.path() == "/v1/members" || request.path() == "/v1/login");
    keep_alive_ = greets;
    head += "Coord-Draining: true\r\n";
  }
  const bool upgrades = response.status == 101;
  // The next request could not be told from an unread body.
  if (!body_read_ || upgrades || (!length && request.is_http_1_0())) keep_alive_ = false;
  if (upgrades) {
    head += "Connection: Upgrade\r\n";
  } else if (!keep_alive_) {
    head += "Connection: close\r\n";
  } else if (request.is_http_1_0()) {
    head += "Connection: keep-alive\r\n";
  }
  chunked_ = !length && !upgrades && !request.is_http_1_0();
  if (chunked_) head += "Transfer-Encoding: chunked\r\n";
  if (length && response.status != 204 && response.status != 304) {
    head.append("Content-Length: ").append(fmt::format_int(*length).c_str()).append("\r\n");
  }
  head += "\r\n";
  return head;
}

}  // namespace coord::service::http
