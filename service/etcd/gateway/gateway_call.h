// One call through the JSON gateway. The request's body has the request messages. The response is
// one message or, for a stream, a line {"result":MESSAGE} for each. Loop thread.
#pragma once

#include <kj/async.h>

#include <cstddef>
#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/etcd/call.h"
#include "service/etcd/gateway/gateway_printer.h"
#include "service/etcd/gateway/gateway_reader.h"
#include "service/http/exchange.h"

namespace coord::service::etcd {

class GatewayCall final : public Call {
 public:
  GatewayCall(Shared& server, Logins& connection, const Method& method, http::Exchange& exchange)
      : Call(server, connection), method_(method), exchange_(exchange) {}
  ~GatewayCall() noexcept {}

  // As a handler of service/http: the result is empty if the response has been streamed.
  rpc::Task<http::Response> run();

 private:
  rpc::Task<bool> receive(Message& request) override;
  void send(const Message& response) override;
  void send_joined(std::vector<std::string> parts, const Message& last) override;
  bool is_drained() const override;
  kj::Promise<void> drained() override;
  void hold(std::size_t bytes) override;

  CallStatus read_metadata();
  // Runs the handler until it returns or the call is interrupted.
  kj::Promise<CallStatus> serve_method();
  rpc::Task<CallStatus> watch_for_interruption();
  // Ends the call. Never resolves.
  kj::Promise<void> abort(CallStatus status);
  // Feeds the reader until its message or the body ends.
  rpc::Task<CallStatus> read_message(JsonReader& reader);

  rpc::Task<http::Response> respond_once();
  rpc::Task<http::Response> respond_with_stream();
  rpc::Task<void> send_line();

  std::size_t body_bytes_max() const;
  // Counts JSON that was read or printed. True if the loop must get a turn now.
  bool slice_is_used_up(std::size_t bytes);

  const Method& method_;
  http::Exchange& exchange_;
  std::size_t parsed_ = 0;         // of the exchange's body
  std::size_t handler_bytes_ = 0;  // see hold()
  bool has_received_ = false;
  bool malformed_ = false;        // the first request was, so the call has been aborted
  bool input_abandoned_ = false;  // a later one was, so nothing more is read
  std::size_t slice_bytes_ = 0;
  std::deque<JsonPrinter> responses_;
  std::size_t response_bytes_ = 0;  // held by responses_
  rpc::Signal progressed_;          // there is a response, or the handler has ended
  std::vector<kj::Own<kj::PromiseFulfiller<void>>> draining_;
  kj::Own<kj::PromiseFulfiller<CallStatus>> aborted_;
};

}  // namespace coord::service::etcd
