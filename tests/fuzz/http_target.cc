// The bytes of one HTTP connection, through the server and its routes to a real member.
#include <kj/async-io.h>
#include <kj/debug.h>

#include <string>
#include <vector>

#include "service/etcd/gateway/gateway.h"
#include "service/http/server.h"
#include "tests/fuzz/etcd_member.h"
#include "tests/fuzz/targets.h"
#include "tests/service/api/cluster.h"

namespace coord::fuzz {

namespace {

// In milliseconds of virtual time: enough for a few writes.
constexpr int kStepsPerPhase = 12;

// Reads what was written, as a socket would, and also returns it if the server resets the stream.
rpc::Task<void> collect(kj::AsyncIoStream& stream, std::string& output) {
  char buffer[4096];
  for (;;) {
    const std::size_t bytes = co_await stream.tryRead(buffer, 1, sizeof(buffer));
    if (bytes == 0) break;
    output.append(buffer, bytes);
  }
}

// Returns the responses.
std::string send_requests(std::string_view input) {
  kj::_::Debug::setLogLevel(kj::LogSeverity::FATAL);
  service::TestCluster cluster(1);
  service::Context& api = cluster.leader().api();
  frontend::MemoryBudget memory(cluster.clock().timer, 64 * limits::kMiB);
  etcd::Shared etcd_shared(etcd_options(), cluster.leader().api().endpoint, memory);
  service::http::Server server(
      {.hosts = {"coord.example"}, .limits = {}},
      {.endpoint = api.endpoint,
       .metrics = [](const auto&) { return std::string(); },
       .readiness = []() -> kj::Promise<std::vector<service::http::Check>> {
         return std::vector<service::http::Check>();
       },
       .extension =
           [&](const service::ClientPeer& peer) {
             return etcd::make_gateway(etcd_shared, peer,
                                       [] { return std::vector<schema::Alarm::Kind>(); });
           }},
      memory);
  auto pipe = kj::newTwoWayPipe();
  const auto ignore = [](kj::Exception&&) {};
  std::string output;
  {
    auto serving = kj::Promise<void>(server.serve(kj::mv(pipe.ends[0]), {.address = "client:2"},
                                                  service::http::Routes::kAll))
                       .eagerlyEvaluate(ignore);
    auto reading = collect(*pipe.ends[1], output).promise().eagerlyEvaluate(ignore);
    auto writing = pipe.ends[1]->write(input.data(), input.size()).eagerlyEvaluate(ignore);
    for (int step = 0; step < 8 * kStepsPerPhase && !writing.poll(cluster.scope()); ++step) {
      cluster.step();
    }
    cluster.run(milliseconds(kStepsPerPhase));
    writing = nullptr;
    pipe.ends[1]->shutdownWrite();
    cluster.run(milliseconds(kStepsPerPhase));
  }
  cluster.step();
  CHECK(output.empty() || output.starts_with("HTTP/1.1 "), "{}", output);
  // The gateway answers gRPC's code 2, "unknown", with 500 too. Exceptions have other codes.
  for (const char* failure : {R"("code":"internal")", R"("code":13})", R"("grpc_code":13,)"}) {
    CHECK(output.find(failure) == std::string::npos, "{}", output);
  }
  return output;
}

std::string http_request(const std::string& line, const std::string& body = "",
                         const std::string& headers = "") {
  return fmt::format("{} HTTP/1.1\r\nHost: localhost\r\n{}Content-Length: {}\r\n\r\n{}", line,
                     headers, body.size(), body);
}

// `expected` is part of a response.
std::string checked_seed(const std::string& seed, std::string_view expected) {
  const std::string output = send_requests(seed);
  CHECK(output.find(expected) != std::string::npos, "{}", output);
  return seed;
}

std::vector<std::string> http_seeds() {
  const std::string put =
      http_request("PUT /v1/kv/a%2Fb?previous", "value", "If-None-Match: *\r\n");
  const std::string grant = http_request("POST /v3/lease/grant", R"({"TTL":5,"ID":7})");
  const std::string chunked =
      "PUT /v1/kv/c HTTP/1.1\r\nHost: [::1]:1\r\nOrigin: http://[::1]:1\r\nExpect: 100-continue\r\n"
      "Transfer-Encoding: chunked\r\n\r\n3;x=y\r\nabc\r\n0\r\n\r\nGET /readyz?verbose "
      "HTTP/1.0\r\n\r\n";
  return {
      put + http_request("GET /v1/kv/a?prefix&separator=/&limit=2&consistency=at-least:1") +
          http_request("GET /v1/history/a/b") +
          http_request("GET /v1/kv/a/b?at=2024-05-01T14:30:00Z", "",
                       "Accept: application/json\r\n") +
          http_request("DELETE /v1/kv/a/b", "", "If-Match: \"2\", W/\"3\"\r\n"),
      http_request("POST /v1/txn?guard=lock:l:1",
                   R"({"compares":[{"key":"k","op":"<","version":1}],"then":[{"op":"put","key":)"
                   R"({"base64":"/w=="},"value":"\u00e9"}],"else":[{"op":"txn","then":[{"op":)"
                   R"("increment","key":"n","by":-1}]}]})",
                   "Idempotency-Key: \"7/1\"\r\n"),
      chunked,
      put + http_request("GET /v1/kv/?prefix&list&previous&progress=1s", "",
                         "Accept: text/event-stream;q=0.9, */*\r\nLast-Event-ID: 1\r\n"),
      put + http_request("GET /v1/kv/a/b?wait=5ms&after=0"),
      http_request("GET /v1/kv/future?wait=5ms&after=99"),
      put +
          "GET /v1/kv/a?prefix&list HTTP/1.1\r\nHost: coord.example\r\nUpgrade: websocket\r\n"
          "Connection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
          "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n\x89\x81mask!\x88\x82mask!!",
      checked_seed(grant + http_request("POST /v1/sessions", R"({"ttl":"1m","name":"n"})") +
                       http_request("POST /v1/locks/l?session=7&wait=2ms&mode=shared") +
                       http_request("DELETE /v1/elections/e?token=1&break") +
                       http_request("GET /v1/leases") + http_request("POST /v1/renew?ids=7,8") +
                       http_request("PUT /v1/kv/t?ttl=5ms"),
                   R"("token":2)"),
      checked_seed(
          grant + http_request("POST /v1/jobs/j?session=7&id=a&expect_every=1h&no_retry") +
              http_request("PUT /v1/jobs/j?session=7&id=a&token=2&outcome=failed&reason=r") +
              http_request("GET /v1/jobs/j?limit=1") + http_request("DELETE /v1/jobs/j?id=a"),
          R"("reason":"r")"),
      checked_seed(
          grant + http_request("POST /v1/groups/g?session=7&shards=4&value=v&delay=1s") +
              http_request("GET /v1/groups/g?session=7&version=2&wait=2ms") +
              http_request("PUT /v1/groups/g?session=7&release=0:4,1:4&guard=shard:g:0:4") +
              http_request("DELETE /v1/groups/g?break&shard=2&token=4"),
          R"("token":4)"),
      http_request("POST /v1/users", R"({"name":"u","password":"password"})") +
          http_request("POST /v1/roles?name=r") +
          http_request("POST /v1/roles/r/rules?right=read&key=a&prefix&deny") +
          http_request("GET /v1/status", "", "Authorization: Basic dTpwYXNzd29yZA==\r\n") +
          http_request("GET /v1/members?progress", "", "Authorization: Bearer coord_00\r\n"),
      checked_seed(
          http_request("GET /health?exclude=NOSPACE&serializable=true") +
              http_request("GET /version") +
              http_request(
                  "POST /v3/kv/txn",
                  R"({"compare":[{"key":"YQ==","target":"CREATE","createRevision":"0"}],)"
                  R"("success":[{"request_put":{"key":[97],"value":"\u002B\/8"}},)"
                  R"({"requestTxn":{"failure":[]}}],"x":[null,-1.5e3,{"\ud83d\ude00":true}]})",
                  "Grpc-Timeout: 5S\r\n") +
              http_request("POST /v3beta/kv/range",
                           R"({"key":"AA","range_end":"AA","sort_order":2})"),
          R"("value":"+/8=")"),
      checked_seed(grant + http_request("POST /v3/lease/keepalive", R"({"ID":7} {"ID":"8"})") +
                       "POST /v3/watch HTTP/1.1\r\nHost: x\r\nGrpc-Metadata-Hasleader: true\r\n"
                       "Transfer-Encoding: chunked\r\n\r\n11\r\n{\"createRequest\":\r\n"
                       "10\r\n{\"filters\":[1]}}\r\n",
                   R"("created":true)"),
  };
}

}  // namespace

const Target http_target{[](std::string_view input) { send_requests(input); }, http_seeds};

}  // namespace coord::fuzz
