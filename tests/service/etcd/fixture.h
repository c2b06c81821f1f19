// etcd's methods on a cluster in virtual time, called without a transport.
#pragma once

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "service/etcd/call.h"
#include "tests/service/api/cluster.h"

namespace coord::service::etcd {

// A member's service, of which the test decides what it says about the leader.
struct SteeredEndpoint final : DirectEndpoint {
  using DirectEndpoint::DirectEndpoint;
  bool has_leader() const override { return knows_leader; }
  std::optional<Term> term_with_fit_followers() const override { return fit_term; }

  bool knows_leader = true;
  std::optional<Term> fit_term;
};

// A call whose client is the test. Dropping it cancels the call.
class TestCall final : public Call {
 public:
  TestCall(TestCluster& cluster, Shared& server, Logins& connection)
      : Call(server, connection), cluster_(cluster) {}
  ~TestCall() noexcept {}

  void start(std::string_view path);
  void write(const Message& request);
  void half_close();
  // While it is set, drained() does not resolve.
  void set_stalled(bool stalled);

  // Runs the cluster until there is a response. Nullopt if the call ends or `patience` runs out.
  template <class Response>
  std::optional<Response> read(milliseconds patience = seconds(30)) {
    std::optional<Response> response(std::in_place);
    return read_into(*response, patience) ? response : std::nullopt;
  }
  // Runs the cluster until the call ends, for at most a minute.
  CallStatus finish();
  bool ended() const { return status_.has_value(); }

 private:
  rpc::Task<bool> receive(Message& request) override;
  void send(const Message& response) override;
  bool is_drained() const override { return !stalled_; }
  kj::Promise<void> drained() override;
  bool read_into(Message& response, milliseconds patience);

  TestCluster& cluster_;
  std::deque<std::string> requests_;
  std::deque<std::string> responses_;
  bool half_closed_ = false;
  bool stalled_ = false;
  rpc::Signal readable_;
  rpc::Broadcast drained_;
  std::optional<CallStatus> status_;
  kj::Promise<void> serving_ = nullptr;
};

inline constexpr std::size_t kTestMemoryBytes = 1024 * limits::kMiB;

// One connection to a member. It must outlive its calls.
class TestClient final {
 public:
  TestClient(TestCluster& cluster, TestMember& member, ClientPeer peer = {.address = "test:1"});

  std::unique_ptr<TestCall> open(std::string_view path);

  // A unary call: the response, and its status.
  template <class Response>
  std::pair<Response, CallStatus> try_call(std::string_view path, const Message& request) {
    const auto call = open(path);
    call->write(request);
    call->half_close();
    CallStatus status = call->finish();
    return {call->read<Response>().value_or(Response()), std::move(status)};
  }
  // The same, for a call that must succeed.
  template <class Response>
  Response call(std::string_view path, const Message& request) {
    auto [response, status] = try_call<Response>(path, request);
    EXPECT_TRUE(status.ok()) << path << ": " << status.message;
    return response;
  }
  // The message of the call's status: empty if it succeeded.
  std::string error_of(std::string_view path, const Message& request) {
    return try_call<pb::Empty>(path, request).second.message;
  }

  // For later calls.
  std::string token;
  bool requires_leader = false;

 private:
  TestCluster& cluster_;
  frontend::MemoryBudget memory_;
  Shared shared_;
  Logins logins_;
};

// A message from protobuf's text format, as in parse<pb::PutRequest>("key: 'a' value: 'b'").
void parse_into(Message& message, const std::string& text);
template <class Parsed>
Parsed parse(const std::string& text) {
  Parsed message;
  parse_into(message, text);
  return message;
}

}  // namespace coord::service::etcd
