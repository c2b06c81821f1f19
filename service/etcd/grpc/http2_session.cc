#include "service/etcd/grpc/http2_session.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <iterator>
#include <limits>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/limits.h"
#include "schema/rpc/net/stream.h"
#include "service/frontend/connection.h"

namespace coord::service::etcd {

namespace {

// Never the bottleneck: it is reopened at once, so that an unread stream cannot block the others.
constexpr std::int32_t kConnectionWindowBytes = 8 * limits::kMiB;
constexpr std::size_t kContinuationsMax = 8;

// Input goes to nghttp2 in pieces, between which the connection may have to wait.
constexpr std::size_t kInputPieceBytes = 4 * limits::kKiB;
// What a connection may cost in one turn of the loop. A frame or message counts as 1 KiB.
constexpr std::size_t kTurnBytesMax = 256 * limits::kKiB;
constexpr std::size_t kFrameCostBytes = 1 * limits::kKiB;
// Reading pauses above this. With the pings of one more piece, it stays below the 1000 unsent
// acknowledgements at which nghttp2 gives up.
constexpr std::size_t kQueuedFramesMax = 512;

// Just above the size from which rpc::Stream writes without a copy.
constexpr std::size_t kBatchBytes = 65 * limits::kKiB;
// nghttp2 sends no larger frame. A batch ends with the one that takes it past kBatchBytes.
constexpr std::size_t kFrameHeadBytes = 9;
constexpr std::size_t kFrameBytesMax = kFrameHeadBytes + 16 * limits::kKiB;
constexpr std::size_t kSmallBatchBytes = 512;

// Against "rapid reset" (CVE-2023-44487): 10,000 at once, then 1,000 a second. nghttp2's own limit
// is off, because it reads the real clock, and counts the reset that ends each lease renewal of
// some clients.
constexpr kj::Duration kResetCost = 1 * kj::MILLISECONDS;
constexpr kj::Duration kResetDebtMax = 10'000 * kResetCost;

// For the client's preface, which ends with its first frame.
constexpr kj::Duration kPrefaceTimeout = 10 * kj::SECONDS;
// etcd's defaults.
constexpr kj::Duration kPingInterval = 2 * kj::HOURS;
constexpr kj::Duration kPingTimeout = 20 * kj::SECONDS;
constexpr kj::Duration kLingerTime = 2 * kj::SECONDS;

using PingData = std::array<std::uint8_t, 8>;
constexpr PingData kClosingPing = {'c', 'l', 'o', 's', 'i', 'n', 'g'};

std::string_view text_of(const std::uint8_t* data, std::size_t size) {
  return {reinterpret_cast<const char*>(data), size};
}

// gRPC's clients ping after each response, to estimate the bandwidth. Unless the acknowledgement
// waits for the next response, each call takes two writes.
bool is_one_ping_ack(std::string_view batch) {
  constexpr std::size_t kType = 3;  // offsets in a frame (RFC 9113, 4.1)
  constexpr std::size_t kFlags = 4;
  return batch.size() == kFrameHeadBytes + sizeof(PingData) && batch[kType] == NGHTTP2_PING &&
         batch[kFlags] == NGHTTP2_FLAG_ACK;
}

// Headers as nghttp2 takes them. It copies the text.
class HeaderArray {
 public:
  explicit HeaderArray(Http2Session::Headers headers) {
    CHECK_LE(headers.size(), array_.size());
    const auto bytes = [](std::string_view text) {
      return reinterpret_cast<std::uint8_t*>(const_cast<char*>(text.data()));
    };
    std::ranges::transform(headers, array_.begin(), [&](const Http2Session::Header& header) {
      return nghttp2_nv{bytes(header.name), bytes(header.value), header.name.size(),
                        header.value.size(), NGHTTP2_NV_FLAG_NONE};
    });
  }
  const nghttp2_nv* data() const { return array_.data(); }

 private:
  std::array<nghttp2_nv, 5> array_ = {};
};

}  // namespace

struct Http2Session::Callbacks {
  static Http2Session& self(void* user) { return *static_cast<Http2Session*>(user); }
  static Request* request_of(nghttp2_session* session, StreamId stream) {
    return static_cast<Request*>(nghttp2_session_get_stream_user_data(session, stream));
  }
  static bool begins_request(const nghttp2_frame& frame) {
    return frame.hd.type == NGHTTP2_HEADERS && frame.headers.cat == NGHTTP2_HCAT_REQUEST;
  }
  static bool is_of_a_message(const nghttp2_frame& frame) {
    return frame.hd.type == NGHTTP2_HEADERS || frame.hd.type == NGHTTP2_DATA;
  }
  static bool ends_stream(const nghttp2_frame& frame) {
    return is_of_a_message(frame) && (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  }

  static int begin_frame(nghttp2_session*, const nghttp2_frame_hd*, void* user) {
    self(user).spend_turn();
    return 0;
  }

  static int begin_headers(nghttp2_session* session, const nghttp2_frame* frame, void* user) {
    if (!begins_request(*frame)) return 0;
    Request& request = self(user).owner_.open(frame->hd.stream_id);
    ++self(user).unanswered_;
    nghttp2_session_set_stream_user_data(session, frame->hd.stream_id, &request);
    return 0;
  }

  static int header(nghttp2_session* session, const nghttp2_frame* frame, const std::uint8_t* name,
                    std::size_t name_size, const std::uint8_t* value, std::size_t value_size,
                    std::uint8_t, void* user) {
    constexpr std::size_t kOverheadBytes = 32;  // RFC 9113, 6.5.2
    Request* request = request_of(session, frame->hd.stream_id);
    if (request == nullptr) return 0;
    // One byte of input can stand for a header of 4 KiB.
    self(user).turn_cost_ += value_size;
    request->header_bytes_ += name_size + value_size + kOverheadBytes;
    if (request->header_bytes_ > kHeaderBytesMax ||
        nghttp2_check_header_value(value, value_size) == 0) {
      return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    }
    if (begins_request(*frame)) {
      request->on_header(text_of(name, name_size), text_of(value, value_size));
    }
    return 0;
  }

  static int data(nghttp2_session* session, std::uint8_t, StreamId stream,
                  const std::uint8_t* bytes, std::size_t size, void*) {
    nghttp2_session_consume_connection(session, size);
    if (Request* request = request_of(session, stream)) request->on_data(text_of(bytes, size));
    return 0;
  }

  static int frame_received(nghttp2_session* session, const nghttp2_frame* frame, void* user) {
    self(user).awaiting_preface_.reset();
    if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0 &&
        std::ranges::equal(frame->ping.opaque_data, kClosingPing)) {
      self(user).commit_close();
    }
    Request* request = is_of_a_message(*frame) ? request_of(session, frame->hd.stream_id) : nullptr;
    if (request == nullptr) return 0;
    if (begins_request(*frame)) request->on_head_complete();
    request->on_frame(ends_stream(*frame));
    return 0;
  }

  static int frame_sent(nghttp2_session* session, const nghttp2_frame* frame, void* user) {
    // Not earlier, because nghttp2 lets pings overtake other frames.
    if (frame->hd.type == NGHTTP2_GOAWAY && self(user).closing_ == Closing::kAnnounced) {
      nghttp2_submit_ping(session, NGHTTP2_FLAG_NONE, kClosingPing.data());
    }
    // A complete response makes the rest of its request useless (RFC 9113, 8.1).
    const StreamId stream = frame->hd.stream_id;
    if (ends_stream(*frame) && nghttp2_session_get_stream_remote_close(session, stream) == 0) {
      nghttp2_submit_rst_stream(session, NGHTTP2_FLAG_NONE, stream, NGHTTP2_NO_ERROR);
    }
    return 0;
  }

  static int stream_closed(nghttp2_session* session, StreamId stream, std::uint32_t, void* user) {
    Request* request = request_of(session, stream);
    if (request == nullptr) return 0;
    if (!request->answered_) self(user).count_abandoned_request();
    self(user).set_answered(*request);
    self(user).owner_.close(stream);
    return 0;
  }

  static ssize_t read_body(nghttp2_session*, StreamId, std::uint8_t*, std::size_t size,
                           std::uint32_t* flags, nghttp2_data_source* source, void*) {
    const Request::Output output = static_cast<Request*>(source->ptr)->next_output(size);
    if (output.bytes == 0 && !output.last) return NGHTTP2_ERR_DEFERRED;
    *flags |= NGHTTP2_DATA_FLAG_NO_COPY;  // send_body() follows
    if (output.last) *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (output.has_trailers) *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
    return static_cast<ssize_t>(output.bytes);
  }

  // Puts the body straight into the batch. nghttp2 would copy it into a frame first.
  static int send_body(nghttp2_session*, nghttp2_frame*, const std::uint8_t* head, std::size_t size,
                       nghttp2_data_source* source, void* user) {
    std::string& batch = self(user).batch_;
    self(user).make_room(kFrameHeadBytes + size);
    batch += text_of(head, kFrameHeadBytes);
    static_cast<Request*>(source->ptr)->take_output(size, batch);
    return batch.size() < kBatchBytes ? 0 : NGHTTP2_ERR_PAUSE;
  }

  static nghttp2_session* new_session(Http2Session& user) {
    nghttp2_session_callbacks* callbacks = nullptr;
    CHECK_EQ(nghttp2_session_callbacks_new(&callbacks), 0);
    nghttp2_session_callbacks_set_on_begin_frame_callback(callbacks, begin_frame);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, data);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, frame_received);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, frame_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, stream_closed);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, send_body);

    nghttp2_option* options = nullptr;
    CHECK_EQ(nghttp2_option_new(&options), 0);
    nghttp2_option_set_no_auto_window_update(options, 1);
    // nghttp2 would reset the requests of etcd's Go client, which puts a URL into :authority. Its
    // other checks of HTTP's rules protect proxies, and a request without a path is refused anyway.
    nghttp2_option_set_no_http_messaging(options, 1);
    nghttp2_option_set_no_closed_streams(options, 1);
    nghttp2_option_set_max_continuations(options, kContinuationsMax);
    nghttp2_option_set_stream_reset_rate_limit(options, std::numeric_limits<std::int64_t>::max(),
                                               0);
#if NGHTTP2_VERSION_NUM >= 0x014300 && NGHTTP2_VERSION_NUM < 0x014500
    // 1.67 and 1.68 count data for a closed stream as abuse, and every early refusal causes some.
    nghttp2_option_set_glitch_rate_limit(options, std::numeric_limits<std::int64_t>::max(), 0);
#endif

    nghttp2_session* session = nullptr;
    CHECK_EQ(nghttp2_session_server_new2(&session, callbacks, &user, options), 0);
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    return session;
  }
};

void Http2Session::Deleter::operator()(nghttp2_session* session) const {
  nghttp2_session_del(session);
}

Http2Session::Http2Session(kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer, Owner& owner,
                           std::uint32_t streams_max)
    : stream_(kj::mv(stream)),
      socket_(dynamic_cast<rpc::Stream*>(stream_.get())),
      timer_(timer),
      owner_(owner),
      session_(Callbacks::new_session(*this)),
      turn_(timer.now()),
      resets_forgiven_at_(timer.now()),
      last_input_(timer.now()),
      awaiting_preface_(timer.now()) {
  const nghttp2_settings_entry settings[] = {
      {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, std::min(streams_max, kStreamsMax)},
      {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, kHeaderBytesMax}};
  nghttp2_submit_settings(session_.get(), NGHTTP2_FLAG_NONE, settings, std::size(settings));
  nghttp2_session_set_local_window_size(session_.get(), NGHTTP2_FLAG_NONE, 0,
                                        kConnectionWindowBytes);
}

Http2Session::~Http2Session() noexcept {}

kj::Promise<void> Http2Session::run() {
  auto aborted = aborted_.wait();
  auto writing = write_output().promise();
  auto reading = read_input().promise();
  // A client may disappear at any moment.
  return aborted.exclusiveJoin(kj::mv(writing))
      .exclusiveJoin(kj::mv(reading))
      .catch_([](kj::Exception&&) {});
}

// ---------------------------------------------------------------------------------------------
// Input and output

rpc::Task<void> Http2Session::read_input() {
  kj::Array<std::byte> buffer;
  if (socket_ == nullptr) buffer = kj::heapArray<std::byte>(kInputPieceBytes);
  while (true) {
    std::span<const std::byte> input;
    if (socket_ == nullptr) {
      const std::size_t bytes = co_await stream_->tryRead(buffer.begin(), 1, buffer.size());
      input = std::span(buffer.begin(), bytes);
    } else {
      if (socket_->buffered().empty()) co_await socket_->fill();
      input = socket_->buffered();
      input = input.first(std::min(input.size(), kInputPieceBytes));
    }
    if (input.empty() || !process(input)) co_return;
    if (socket_ != nullptr) socket_->consume(input.size());
    while (nghttp2_session_get_outbound_queue_size(session_.get()) > kQueuedFramesMax) {
      co_await output_taken_.wait();
    }
    if (!spend_turn(input.size())) co_await next_turn();
  }
}

// False if nghttp2 has given up. It answers most violations with a reset or GOAWAY instead.
bool Http2Session::process(std::span<const std::byte> input) {
  last_input_ = timer_.now();
  pinged_.reset();
  const auto* bytes = reinterpret_cast<const std::uint8_t*>(input.data());
  if (nghttp2_session_mem_recv(session_.get(), bytes, input.size()) < 0) return false;
  owner_.after_input();
  // The writer also ends a session that is over.
  if (nghttp2_session_want_write(session_.get()) != 0 ||
      nghttp2_session_want_read(session_.get()) == 0) {
    output_ready_.notify();
  }
  return true;
}

rpc::Task<void> Http2Session::write_output() {
  nghttp2_session* const session = session_.get();
  bool idle = false;
  while (nghttp2_session_want_read(session) != 0 || nghttp2_session_want_write(session) != 0) {
    if (idle) {
      all_answered_ = false;
      co_await output_ready_.wait();
      if (!all_answered_) {
        co_await kj::evalLast([] {});
      }
    }
    if (!collect_output()) co_return;
    std::string batch = std::exchange(batch_, {});
    output_taken_.notify();
    idle = batch.empty();
    if (idle) continue;
    const bool has_more = batch.size() >= kBatchBytes;
    const kj::ArrayPtr<const kj::byte> piece = kj::arrayPtr(batch.data(), batch.size()).asBytes();
    auto backlog =
        frontend::start_write(*stream_, socket_, kj::arrayPtr(&piece, 1), !is_one_ping_ack(batch));
    if (socket_ != nullptr) std::string().swap(batch);
    if (backlog) {
      writing_ = timer_.now();
      co_await kj::mv(*backlog);
      writing_.reset();
    }
    if (has_more && !spend_turn(kBatchBytes)) co_await next_turn();
  }
  // Closing with unread input would reset the connection, and the last output could be lost.
  stream_->shutdownWrite();
  lingering_ = timer_.now();
  co_await kj::Promise<void>(kj::NEVER_DONE);
}

bool Http2Session::collect_output() {
  while (batch_.size() < kBatchBytes) {
    const std::uint8_t* data = nullptr;
    const ssize_t bytes = nghttp2_session_mem_send(session_.get(), &data);
    if (bytes <= 0) return bytes == 0;
    make_room(static_cast<std::size_t>(bytes));
    batch_ += text_of(data, static_cast<std::size_t>(bytes));
  }
  return true;
}

void Http2Session::make_room(std::size_t frame_bytes) {
  if (const std::size_t size = batch_.size() + frame_bytes; size > batch_.capacity()) {
    batch_.reserve(size < kFrameBytesMax ? size + kSmallBatchBytes : kBatchBytes + kFrameBytesMax);
  }
}

bool Http2Session::spend_turn(std::size_t bytes) {
  if (std::exchange(turn_, timer_.now()) != timer_.now()) turn_cost_ = 0;
  turn_cost_ += kFrameCostBytes + bytes;
  return turn_cost_ <= kTurnBytesMax;
}

// In virtual time, a turn with a delay of zero would look like the same turn.
kj::Promise<void> Http2Session::next_turn() {
  return timer_.afterDelay(1 * kj::NANOSECONDS);
}

// ---------------------------------------------------------------------------------------------
// Streams. nghttp2 ignores these calls for a stream that is closing.

void Http2Session::respond(StreamId stream, Request& request, Headers headers, Body body) {
  set_answered(request);
  all_answered_ = unanswered_ == 0;
  nghttp2_data_provider provider{.source = {.ptr = &request},
                                 .read_callback = Callbacks::read_body};
  nghttp2_submit_response(session_.get(), stream, HeaderArray(headers).data(), headers.size(),
                          body == Body::kFollows ? &provider : nullptr);
  output_ready_.notify();
}

void Http2Session::resume(StreamId stream) {
  nghttp2_session_resume_data(session_.get(), stream);
  output_ready_.notify();
}

void Http2Session::send_trailers(StreamId stream, Headers trailers) {
  nghttp2_submit_trailer(session_.get(), stream, HeaderArray(trailers).data(), trailers.size());
}

void Http2Session::allow_input(StreamId stream, Window window) {
  const std::int32_t open = nghttp2_session_get_stream_local_window_size(session_.get(), stream);
  if (open < 0 || std::cmp_greater_equal(open, window.enough)) return;
  nghttp2_submit_window_update(session_.get(), NGHTTP2_FLAG_NONE, stream,
                               static_cast<std::int32_t>(window.bytes) - open);
  output_ready_.notify();
}

void Http2Session::refuse(StreamId stream) {
  if (Request* request = Callbacks::request_of(session_.get(), stream)) set_answered(*request);
  nghttp2_submit_rst_stream(session_.get(), NGHTTP2_FLAG_NONE, stream, NGHTTP2_REFUSED_STREAM);
  output_ready_.notify();
}

// etcd's clients resume a watch after this code, but not after the others.
void Http2Session::break_off(StreamId stream) {
  nghttp2_submit_rst_stream(session_.get(), NGHTTP2_FLAG_NONE, stream, NGHTTP2_INTERNAL_ERROR);
  output_ready_.notify();
}

void Http2Session::set_answered(Request& request) {
  if (!std::exchange(request.answered_, true)) --unanswered_;
}

void Http2Session::count_abandoned_request() {
  resets_forgiven_at_ = std::max(resets_forgiven_at_, timer_.now()) + kResetCost;
  if (resets_forgiven_at_ - timer_.now() <= kResetDebtMax) return;
  nghttp2_session_terminate_session(session_.get(), NGHTTP2_ENHANCE_YOUR_CALM);
}

// ---------------------------------------------------------------------------------------------
// Closing

void Http2Session::announce_close() {
  if (closing_ != Closing::kNo) return;
  closing_ = Closing::kAnnounced;
  nghttp2_submit_shutdown_notice(session_.get());
  output_ready_.notify();
}

void Http2Session::commit_close() {
  if (closing_ != Closing::kAnnounced) return;
  closing_ = Closing::kCommitted;
  nghttp2_submit_goaway(session_.get(), NGHTTP2_FLAG_NONE,
                        nghttp2_session_get_last_proc_stream_id(session_.get()), NGHTTP2_NO_ERROR,
                        nullptr, 0);
  output_ready_.notify();
}

void Http2Session::abort() {
  aborted_.notify();
}

bool Http2Session::is_input_late() const {
  return socket_ != nullptr && socket_->is_input_late();
}

void Http2Session::check_deadlines() {
  const kj::TimePoint now = timer_.now();
  const auto passed = [now](const std::optional<kj::TimePoint>& since, kj::Duration timeout) {
    return since && now - *since >= timeout;
  };
  if (passed(writing_, frontend::kWriteTimeout) || passed(pinged_, kPingTimeout) ||
      passed(lingering_, kLingerTime) || passed(awaiting_preface_, kPrefaceTimeout)) {
    return abort();
  }
  if (pinged_ || now - last_input_ < kPingInterval) return;
  pinged_ = now;
  nghttp2_submit_ping(session_.get(), NGHTTP2_FLAG_NONE, nullptr);
  output_ready_.notify();
}

}  // namespace coord::service::etcd
