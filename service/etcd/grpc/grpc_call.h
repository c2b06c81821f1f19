// One gRPC call: an HTTP/2 request on one side, and its handler on the other. Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "schema/rpc/sync.h"
#include "service/etcd/call.h"
#include "service/etcd/grpc/grpc_framing.h"
#include "service/etcd/grpc/grpc_load.h"
#include "service/etcd/grpc/http2_session.h"

namespace coord::service::etcd {

class GrpcCall final : public Call, public Http2Session::Request {
 public:
  // All of these must outlive the call.
  struct Context {
    Shared& shared;
    Logins& logins;
    Http2Session& session;
    ConnectionLoad& load;
  };

  GrpcCall(Context context, Http2Session::StreamId stream);
  ~GrpcCall() noexcept;

  bool has_head() const { return has_head_; }
  // Runs the handler, unless the request is refused: by `refusal`, or for a fault of its own.
  void start(const CallStatus& refusal);
  // Call it within a second of start(). Most calls have ended by then, and never need a timer.
  void arm_deadline();

  // These drop the handler, so no handler may be running.
  // Ends the call after the responses that are queued.
  void cancel(CallStatus status);
  // Ends the call unless it is a unary one that may be having its effect.
  void shut_down();
  // Ends a stream that would not end by itself.
  void end_if_endless();
  void on_no_leader();

 private:
  rpc::Task<bool> receive(Message& request) override;
  void send(const Message& response) override;
  void send_joined(std::vector<std::string> parts, const Message& last) override;
  bool is_drained() const override;
  kj::Promise<void> drained() override;
  void hold(std::size_t bytes) override;
  bool try_to_move(std::uint64_t term) override;

  void on_header(std::string_view name, std::string_view value) override;
  void on_head_complete() override { has_head_ = true; }
  void on_data(std::string_view bytes) override;
  void on_frame(bool last) override;
  Output next_output(std::size_t bytes_max) override;
  void take_output(std::size_t bytes, std::string& out) override;

  rpc::Task<void> run_handler();
  std::size_t message_bytes_max() const;
  CallStatus ask_for_message();
  bool reserve(std::size_t bytes);
  CallStatus take_message(Message& request);
  void release_message();
  void finish_receiving();
  void offer_output();
  void end(CallStatus status);
  void count_start();
  void count_end();
  void answer_plain_http();
  void account();
  void evict();
  bool is_unary() const;
  kj::TimePoint now() const { return shared.timer().now(); }

  Http2Session& session_;
  ConnectionLoad& load_;
  const Http2Session::StreamId stream_;
  ConnectionLoad::Share share_;
  frontend::MemoryBudget::Share memory_;
  PoolClaim claim_;
  std::size_t handler_bytes_ = 0;  // see hold()
  RequestHead head_;
  bool has_head_ = false;
  std::optional<kj::TimePoint> started_;  // set when the start is counted

  MessageReader input_;
  bool input_ended_ = false;
  bool has_received_ = false;     // the handler has taken a message
  std::size_t served_bytes_ = 0;  // of the message that the handler has
  rpc::Signal input_changed_;
  // For a large message, from its prefix until it has arrived.
  std::optional<rpc::ByteSemaphore::Permit> connection_permit_;
  frontend::RequestQueue::Sender sender_;
  frontend::RequestQueue::Turn turn_;  // of the message that the handler has

  MessageWriter output_;
  bool responding_ = false;  // the headers are queued, and a body follows
  bool broken_off_ = false;
  rpc::Broadcast drained_;

  std::optional<CallStatus> status_;  // set once the call has ended
  kj::Promise<void> deadline_timer_ = nullptr;
  std::optional<rpc::Task<void>> handler_;
};

}  // namespace coord::service::etcd
