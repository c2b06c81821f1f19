#include "tests/service/etcd/kv_fixture.h"

#include <utility>

namespace coord::service::etcd {

namespace {

class RecordingCalls final : public DirectCalls {
 public:
  RecordingCalls(KvClient& client, std::shared_ptr<DirectCalls> real)
      : client_(client), real_(std::move(real)) {}

  kj::Promise<void> send(DirectWrite& call) override {
    client_.seen.writes.push_back(call.params().getWrites().size());
    return real_->send(call);
  }
  kj::Promise<void> send(DirectRead& call) override {
    const auto reads = call.params().asReader().getReads();
    client_.seen.reads.push_back(reads.size());
    for (const auto one : reads) client_.seen.counts += one.getCountOnly();
    return client_.before_read().then([this, &call] { return real_->send(call); });
  }
  kj::Promise<void> send(DirectRenew& call) override { return real_->send(call); }
  kj::Promise<void> send(DirectTreeRead& call) override { return real_->send(call); }

 private:
  KvClient& client_;
  const std::shared_ptr<DirectCalls> real_;
};

class RecordingEndpoint final : public DirectEndpoint {
 public:
  RecordingEndpoint(KvClient& client, Context& api) : DirectEndpoint(api), client_(client) {}

  schema::Coord::Client connect(ClientPeer peer) override {
    auto bootstrap = DirectEndpoint::connect(peer);
    *peer.direct = std::make_shared<RecordingCalls>(client_, *peer.direct);
    return bootstrap;
  }

 private:
  KvClient& client_;
};

}  // namespace

KvClient::KvClient(TestCluster& cluster, TestMember& member, std::size_t memory_bytes)
    : memory(cluster.clock().timer, memory_bytes),
      cluster_(cluster),
      endpoint_(std::make_unique<RecordingEndpoint>(*this, member.api())),
      shared_({.limits = etcd_limits(member.api().options.limits)}, *endpoint_, memory),
      logins_(shared_, {.address = "test:1"}) {
  range("key: 'log in'");
  seen = {};
}

std::unique_ptr<TestCall> KvClient::start(std::string_view method, const Message& request,
                                          std::optional<milliseconds> timeout) {
  auto call = std::make_unique<TestCall>(cluster_, shared_, logins_);
  if (timeout) call->deadline = cluster_.now() + *timeout;
  call->write(request);
  call->half_close();
  call->start(fmt::format("/etcdserverpb.KV/{}", method));
  return call;
}

std::unique_ptr<TestCall> KvClient::start_put(const std::string& key, const std::string& value,
                                              std::optional<milliseconds> timeout) {
  pb::PutRequest request;
  request.set_key(key);
  request.set_value(value);
  return start("Put", request, timeout);
}

std::unique_ptr<TestCall> KvClient::start_range(const std::string& text) {
  return start("Range", parse<pb::RangeRequest>(text));
}

std::int64_t KvClient::put(const std::string& key, const std::string& value) {
  return response_of<pb::PutResponse>(start_put(key, value)).header().revision();
}

void KvClient::put_many(int count, const std::string& value) {
  std::vector<std::unique_ptr<TestCall>> calls;
  for (int i = 0; i < count; ++i) calls.push_back(start_put(key(i), value));
  for (const auto& call : calls) EXPECT_TRUE(call->finish().ok());
  seen = {};
}

pb::RangeResponse KvClient::range(const std::string& text) {
  return response_of<pb::RangeResponse>(start_range(text));
}

std::string keys_of(const pb::RangeResponse& response) {
  std::string keys;
  for (const pb::KeyValue& item : response.kvs()) keys += (keys.empty() ? "" : " ") + item.key();
  return keys;
}

}  // namespace coord::service::etcd
