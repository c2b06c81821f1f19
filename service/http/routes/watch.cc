// Watches, as an event stream, a WebSocket or a long poll.
//
// The next batch is read only when the output before it has been written, so a slow client holds
// two batches.
#include <algorithm>
#include <optional>
#include <utility>

#include "raft/base/ascii.h"
#include "schema/codec.h"
#include "service/frontend/watch_reader.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"
#include "service/http/routes/watch_encoder.h"
#include "service/http/wire/syntax.h"
#include "service/http/wire/websocket.h"

namespace coord::service::http {

namespace {

constexpr std::string_view kEventStreamType = "text/event-stream";
// Less than the idle timeouts of proxies.
constexpr milliseconds kProgressInterval{10'000};

WatchFormat format_of(const Request& request) {
  if (is_websocket(request)) return WatchFormat::kWebSocket;
  return request.lists(Header::kAccept, kEventStreamType) ? WatchFormat::kEventStream
                                                          : WatchFormat::kLongPoll;
}

// Returns how long a long poll waits.
milliseconds read_watch(Exchange& exchange, WatchFormat format, schema::WatchRequest::Builder out) {
  Arguments& arguments = *exchange.arguments;
  read_range(arguments, read_subject(exchange, "key")).write_to(out.initRanges(1)[0]);
  auto after = arguments.number("after", limits::kRevisionMax);
  out.setWantPrevious(arguments.flag("previous"));
  const auto only = arguments.choice("only", {"put", "delete"});
  out.setNoDelete(only == 0u);
  out.setNoPut(only == 1u);

  milliseconds wait{0};
  milliseconds progress = kProgressInterval;
  if (format == WatchFormat::kLongPoll) {
    wait = arguments.duration("wait", kWaitMax).value_or(wait);
    // A poll without events must still advance, or compaction would overtake its client.
    progress = std::min(progress, wait / 2);
  } else {
    out.setList(arguments.flag("list"));
    progress = arguments.duration("progress", kWaitMax).value_or(progress);
  }
  out.setProgressMs(static_cast<std::uint32_t>(std::max(progress, milliseconds(1)).count()));

  const std::string_view last_id = exchange.request.header(Header::kLastEventId).value_or("");
  if (!last_id.empty()) {
    after = parse_number(last_id);
    if (!after || *after > limits::kRevisionMax) {
      arguments.reject("Last-Event-ID", "must be a revision");
    }
    out.setList(false);
  }
  if (after) out.setFromRevision(*after + 1);
  return wait;
}

rpc::Task<void> stream_watch(Exchange& exchange, frontend::WatchReader& reader,
                             WatchEncoder& encoder, WatchFormat format) {
  frontend::Connection& connection = exchange.connection;
  while (exchange.request.method() != Method::HEAD) {
    std::string out = encoder.take();
    FramesRead frames{.bytes = connection.input().size()};
    if (format == WatchFormat::kWebSocket && !encoder.failure()) {
      frames = answer_frames(connection.input(), out);
    }
    connection.consume(frames.bytes);
    const bool last = frames.closed || encoder.failure() || connection.input_ended();
    const bool idle = out.empty();
    co_await exchange.send(std::move(out));
    if (last) break;
    // Input may have arrived during the write, so only an iteration without one waits.
    if (!idle) continue;
    co_await reader.next().exclusiveJoin(connection.await_input());
  }
  if (!encoder.within_revision()) co_await exchange.end();
}

// `newest`: the revision when the watch was opened.
rpc::Task<Response> long_poll(Exchange& exchange, frontend::WatchReader& reader,
                              WatchEncoder& encoder, milliseconds wait, std::uint64_t newest) {
  kj::Timer& timer = exchange.timer();
  const kj::TimePoint deadline = timer.now() + to_kj(wait);
  while (!encoder.has_events()) {
    if (encoder.failure()) co_return *encoder.failure();
    if (exchange.connection.input_ended()) break;
    // However short the wait, changes that have already happened are reported.
    const bool caught_up = encoder.through() >= newest;
    if (caught_up && timer.now() >= deadline) break;
    auto next = reader.next().exclusiveJoin(exchange.connection.when_input_ends());
    if (caught_up) next = next.exclusiveJoin(timer.atTime(deadline));
    co_await kj::mv(next);
  }
  if (!encoder.within_revision()) {
    encoder.finish();
    co_return Response(kJsonType, encoder.take());
  }

  co_await exchange.begin(Response(kJsonType, ""));
  while (encoder.within_revision()) {
    co_await exchange.send(encoder.take());
    co_await reader.next();
    if (encoder.failure()) co_return Response();
  }
  encoder.finish();
  co_await exchange.send(encoder.take());
  co_await exchange.end();
  co_return Response();
}

// An EventSource reconnects after a stream has ended, but gives up for good at any status but 200.
Response refuse_watch(const Exchange& exchange, WatchFormat format, const Error& error) {
  const unsigned status = status_of(error.code);
  const bool resumes =
      format == WatchFormat::kEventStream && exchange.request.header(Header::kLastEventId);
  if (!resumes || (status != 429 && status != 503)) return error;
  WatchEncoder encoder({.format = format}, exchange.shared.events);
  encoder.take();
  encoder.fail(error);
  return Response(kEventStreamType, "retry: 1000\n\n" + encoder.take());
}

}  // namespace

bool is_watch(const Exchange& exchange) {
  return format_of(exchange.request) != WatchFormat::kLongPoll || exchange.arguments->has("wait");
}

rpc::Task<Response> watch_keys(Exchange& exchange) {
  const WatchFormat format = format_of(exchange.request);
  exchange.peer.set_protocol(format == WatchFormat::kLongPoll    ? "long-poll"
                             : format == WatchFormat::kWebSocket ? "websocket"
                                                                 : "sse");
  auto call = exchange.services().getWatch().watchRequest(message_size(0));
  const milliseconds wait = read_watch(exchange, format, call.initRequest());
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  Response head(kEventStreamType, "");
  // Asks nginx not to hold events back.
  head.add_header("X-Accel-Buffering", "no");
  if (format == WatchFormat::kWebSocket) head = websocket_handshake(exchange.request);
  if (head.status >= 400) co_return head;

  WatchEncoder::Options options{.format = format,
                                .list = call.getRequest().getList(),
                                .previous = call.getRequest().getWantPrevious()};
  std::optional<WatchEncoder> encoder;
  frontend::WatchReader reader(
      [&encoder](schema::WatchBatch::Reader batch) { encoder->add(batch); },
      [&exchange](std::size_t bytes) { exchange.connection.set_pending(bytes); });
  const auto reply = co_await reader.open(exchange.shared.endpoint, kj::mv(call));
  if (reply.hasFailure()) co_return refuse_watch(exchange, format, decode(reply.getFailure()));
  options.after = reply.getStartRevision() - 1;
  encoder.emplace(options, exchange.shared.events);
  const auto renewing = exchange.login->keep_alive();

  if (format == WatchFormat::kLongPoll) {
    Response response =
        co_await long_poll(exchange, reader, *encoder, wait, reply.getHeader().getRevision());
    co_return response;
  }
  head.add_revision(options.after);
  exchange.close_afterwards();
  co_await exchange.begin(std::move(head));
  co_await stream_watch(exchange, reader, *encoder, format);
  co_return Response();
}

}  // namespace coord::service::http
