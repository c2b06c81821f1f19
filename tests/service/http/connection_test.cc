// HTTP itself: persistence, framing, limits, timeouts, and requests from other sites.
#include <fmt/format.h>
#include <gmock/gmock.h>

#include <array>

#include "tests/service/http/client.h"

namespace coord::service::http {
namespace {

using HttpConnection = HttpTest;

std::string put_head(std::size_t length, std::string_view headers = "") {
  return fmt::format("PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n{}\r\n",
                     length, headers);
}

TEST_F(HttpConnection, PipelinedRequests_AreAnsweredInOrder_AlsoAfterAHalfClose) {
  std::string requests;
  for (int i = 0; i < 100; ++i) {
    requests +=
        put_head(3) + fmt::format("{:03}\r\nGET /v1/kv/k HTTP/1.1\r\nHost: [::1]\r\n\r\n", i);
  }
  client_->send(requests);
  for (int i = 0; i < 100; ++i) {
    ASSERT_EQ(client_->reply().status, 200u);
    ASSERT_EQ(client_->reply().body, fmt::format("{:03}", i));
  }
  client_->start("GET /v1/kv/k");
  cluster_.scope().poll();
  client_->shut_down();
  EXPECT_EQ(client_->reply().body, "099");
}

TEST_F(HttpConnection, Connection_Closes_WhenAskedOrInHttp10) {
  EXPECT_EQ(ask("GET /livez", "Connection: Close\r\n").header("Connection"), "close");
  EXPECT_TRUE(client_->closes_within(milliseconds(10)));
  client_ = connect();
  client_->send("GET /livez HTTP/1.0\r\nConnection: keep-alive\r\n\r\nGET /livez HTTP/1.0\r\n\r\n");
  EXPECT_EQ(client_->reply().header("Connection"), "keep-alive");
  EXPECT_EQ(client_->reply().body, "ok\n");
  EXPECT_TRUE(client_->closes_within(milliseconds(10)));
}

TEST_F(HttpConnection, Head_HasTheLengthButNoBody) {
  put("k", "value");
  client_->start("HEAD /v1/kv/k");
  EXPECT_THAT(client_->read_through("\r\n\r\n"), ::testing::HasSubstr("Content-Length: 5\r\n"));
  EXPECT_EQ(ask("GET /livez").head.substr(0, 12), "HTTP/1.1 200");
}

TEST_F(HttpConnection, Continue_IsSent_OnlyIfTheBodyIsWanted) {
  client_->send(put_head(2, "Expect: 100-continue\r\n"));
  EXPECT_EQ(client_->reply().status, 100u);
  client_->send("ab");
  EXPECT_EQ(client_->reply().status, 200u);
  client_->send(put_head(limits::kValueBytesMax + 1, "Expect: 100-continue\r\n"));
  const Reply reply = client_->reply();
  EXPECT_EQ(reply.status, 413u);
  EXPECT_EQ(reply.field("code"), "valueTooLarge");
  EXPECT_TRUE(client_->closes_within(milliseconds(10)));
}

TEST_F(HttpConnection, ChunkedBody_IsStored_UnlessAChunkIsTooLarge) {
  const std::string head =
      "PUT /v1/kv/k HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\n";
  client_->send(head + "2\r\nab\r\n1\r\nc\r\n0\r\n\r\n");
  EXPECT_EQ(client_->reply().status, 200u);
  EXPECT_EQ(ask("GET /v1/kv/k").body, "abc");
  client_->send(head + "1\r\na\r\nffffffffffffffff\r\n");
  EXPECT_EQ(client_->reply().status, 413u);
}

TEST_F(HttpConnection, TruncatedBody_IsNotStored) {
  const auto cut = connect();
  cut->send(put_head(5) + "abc");
  cluster_.step();
  cut->shut_down();
  EXPECT_EQ(cut->reply().status, 400u);
  EXPECT_EQ(ask("GET /v1/kv/k").status, 404u);
}

TEST_F(HttpConnection, MalformedHead_GetsAProblem) {
  client_->send("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
  EXPECT_EQ(client_->reply().status, 505u);
  client_ = connect();
  client_->send("GET /" + std::string(100'000, 'a'));
  EXPECT_EQ(client_->reply().field("status"), "431");
}

TEST_F(HttpConnection, SlowSenders_TimeOut_AlthoughTheyKeepSending) {
  const auto head = connect();
  const auto silent = connect();
  head->send("GET /");
  client_->send(put_head(1000));
  for (int second = 0; second < 12; ++second) {
    EXPECT_TRUE(second > 9 || (head->received.empty() && client_->received.empty()));
    head->send("a");
    client_->send("a");
    cluster_.run(milliseconds(1000));
  }
  EXPECT_TRUE(head->received.starts_with("HTTP/1.1 408"));
  EXPECT_TRUE(client_->received.starts_with("HTTP/1.1 408"));
  EXPECT_TRUE(silent->closes_within(milliseconds(0)));
}

TEST_F(HttpConnection, StalledBody_IsEvicted_WhenAnotherNeedsItsMemory) {
  const std::string value(900 * limits::kKiB, 'v');
  const auto stalled = connect();
  stalled->send(put_head(value.size() + 1) + value);
  cluster_.run(milliseconds(100));
  put("small", "is always served");
  put("k", value);
  EXPECT_TRUE(stalled->closes_within(milliseconds(10)));
}

TEST_F(HttpConnection, LargeRead_Waits_UntilAStalledReaderIsEvicted) {
  put("k", std::string(900 * limits::kKiB, 'v'));
  const std::array stalled = {connect(), connect()};
  for (const auto& reader : stalled) {
    reader->set_reading(false);
    reader->start("GET /v1/kv/k");
  }
  cluster_.run(milliseconds(100));
  EXPECT_EQ(ask("GET /v1/kv/none").status, 404u);
  EXPECT_EQ(memory_.evictions(), 0u);
  EXPECT_EQ(ask("GET /v1/kv/k").status, 200u);
  EXPECT_EQ(memory_.evictions(), 1u);
}

TEST_F(HttpConnection, Host_MustBeAnAddressOrAKnownName) {
  const auto status = [&](std::string_view host, std::string_view path = "/v1/status") {
    client_->send(fmt::format("GET {} HTTP/1.1\r\nHost: {}\r\n\r\n", path, host));
    return client_->reply().status;
  };
  for (const char* host :
       {"10.1.2.3", "[fe80::1]:1", "LocalHost.", "Coord.Example:8", "a.coord.svc"}) {
    EXPECT_EQ(status(host), 200u) << host;
  }
  for (const char* host : {"other.example", "localhost.other.example", "10.1.2.3.other.example",
                           "a.b.coord.svc", "coord.svc"}) {
    EXPECT_EQ(status(host), 403u) << host;
  }
  EXPECT_EQ(status("localhost", "http://other.example/v1/status"), 403u);
  EXPECT_EQ(status("other.example", "/readyz"), 200u);
}

TEST_F(HttpConnection, RefusalOfAHost_DiffersFromOtherDenialsByAHeader) {
  client_->send("GET /v1/status HTTP/1.1\r\nHost: other.example\r\n\r\n");
  EXPECT_EQ(client_->reply().header("Coord-Refusal"), "host");
  const Reply denial = ask("GET /v1/status", "Origin: null\r\n");
  EXPECT_EQ(denial.status, 403u);
  EXPECT_EQ(denial.header("Coord-Refusal"), "");
}

TEST_F(HttpConnection, PagesOfOtherOrigins_AreRefused) {
  EXPECT_EQ(ask("PUT /v1/kv/k", "Origin: http://localhost:4701\r\n").status, 200u);
  for (const char* header : {"Origin: http://localhost:4702", "Origin: null", "Origin:",
                             "Sec-Fetch-Site: cross-site", "Sec-Fetch-Site: same-site"}) {
    EXPECT_EQ(ask("DELETE /v1/kv/k", header + std::string("\r\n")).status, 403u) << header;
  }
  const std::string link = "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: navigate\r\n";
  EXPECT_EQ(ask("GET /", link).status, 200u);
  EXPECT_EQ(ask("GET /v1/kv/k", link).status, 403u);
  EXPECT_EQ(ask("GET /v1/kv/k").status, 200u);
}

TEST_F(HttpConnection, OriginBehindAProxy_MustBeConfirmedAndKnown) {
  const auto put = [&](std::string_view host, std::string_view site, std::string_view more) {
    client_->send(fmt::format(
        "PUT /v1/kv/k HTTP/1.1\r\nHost: {}\r\nOrigin: https://{}\r\n{}\r\n\r\n", host, site, more));
    return client_->reply();
  };
  for (const std::string site : {"coord.example:8443", "10.1.2.3:8443", "other.example:8443"}) {
    for (const std::string& confirmation : {std::string("Sec-Fetch-Site: same-origin"),
                                            "X-Forwarded-Host: " + site + ", inner.example"}) {
      SCOPED_TRACE(site + " " + confirmation);
      EXPECT_EQ(put(site.substr(0, site.find(':')), site, confirmation).status,
                site.starts_with("other") ? 403u : 200u);
      EXPECT_EQ(put("127.0.0.1:4701", site, confirmation).status,
                site.starts_with("coord") ? 200u : 403u);
    }
  }
  for (const char* other :
       {"Accept: */*", "Sec-Fetch-Site: same-site", "X-Forwarded-Host: coord.example:9000"}) {
    const Reply reply = put("coord.example", "coord.example:8443", other);
    EXPECT_EQ(reply.status, 403u) << other;
    EXPECT_THAT(reply.body, ::testing::HasSubstr("proxy must pass the Host")) << other;
  }
}

}  // namespace
}  // namespace coord::service::http
