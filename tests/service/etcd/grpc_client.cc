#include "tests/service/etcd/grpc_client.h"

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <functional>
#include <map>

#include "raft/base/check.h"
#include "schema/rpc/sync.h"
#include "service/etcd/grpc/grpc_framing.h"

namespace coord::service::etcd {

namespace {

std::string percent_decode(std::string_view text) {
  std::string decoded;
  for (std::size_t i = 0; i < text.size(); ++i) {
    unsigned byte = static_cast<unsigned char>(text[i]);
    if (byte == '%' && i + 2 < text.size()) {
      std::from_chars(&text[i + 1], &text[i + 1] + 2, byte, 16);
      i += 2;
    }
    decoded += static_cast<char>(byte);
  }
  return decoded;
}

GrpcEnd unanswered(GrpcEnd::Cause cause, std::string why) {
  return {cause, {Code::kUnavailable, std::move(why)}};
}

rpc::Task<GrpcEnd> await_response(std::unique_ptr<GrpcClient::Stream> stream, Message& response) {
  const bool answered = co_await stream->read(response);
  GrpcEnd end = co_await stream->finish();
  if (end.ok() && !answered) end.status = {Code::kInternal, "the response has no valid message"};
  co_return end;
}

}  // namespace

struct GrpcClient::Stream::State {
  Connection* connection = nullptr;  // null once the call has ended
  std::int32_t id = 0;
  bool sent = false;  // its headers have left
  MessageWriter output;
  bool half_closed = false;
  MessageReader input;
  std::size_t unacknowledged = 0;  // input for which the window has not been reopened
  std::map<std::string, std::string, std::less<>> headers;
  GrpcEnd end;
  rpc::Signal changed;
};

struct GrpcClient::Connection {
  using State = Stream::State;

  explicit Connection(kj::Own<kj::AsyncIoStream> given) : stream(kj::mv(given)) {
    nghttp2_session_callbacks* callbacks = nullptr;
    CHECK_EQ(nghttp2_session_callbacks_new(&callbacks), 0);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_sent);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
    nghttp2_option* options = nullptr;
    CHECK_EQ(nghttp2_option_new(&options), 0);
    nghttp2_option_set_no_auto_window_update(options, 1);
    CHECK_EQ(nghttp2_session_client_new2(&session, callbacks, this, options), 0);
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    nghttp2_submit_settings(session, NGHTTP2_FLAG_NONE, nullptr, 0);
    nghttp2_session_set_local_window_size(session, NGHTTP2_FLAG_NONE, 0, 1 << 24);
    auto writing = write().promise();
    running = read()
                  .promise()
                  .exclusiveJoin(kj::mv(writing))
                  .then([this] { fail("the connection was closed"); },
                        [this](kj::Exception&& error) { fail(error.getDescription().cStr()); })
                  .eagerlyEvaluate(nullptr);
  }
  ~Connection() noexcept {
    running = nullptr;
    fail("the client has closed the connection");
    nghttp2_session_del(session);
  }

  static Connection& self(void* user) { return *static_cast<Connection*>(user); }
  State* find(std::int32_t id) {
    const auto found = calls.find(id);
    return found == calls.end() ? nullptr : found->second.get();
  }

  static int on_header(nghttp2_session*, const nghttp2_frame* frame, const std::uint8_t* name,
                       std::size_t name_size, const std::uint8_t* value, std::size_t value_size,
                       std::uint8_t, void* user) {
    if (State* call = self(user).find(frame->hd.stream_id)) {
      call->headers[std::string(name, name + name_size)].assign(value, value + value_size);
    }
    return 0;
  }
  static int on_data(nghttp2_session* session, std::uint8_t, std::int32_t id,
                     const std::uint8_t* bytes, std::size_t size, void* user) {
    nghttp2_session_consume_connection(session, size);
    if (State* call = self(user).find(id)) {
      call->input.feed({reinterpret_cast<const char*>(bytes), size});
      call->unacknowledged += size;
      call->changed.notify();
    }
    return 0;
  }
  static int on_sent(nghttp2_session*, const nghttp2_frame* frame, void* user) {
    if (State* call = self(user).find(frame->hd.stream_id)) call->sent = true;
    return 0;
  }
  static int on_close(nghttp2_session*, std::int32_t id, std::uint32_t code, void* user) {
    if (State* call = self(user).find(id)) {
      end(*call, code == NGHTTP2_REFUSED_STREAM, nghttp2_http2_strerror(code));
      self(user).calls.erase(id);
    }
    return 0;
  }
  static ssize_t read_body(nghttp2_session*, std::int32_t id, std::uint8_t* room, std::size_t size,
                           std::uint32_t* flags, nghttp2_data_source*, void* user) {
    State* call = self(user).find(id);
    if (call == nullptr) return NGHTTP2_ERR_DEFERRED;
    std::string taken;
    call->output.take(std::min(size, call->output.size()), taken);
    size = taken.copy(reinterpret_cast<char*>(room), size);
    if (call->output.size() == 0 && call->half_closed) *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (size == 0 && !call->half_closed) return NGHTTP2_ERR_DEFERRED;
    return static_cast<ssize_t>(size);
  }

  static void end(State& call, bool refused, const std::string& why) {
    call.connection = nullptr;
    call.changed.notify();
    const auto code = call.headers.find("grpc-status");
    if (code == call.headers.end()) {
      call.end = unanswered(refused ? GrpcEnd::Cause::kRefused : GrpcEnd::Cause::kBroken, why);
      return;
    }
    call.end.status = {static_cast<Code>(std::stoi(code->second)),
                       percent_decode(call.headers["grpc-message"])};
  }
  void fail(const std::string& why) {
    stream = nullptr;
    for (auto& [id, call] : std::exchange(calls, {})) end(*call, !call->sent, why);
  }

  rpc::Task<void> read() {
    std::array<std::uint8_t, 16 * 1024> buffer;
    while (true) {
      const std::size_t size = co_await stream->tryRead(buffer.data(), 1, buffer.size());
      if (size == 0 || nghttp2_session_mem_recv(session, buffer.data(), size) < 0) co_return;
      has_output.notify();
    }
  }
  rpc::Task<void> write() {
    while (nghttp2_session_want_read(session) != 0 || nghttp2_session_want_write(session) != 0) {
      std::string batch;
      const std::uint8_t* data = nullptr;
      for (ssize_t size = 0; (size = nghttp2_session_mem_send(session, &data)) > 0;) {
        batch.append(reinterpret_cast<const char*>(data), static_cast<std::size_t>(size));
      }
      if (batch.empty()) {
        co_await has_output.wait();
      } else {
        co_await stream->write(batch.data(), batch.size());
      }
    }
  }

  kj::Own<kj::AsyncIoStream> stream;  // null once it is closed
  nghttp2_session* session = nullptr;
  std::map<std::int32_t, std::shared_ptr<State>> calls;
  rpc::Signal has_output;
  kj::Promise<void> running = nullptr;
};

GrpcClient::Stream::Stream(std::shared_ptr<State> state) : state_(std::move(state)) {}

GrpcClient::Stream::~Stream() noexcept {
  Connection* connection = state_->connection;
  if (connection == nullptr) return;
  nghttp2_submit_rst_stream(connection->session, NGHTTP2_FLAG_NONE, state_->id, NGHTTP2_CANCEL);
  connection->calls.erase(state_->id);
  connection->has_output.notify();
}

void GrpcClient::Stream::write(const Message& request) {
  CHECK(state_->output.append(request).ok());
  write_bytes({});
}

void GrpcClient::Stream::write_bytes(std::string_view bytes) {
  if (ended()) return;
  state_->output.append_bytes(bytes);
  nghttp2_session_resume_data(state_->connection->session, state_->id);
  state_->connection->has_output.notify();
}

void GrpcClient::Stream::half_close() {
  state_->half_closed = true;
  write_bytes({});
}

rpc::Task<bool> GrpcClient::Stream::read(Message& response) {
  State& call = *state_;
  while (!call.input.front()) {
    if (ended()) co_return false;
    nghttp2_session_consume_stream(call.connection->session, call.id,
                                   std::exchange(call.unacknowledged, 0));
    call.connection->has_output.notify();
    co_await call.changed.wait();
  }
  const std::string_view bytes = *call.input.front();
  const bool parsed = response.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  call.input.pop();
  co_return parsed;
}

rpc::Task<GrpcEnd> GrpcClient::Stream::finish() {
  pb::Empty ignored;
  while (!ended()) co_await read(ignored);
  co_return state_->end;
}

bool GrpcClient::Stream::ended() const {
  return state_->connection == nullptr;
}

std::string GrpcClient::Stream::header(std::string_view name) const {
  const auto found = state_->headers.find(name);
  return found == state_->headers.end() ? "" : found->second;
}

GrpcClient::GrpcClient(kj::Own<kj::AsyncIoStream> stream)
    : connection_(std::make_unique<Connection>(kj::mv(stream))) {}

GrpcClient::~GrpcClient() noexcept {}

std::unique_ptr<GrpcClient::Stream> GrpcClient::open(std::string_view path,
                                                     const GrpcHeaders& headers) {
  GrpcHeaders all = {{":method", "POST"},
                     {":scheme", "http"},
                     {":path", std::string(path)},
                     {":authority", "localhost"},
                     {"content-type", "application/grpc"},
                     {"te", "trailers"}};
  for (const auto& header : headers) {
    const auto same = std::ranges::find(all, header.first, &GrpcHeaders::value_type::first);
    *(same == all.end() ? all.emplace(all.end()) : same) = header;
  }
  std::vector<nghttp2_nv> fields;
  for (auto& [name, value] : all) {
    fields.push_back({reinterpret_cast<std::uint8_t*>(name.data()),
                      reinterpret_cast<std::uint8_t*>(value.data()), name.size(), value.size(),
                      NGHTTP2_NV_FLAG_NONE});
  }
  const auto call = std::make_shared<Stream::State>();
  const nghttp2_data_provider body{.source = {}, .read_callback = Connection::read_body};
  if (usable()) {
    call->id = nghttp2_submit_request(connection_->session, nullptr, fields.data(), fields.size(),
                                      &body, nullptr);
  }
  if (call->id > 0) {
    call->connection = connection_.get();
    connection_->calls.emplace(call->id, call);
    connection_->has_output.notify();
  } else {
    call->end = unanswered(GrpcEnd::Cause::kRefused, "the connection takes no more calls");
  }
  return std::make_unique<Stream>(call);
}

rpc::Task<GrpcEnd> GrpcClient::call(std::string_view path, const Message& request,
                                    Message& response, const GrpcHeaders& headers) {
  auto stream = open(path, headers);
  stream->write(request);
  stream->half_close();
  return await_response(std::move(stream), response);
}

bool GrpcClient::usable() const {
  return connection_->stream.get() != nullptr &&
         nghttp2_session_check_request_allowed(connection_->session) != 0;
}

}  // namespace coord::service::etcd
