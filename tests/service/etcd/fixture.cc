#include "tests/service/etcd/fixture.h"

#include <google/protobuf/text_format.h>

#include "raft/base/check.h"

namespace coord::service::etcd {

void TestCall::start(std::string_view path) {
  const Method* method = find_method(path);
  CHECK(method != nullptr);
  serving_ = serve(*method, *this)
                 .promise()
                 .then([this](CallStatus status) { status_ = std::move(status); })
                 .eagerlyEvaluate(nullptr);
}

void TestCall::write(const Message& request) {
  requests_.push_back(request.SerializeAsString());
  readable_.notify();
}

void TestCall::half_close() {
  half_closed_ = true;
  readable_.notify();
}

void TestCall::set_stalled(bool stalled) {
  stalled_ = stalled;
  if (!stalled) drained_.notify();
}

CallStatus TestCall::finish() {
  cluster_.scope().poll();
  for (int i = 0; i < 60'000 && !ended(); ++i) cluster_.step();
  return status_.value_or(CallStatus{Code::kUnknown, "the call has not ended"});
}

rpc::Task<bool> TestCall::receive(Message& request) {
  while (requests_.empty() && !half_closed_) co_await readable_.wait();
  if (requests_.empty()) co_return false;
  EXPECT_TRUE(request.ParseFromString(requests_.front()));
  requests_.pop_front();
  co_return true;
}

void TestCall::send(const Message& response) {
  responses_.push_back(response.SerializeAsString());
}

kj::Promise<void> TestCall::drained() {
  if (!stalled_) return kj::READY_NOW;
  return drained_.wait();
}

bool TestCall::read_into(Message& response, milliseconds patience) {
  const Instant end = cluster_.now() + patience;
  while (responses_.empty() && !ended() && cluster_.now() < end) cluster_.step();
  if (responses_.empty()) return false;
  EXPECT_TRUE(response.ParseFromString(responses_.front()));
  responses_.pop_front();
  return true;
}

TestClient::TestClient(TestCluster& cluster, TestMember& member, ClientPeer peer)
    : cluster_(cluster),
      memory_(cluster.clock().timer, kTestMemoryBytes),
      shared_({.limits = etcd_limits(member.api().options.limits), .client_url = "http://own:1"},
              member.api().endpoint, memory_),
      logins_(shared_, std::move(peer)) {}

std::unique_ptr<TestCall> TestClient::open(std::string_view path) {
  auto call = std::make_unique<TestCall>(cluster_, shared_, logins_);
  call->token = token;
  call->requires_leader = requires_leader;
  call->start(path);
  return call;
}

void parse_into(Message& message, const std::string& text) {
  EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
}

}  // namespace coord::service::etcd
