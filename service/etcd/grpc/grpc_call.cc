#include "service/etcd/grpc/grpc_call.h"

#include <algorithm>
#include <utility>

#include "schema/limits.h"

namespace coord::service::etcd {

namespace {

// A stream produces more once it has no more than this unsent.
constexpr std::size_t kDrainedBytes = 32 * limits::kKiB;
// A request up to this size is never refused for its memory: the number of calls bounds that.
constexpr std::size_t kSmallRequestBytes = frontend::MemoryBudget::kUncountedBytes;
// Clients limit the size of trailers, most of them to 8 KiB, and encoding may triple the text.
constexpr std::size_t kStatusTextBytesMax = 2 * limits::kKiB;
// A shorter timeout cannot wait for the connection to call arm_deadline().
constexpr milliseconds kDeferredTimeoutMin{1500};

constexpr Http2Session::Header kHttpOk{":status", "200"};
constexpr Http2Session::Header kGrpcType{"content-type", "application/grpc"};

std::string number_of(Code code) {
  return std::to_string(static_cast<int>(code));
}

std::string text_for_trailer(const CallStatus& status) {
  return percent_encode(std::string_view(status.message).substr(0, kStatusTextBytesMax));
}

}  // namespace

GrpcCall::GrpcCall(Context context, Http2Session::StreamId stream)
    : Call(context.shared, context.logins),
      session_(context.session),
      load_(context.load),
      stream_(stream),
      memory_(
          shared.memory, [this] { evict(); }, load_.holder),
      claim_(load_.holder, Pool::kCalls, 0, [this] { evict(); }),
      sender_(shared.memory.requests(), "grpc", load_.holder, input_changed_,
              [this] { cancel(kTooManyRequests); }) {
  ++load_.calls;
  ++load_.server.calls;
}

GrpcCall::~GrpcCall() noexcept {
  if (!status_) {
    status_.emplace(CallStatus{.code = Code::kCancelled});
    count_end();
  }
  handler_.reset();
  load_.update(share_, {.request_bytes = 0, .response_bytes = 0, .unary = false});
  --load_.calls;
  --load_.server.calls;
}

void GrpcCall::start(const CallStatus& refusal) {
  if (status_) return;
  if (!head_.is_grpc()) return answer_plain_http();
  if (!refusal.ok()) return end(refusal);
  if (!head_.refusal.ok()) return end(std::move(head_.refusal));
  if (head_.method == nullptr) return end({Code::kUnimplemented, "the request names no method"});
  count_start();
  token = std::move(head_.token);
  requires_leader = head_.requires_leader;
  account();
  if ((token.size() > kSmallRequestBytes && !load_.has_room_for_request()) ||
      !load_.make_room_for_call(*head_.method)) {
    return end(kTooManyRequests);
  }
  claim_.set(1);
  if (head_.timeout) {
    if (*head_.timeout == Duration::zero()) return end(kDeadlinePassed);
    deadline = shared.endpoint.clock().now() + *head_.timeout;
    if (*head_.timeout < kDeferredTimeoutMin) arm_deadline();
  }
  handler_.emplace(run_handler());
}

void GrpcCall::arm_deadline() {
  if (!deadline || !head_.timeout) return;
  deadline_timer_ = shared.timer()
                        .atTime(*started_ + to_kj(*head_.timeout))
                        .then([this] { cancel(kDeadlinePassed); })
                        .eagerlyEvaluate(nullptr);
  head_.timeout.reset();
}

rpc::Task<void> GrpcCall::run_handler() {
  CallStatus status = co_await serve(*head_.method, *this);
  end(std::move(status));
}

bool GrpcCall::is_unary() const {
  return head_.method == nullptr || head_.method->shape == Method::Shape::kUnary;
}

void GrpcCall::account() {
  load_.update(share_, {.request_bytes = input_.size() + served_bytes_ + token.size(),
                        .response_bytes = output_.held_bytes(),
                        .unary = is_unary()});
  using WaitsFor = frontend::MemoryBudget::WaitsFor;
  const bool queued = connection_permit_ && !sender_.has_turn();
  const bool receiving = input_.size() > 0 && served_bytes_ == 0 && !queued;
  const std::size_t request_bytes = queued && load_.holds_one_window() ? 0 : share_.request_bytes;
  memory_.hold(request_bytes + share_.response_bytes + handler_bytes_,
               receiving || output_.size() > 0 ? WaitsFor::kClient : WaitsFor::kMember);
}

void GrpcCall::hold(std::size_t bytes) {
  handler_bytes_ = bytes;
  account();
}

// etcd's Go client reopens the streams that it keeps for itself, which require a leader, and takes
// its addresses in turn. It may have only this one, so the attempts of a term become rarer.
bool GrpcCall::try_to_move(std::uint64_t term) {
  ConnectionLoad::Moves& moves = load_.moves;
  if (moves.term != term) moves = {.term = term};
  if (!head_.is_etcds_go_client || !requires_leader || shared.now() < moves.next) return false;
  moves.next = shared.now() + moves.pauses.next();
  return true;
}

// ---------------------------------------------------------------------------------------------
// The request

void GrpcCall::on_header(std::string_view name, std::string_view value) {
  head_.add(name, value);
}

void GrpcCall::on_data(std::string_view bytes) {
  load_.server.traffic.received_bytes += bytes.size();
  if (status_ || head_.method == nullptr || !head_.is_grpc()) return;
  if (has_received_ && head_.method->shape != Method::Shape::kBothStreams) return;
  input_.feed(bytes);
  account();
  memory_.advance(bytes.size());
  if (input_.size() > kSmallRequestBytes && !sender_.has_turn() && !load_.has_room_for_request()) {
    cancel(kTooManyRequests);
  }
}

void GrpcCall::on_frame(bool last) {
  input_ended_ = last;
  input_changed_.notify();
}

rpc::Task<bool> GrpcCall::receive(Message& request) {
  if (served_bytes_ > 0) release_message();
  while (has_received_ && input_.size() > 0 && !session_.spend_turn()) {
    co_await session_.next_turn();
  }
  CallStatus status = ask_for_message();
  while (status.ok() && !input_.front()) {
    if (input_ended_) co_return false;
    co_await input_changed_.wait();
    status = ask_for_message();
  }
  finish_receiving();
  if (status.ok() && input_.front_is_compressed()) {
    // A few bytes can take milliseconds to inflate, so a connection's messages take turns.
    const rpc::FifoMutex::Guard turn = co_await load_.inflating.lock();
    while (!session_.spend_turn()) co_await session_.next_turn();
    status = ask_for_message();  // the call may have ended meanwhile
  }
  if (status.ok()) status = take_message(request);
  if (status.ok()) co_return true;
  // The handler is running, so it cannot be dropped before the stream closes.
  end(std::move(status));
  co_await kj::Promise<void>(kj::NEVER_DONE);
  co_return false;
}

// As in etcd, a message that is a little too large gets the error of its handler.
std::size_t GrpcCall::message_bytes_max() const {
  return std::max(shared.options.limits.request_bytes_max, limits::kEtcdRequestBytesMax);
}

// Opens the stream's window as far as the next message needs and memory allows.
CallStatus GrpcCall::ask_for_message() {
  if (status_) return {Code::kCancelled, "the call has ended"};
  if (CallStatus status = input_.check_front(message_bytes_max(), head_.encoding); !status.ok()) {
    return status;
  }
  const std::size_t wanted = input_.front_bytes();
  if (input_.size() >= wanted) return {};
  if (input_ended_) {
    return input_.size() == 0 ? CallStatus() : CallStatus{Code::kInternal, "unexpected EOF"};
  }
  if (wanted > Http2Session::kInitialWindowBytes) {
    const bool has_turn = reserve(wanted);
    if (!has_turn && !load_.logged_in) return kTooManyRequests;
    account();
    if (!has_turn) return {};
  }
  const std::size_t window = std::max(wanted, Http2Session::kInitialWindowBytes) - input_.size();
  session_.allow_input(stream_,
                       {.bytes = window, .enough = std::max(wanted - input_.size(), window / 2)});
  return {};
}

bool GrpcCall::reserve(std::size_t bytes) {
  if (!connection_permit_) connection_permit_.emplace(load_.large_requests, bytes, input_changed_);
  if (!connection_permit_->granted()) return false;
  // The first window counts as received: waiting for it would delay the second.
  const std::size_t received = std::max(input_.size(), Http2Session::kInitialWindowBytes);
  if (!sender_.admit({.bytes = bytes, .received = received})) return false;
  input_.reserve_front();
  return true;
}

CallStatus GrpcCall::take_message(Message& request) {
  std::string_view bytes = *input_.front();
  std::string inflated;
  CallStatus status;
  if (input_.front_is_compressed()) {
    status = inflate_message(bytes, message_bytes_max(), inflated);
    session_.spend_turn(inflated.size());
    bytes = inflated;
  }
  if (status.ok()) status = parse_request(bytes, request, &served_bytes_);
  if (!status.ok()) return status;
  has_received_ = true;
  input_.pop();
  if (head_.method->shape != Method::Shape::kBothStreams) input_.clear();
  const std::size_t before = share_.request_bytes;
  account();
  // Parsing can multiply the size.
  const bool grew = share_.request_bytes > 2 * before + kSmallRequestBytes;
  if (grew) session_.spend_turn(served_bytes_);
  return grew && !load_.has_room_for_request() ? CallStatus(kTooManyRequests) : CallStatus();
}

void GrpcCall::release_message() {
  served_bytes_ = 0;
  finish_receiving();
  turn_.reset();
  account();
}

void GrpcCall::finish_receiving() {
  turn_ = sender_.finish();
  connection_permit_.reset();
}

// ---------------------------------------------------------------------------------------------
// The response

void GrpcCall::send(const Message& response) {
  send_joined({}, response);
}

void GrpcCall::send_joined(std::vector<std::string> parts, const Message& last) {
  if (status_) return;
  if (CallStatus status = output_.append(last, std::move(parts)); !status.ok()) {
    return end(std::move(status));
  }
  account();
  // A unary response waits for its status, so that nghttp2 frames both in one pass.
  if (!is_unary()) offer_output();
}

void GrpcCall::offer_output() {
  if (std::exchange(responding_, true)) return session_.resume(stream_);
  session_.respond(stream_, *this, {kHttpOk, kGrpcType}, Http2Session::Body::kFollows);
}

bool GrpcCall::is_drained() const {
  return !status_ && (is_unary() || output_.size() <= kDrainedBytes);
}

kj::Promise<void> GrpcCall::drained() {
  if (status_) return kj::NEVER_DONE;
  if (is_drained()) return kj::READY_NOW;
  return drained_.wait();
}

GrpcCall::Output GrpcCall::next_output(std::size_t bytes_max) {
  if (broken_off_) return {};
  Output output{.bytes = std::min(bytes_max, output_.size())};
  if (output.bytes < output_.size()) return output;
  output.last = status_.has_value();
  output.has_trailers = output.last && head_.is_grpc();
  if (!output.has_trailers) return output;
  if (status_->ok()) {
    session_.send_trailers(stream_, {{"grpc-status", "0"}});
  } else {
    session_.send_trailers(stream_, {{"grpc-status", number_of(status_->code)},
                                     {"grpc-message", text_for_trailer(*status_)}});
  }
  return output;
}

void GrpcCall::take_output(std::size_t bytes, std::string& out) {
  output_.take(bytes, out);
  account();
  memory_.advance(bytes);
  load_.server.traffic.sent_bytes += bytes;
  if (output_.size() <= kDrainedBytes) drained_.notify();
}

// ---------------------------------------------------------------------------------------------
// The end

void GrpcCall::end(CallStatus status) {
  if (status_) return;
  // etcd serves no client before its first leader. Its Go client gives a stream up if the stream or
  // its login fails with kNoLeader, and retries after any other UNAVAILABLE.
  if (load_.server.is_starting && requires_leader && status == CallStatus(kNoLeader) &&
      (head_.method->is_endless() || head_.method->kind == Method::Kind::kOpen)) {
    status = {Code::kUnavailable, "this member is starting, and has no leader yet"};
  }
  status_ = std::move(status);
  count_end();
  input_.clear();
  release_message();
  if (responding_ || output_.size() > 0) return offer_output();
  // Clients repeat a refused call by themselves, at another member.
  const bool repeatable = is_unary() || !handler_;
  if (repeatable && *status_ == CallStatus(kStopped)) return session_.refuse(stream_);
  session_.respond(stream_, *this,
                   {kHttpOk,
                    kGrpcType,
                    {"grpc-accept-encoding", "identity,gzip"},
                    {"grpc-status", number_of(status_->code)},
                    {"grpc-message", text_for_trailer(*status_)}},
                   Http2Session::Body::kNone);
}

void GrpcCall::count_start() {
  started_ = now();
  ++load_.server.traffic_of(*head_.method).started;
}

void GrpcCall::count_end() {
  load_.server.count_end(head_.method, status_->code);
  if (head_.method == nullptr) return;
  if (!started_) count_start();
  const Duration duration((now() - *started_) / kj::NANOSECONDS);
  load_.server.traffic_of(*head_.method).durations.record(duration);
}

void GrpcCall::cancel(CallStatus status) {
  end(std::move(status));
  handler_.reset();
}

void GrpcCall::shut_down() {
  if (handler_ && (!is_unary() || !has_received_)) cancel(kStopped);
}

void GrpcCall::end_if_endless() {
  if (handler_ && head_.method->is_endless()) cancel(kStopped);
}

void GrpcCall::on_no_leader() {
  if (requires_leader && !is_unary()) cancel(kNoLeader);
}

void GrpcCall::evict() {
  // An evicted call remains until its end is sent. Those of clients that do not read must not pile
  // up.
  if (load_.server.calls > 2 * load_.server.calls_max) session_.abort();
  // Without its request, the call has had no effect.
  if (!has_received_ && !responding_) return cancel(kTooManyRequests);
  broken_off_ = true;
  cancel({Code::kResourceExhausted, "the client holds too much"});
  output_.clear();
  account();
  session_.break_off(stream_);
}

void GrpcCall::answer_plain_http() {
  status_.emplace();
  if (!head_.is_head) output_.append_bytes("HTTP/2 serves only gRPC here: use HTTP/1.1.\n");
  session_.respond(stream_, *this,
                   {{":status", "415"},
                    {"content-type", "text/plain; charset=utf-8"},
                    {"x-content-type-options", "nosniff"}},
                   Http2Session::Body::kFollows);
}

}  // namespace coord::service::etcd
