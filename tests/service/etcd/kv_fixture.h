// The KV service on a cluster in virtual time, with a record of the calls that reach the services.
#pragma once

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {

// A connection to one member. Requests are in protobuf's text format.
class KvClient final {
 public:
  KvClient(TestCluster& cluster, TestMember& member, std::size_t memory_bytes = kTestMemoryBytes);

  // Sends a request to a method of the KV service, without running the loop.
  std::unique_ptr<TestCall> start(std::string_view method, const Message& request,
                                  std::optional<milliseconds> timeout = {});
  std::unique_ptr<TestCall> start_put(const std::string& key, const std::string& value,
                                      std::optional<milliseconds> timeout = {});
  std::unique_ptr<TestCall> start_range(const std::string& text);

  // The response of a call that must succeed.
  template <class Response>
  static Response response_of(const std::unique_ptr<TestCall>& call) {
    const CallStatus status = call->finish();
    EXPECT_TRUE(status.ok()) << status.message;
    return call->read<Response>().value_or(Response());
  }
  // Returns the revision.
  std::int64_t put(const std::string& key, const std::string& value = "v");
  // Puts key(0) to key(count - 1).
  void put_many(int count, const std::string& value = "v");
  static std::string key(int number) { return fmt::format("k{:05}", number); }
  pb::RangeResponse range(const std::string& text);

  // What has reached Kv.write and Kv.read since the login.
  struct Seen {
    std::vector<unsigned> writes;  // the number of operations in each call
    std::vector<unsigned> reads;
    unsigned counts = 0;  // reads with countOnly
  };
  Seen seen;
  frontend::MemoryBudget memory;
  // Runs before each Kv.read is passed on.
  std::function<kj::Promise<void>()> before_read = [] { return kj::READY_NOW; };

 private:
  TestCluster& cluster_;
  const std::unique_ptr<DirectEndpoint> endpoint_;
  Shared shared_;
  Logins logins_;
};

// The keys of a response, separated by spaces.
std::string keys_of(const pb::RangeResponse& response);

}  // namespace coord::service::etcd
