// The bytes of one HTTP connection, through the server and its routes to a real member.
#include <kj/async-io.h>
#include <kj/debug.h>

#include <string>
#include <vector>

#include "service/http/server.h"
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

void run_http(std::string_view input) {
  kj::_::Debug::setLogLevel(kj::LogSeverity::FATAL);
  service::TestCluster cluster(1);
  service::Api& api = cluster.leader().api();
  service::http::Server server(
      {.hosts = {"coord.example"}, .limits = {}},
      {.clock = cluster.clock(),
       .connect = [&](service::ClientPeer peer) { return api.client_capability(std::move(peer)); },
       .metrics = [] { return std::string(); },
       .readiness = []() -> kj::Promise<std::vector<service::http::Check>> {
         return std::vector<service::http::Check>();
       }});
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
  CHECK(!server.stats().responses.contains(500), "{}", output);
}

std::string http_request(const std::string& line, const std::string& body = "",
                         const std::string& headers = "") {
  return fmt::format("{} HTTP/1.1\r\nHost: localhost\r\n{}Content-Length: {}\r\n\r\n{}", line,
                     headers, body.size(), body);
}

std::vector<std::string> http_seeds() {
  const std::string put =
      http_request("PUT /v1/kv/a%2Fb?previous", "value", "If-None-Match: *\r\n");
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
      http_request("POST /v1/sessions", R"({"ttl":"1m","name":"n"})") +
          http_request("POST /v1/locks/l?session=7&wait=2ms&mode=shared") +
          http_request("DELETE /v1/elections/e?token=1&break") + http_request("GET /v1/leases"),
      http_request("POST /v1/users", R"({"name":"u","password":"password"})") +
          http_request("POST /v1/roles?name=r") +
          http_request("POST /v1/roles/r/rules?right=read&key=a&prefix&deny") +
          http_request("GET /v1/status", "", "Authorization: Basic dTpwYXNzd29yZA==\r\n") +
          http_request("GET /v1/members?progress", "", "Authorization: Bearer coord_00\r\n"),
  };
}

}  // namespace

const Target http_target{run_http, http_seeds};

}  // namespace coord::fuzz
