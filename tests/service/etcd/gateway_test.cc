// The JSON gateway on an HTTP connection. tests/etcd/gateway_test.py compares its answers with
// etcd's; these tests are about time, failures and limits.
#include "service/etcd/gateway/gateway.h"

#include <fmt/format.h>
#include <gmock/gmock.h>

#include <memory>
#include <string>
#include <vector>

#include "raft/base/encoding.h"
#include "tests/service/etcd/fixture.h"
#include "tests/service/http/client.h"

namespace coord::service::etcd {
namespace {

using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::StartsWith;

constexpr std::string_view kWatchKeyA = R"({"create_request":{"key":"YQ=="}})";
constexpr std::string_view kChunkedWatch =
    "POST /v3/watch HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n";

class EtcdGateway : public ::testing::Test {
 protected:
  ~EtcdGateway() noexcept override {}

  std::unique_ptr<http::TestClient> connect(http::Routes routes = http::Routes::kAll) {
    return std::make_unique<http::TestClient>(cluster_, server_, routes);
  }
  http::Reply post(const std::string& path, std::string_view body, std::string_view headers = "") {
    return client_->ask("POST " + path, headers, body);
  }
  http::Reply put_a(std::string_view value, std::string_view headers = "") {
    return post("/v3/kv/put", fmt::format(R"({{"key":"YQ==","value":"{}"}})", to_base64(value)),
                headers);
  }
  // A connection whose watch of "a" has been created.
  std::unique_ptr<http::TestClient> watch_a(std::string_view headers = "") {
    auto watcher = connect();
    EXPECT_EQ(watcher->ask("POST /v3/watch", headers, kWatchKeyA).status, 200u);
    EXPECT_THAT(next_chunk(*watcher), HasSubstr(R"("created":true)"));
    return watcher;
  }
  std::size_t watches() { return member_.api().watches.stats().watches; }

  // Empty at the end of the response.
  static std::string next_chunk(http::TestClient& client) {
    const std::string size = client.read_through("\r\n");
    if (size.empty()) return "no chunk came";
    std::string chunk = client.read(std::stoul(size, nullptr, 16));
    EXPECT_EQ(client.read(2), "\r\n");
    return chunk;
  }
  static std::string as_chunk(std::string_view text) {
    return fmt::format("{:x}\r\n{}\r\n", text.size(), text);
  }

  TestCluster cluster_{1};
  TestMember& member_ = cluster_.leader();
  SteeredEndpoint endpoint_{member_.api()};
  Status ready_;
  std::vector<schema::Alarm::Kind> alarms_;
  frontend::MemoryBudget memory_{cluster_.clock().timer, 16 * limits::kMiB};
  Shared shared_{{.limits = etcd_limits({})}, endpoint_, memory_};
  http::Server server_{{.hosts = {"coord.example"}, .limits = {}},
                       {.endpoint = shared_.endpoint,
                        .metrics = [](const auto&) { return ""; },
                        .readiness = [this]() -> kj::Promise<std::vector<http::Check>> {
                          return std::vector<http::Check>{{"read", ready_}};
                        },
                        .extension =
                            [this](const ClientPeer& peer) {
                              return make_gateway(shared_, peer, [this] { return alarms_; });
                            }},
                       memory_};
  std::unique_ptr<http::TestClient> client_ = connect();
};

TEST_F(EtcdGateway, Connection_CarriesBothApis_AlsoAfterErrors) {
  EXPECT_EQ(put_a("1").status, 200u);
  EXPECT_EQ(post("/v3/kv/put", "{").field("code"), "3");
  EXPECT_EQ(client_->ask("GET /v1/kv/a").body, "1");
  EXPECT_EQ(post("/v3alpha/kv/range", R"({"key":"YQ=="})").json()["kvs"][0]["value"], "MQ==");
}

TEST_F(EtcdGateway, Host_IsCheckedOnlyForBrowsers) {
  const auto put_from = [this](std::string_view host, std::string_view headers) {
    const auto client = connect();
    client->send(
        fmt::format("POST /v3/kv/put HTTP/1.1\r\nHost: {}\r\n{}Content-Length: 14\r\n\r\n{}", host,
                    headers, R"({"key":"YQ=="})"));
    return client->reply().status;
  };
  EXPECT_EQ(put_from("balancer.example", "Origin: http://balancer.example\r\n"), 403u);
  EXPECT_EQ(put_from("coord.example", "Origin: http://other.example\r\n"), 403u);
  EXPECT_EQ(put_from("coord.example", "Origin: null\r\n"), 403u);
  EXPECT_EQ(put_from("coord.example", "Sec-Fetch-Site: cross-site\r\n"), 403u);
  EXPECT_EQ(client_->ask("GET /v1/kv/a").status, 404u);
  EXPECT_EQ(put_from("balancer.example", ""), 200u);
  EXPECT_EQ(put_from("coord.example", "Origin: http://coord.example\r\n"), 200u);
}

TEST_F(EtcdGateway, Write_HasNoEffect_WhenItsBodyIsCutOff) {
  client_->send(
      "POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 15\r\n\r\n{\"key\":\"YQ==\"}");
  EXPECT_EQ(client_->reply().status, 408u);
  EXPECT_EQ(connect()->ask("GET /v1/kv/a").status, 404u);
}

TEST_F(EtcdGateway, Body_IsRefusedUnread_WhenItIsTooLarge) {
  client_->send("POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nContent-Length: 5000000\r\n\r\n");
  const http::Reply reply = client_->reply();
  EXPECT_EQ(reply.status, 429u);
  EXPECT_THAT(reply.field("error"), HasSubstr("larger than max"));
}

TEST_F(EtcdGateway, LargeValue_IsReadAndPrintedOverSeveralTurns) {
  const std::string value(600'000, '\xfb');
  const auto watcher = watch_a();
  const Instant start = cluster_.now();
  EXPECT_EQ(put_a(value).status, 200u);
  EXPECT_GE(cluster_.now() - start, milliseconds(12));  // a turn for each 64 KiB

  const auto event = nlohmann::json::parse(next_chunk(*watcher));
  EXPECT_TRUE(event["result"]["events"][0]["kv"]["value"] == to_base64(value));
  EXPECT_EQ(post("/v3/kv/range", R"({"key":"YQ=="})").header("Transfer-Encoding"), "chunked");
  std::string body;
  for (std::string chunk; !(chunk = next_chunk(*client_)).empty(); body += chunk) {
    ASSERT_LT(chunk.size(), 66'000u);
    ASSERT_LT(body.size(), 900'000u);
  }
  EXPECT_TRUE(nlohmann::json::parse(body)["kvs"][0]["value"] == to_base64(value));
}

TEST_F(EtcdGateway, Call_EndsAtItsDeadline) {
  EXPECT_EQ(put_a("1").status, 200u);
  const auto watcher = watch_a("Grpc-Timeout: 2S\r\n");
  const Instant start = cluster_.now();
  EXPECT_EQ(next_chunk(*watcher),
            R"({"error":{"grpc_code":4,"http_code":504,"message":"context deadline exceeded",)"
            R"("http_status":"Gateway Timeout"}})");
  EXPECT_NEAR(static_cast<double>((cluster_.now() - start) / milliseconds(1)), 2000, 50);
  EXPECT_EQ(next_chunk(*watcher), "");
  EXPECT_EQ(watcher->ask("GET /version").status, 200u);

  member_.log().held = true;
  EXPECT_EQ(put_a("2", "Grpc-Timeout: 50m\r\n").field("error"), "context deadline exceeded");
}

TEST_F(EtcdGateway, Stream_Ends_WhenTheClientIsGone) {
  auto watcher = watch_a();
  auto talker = watch_a();
  talker->send(std::string(100'000, 'x'));
  EXPECT_EQ(watches(), 2u);
  watcher.reset();
  cluster_.run(milliseconds(10));
  EXPECT_EQ(watches(), 1u);
  talker.reset();
  cluster_.run(milliseconds(10));
  EXPECT_EQ(watches(), 0u);
}

TEST_F(EtcdGateway, Stream_TakesLaterRequests_WhenItsBodyIsChunked) {
  client_->send(std::string(kChunkedWatch) + as_chunk(kWatchKeyA) + as_chunk("\n{\"cancel_req"));
  EXPECT_EQ(client_->reply().status, 200u);
  EXPECT_THAT(next_chunk(*client_), EndsWith("\"created\":true}}\n"));
  cluster_.run(seconds(15));
  client_->send(as_chunk("uest\":{}}"));
  EXPECT_THAT(next_chunk(*client_), EndsWith("\"canceled\":true}}\n"));
  client_->send("no size\r\n");
  EXPECT_THAT(next_chunk(*client_), StartsWith(R"({"error":{"grpc_code":3)"));
}

TEST_F(EtcdGateway, Stream_Fails_WhenOneOfItsMessagesIsEndless) {
  client_->send(std::string(kChunkedWatch) + as_chunk("{\"x\":\"" + std::string(5'000'000, 'a')));
  EXPECT_EQ(client_->reply().status, 429u);
  EXPECT_THAT(next_chunk(*client_), HasSubstr("larger than max"));
}

TEST_F(EtcdGateway, Stream_LosesNoEvent_WhenItsClientPauses) {
  const auto watcher = watch_a();
  watcher->set_reading(false);
  for (int i = 0; i < 30; ++i) put_a(std::string(20'000, 'v'));
  watcher->set_reading(true);
  for (int version = 0; version < 30;) {
    const auto message = nlohmann::json::parse(next_chunk(*watcher));
    for (const auto& event : message["result"]["events"]) {
      ASSERT_EQ(event["kv"]["version"], std::to_string(++version));
    }
  }
}

TEST_F(EtcdGateway, Call_FailsWithoutALeader_WhenItRequiresOne) {
  constexpr std::string_view kHasLeader = "Grpc-Metadata-hasleader: true\r\n";
  const auto watcher = watch_a(kHasLeader);
  endpoint_.knows_leader = false;
  EXPECT_EQ(put_a("1", kHasLeader).body,
            R"({"error":"etcdserver: no leader","message":"etcdserver: no leader","code":14})");
  EXPECT_EQ(post("/v3/watch", kWatchKeyA, kHasLeader).status, 503u);
  EXPECT_THAT(next_chunk(*client_), HasSubstr("etcdserver: no leader"));
  EXPECT_THAT(next_chunk(*watcher), HasSubstr("etcdserver: no leader"));
}

TEST_F(EtcdGateway, Health_FailsWithoutAQuorum_UnlessItIsSerializable) {
  EXPECT_EQ(client_->ask("GET /health").body, R"({"health":"true","reason":""})");
  ready_ = make_error(ErrorCode::kNoQuorum, "no \"majority\"");
  EXPECT_EQ(client_->ask("GET /health?serializable=false").field("reason"), "no \"majority\"");
  endpoint_.knows_leader = false;
  const http::Reply reply = client_->ask("GET /health");
  EXPECT_EQ(reply.status, 503u);
  EXPECT_EQ(reply.body, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n");
  EXPECT_EQ(client_->ask("GET /health?exclude=NOSPACE&serializable=true").status, 200u);
}

TEST_F(EtcdGateway, Health_FailsDuringAnAlarm_UnlessItIsExcluded) {
  alarms_ = {schema::Alarm::Kind::NO_SPACE, schema::Alarm::Kind::CORRUPT};
  EXPECT_EQ(client_->ask("GET /health?serializable=true").field("reason"), "ALARM NOSPACE");
  EXPECT_EQ(client_->ask("GET /health?exclude=NOSPACE").field("reason"), "ALARM CORRUPT");
  EXPECT_EQ(client_->ask("GET /health?exclude=NOSPACE&other&exclude=CORRUPT").status, 200u);
}

TEST_F(EtcdGateway, SingleChecks_FailOnlyForTheirOwnCause) {
  const auto monitor = connect(http::Routes::kMonitoring);
  ready_ = make_error(ErrorCode::kNoQuorum, "no majority");
  EXPECT_EQ(monitor->ask("GET /readyz/linearizable_read").status, 503u);
  EXPECT_EQ(monitor->ask("GET /readyz/data_corruption").status, 200u);
  alarms_ = {schema::Alarm::Kind::CORRUPT};
  EXPECT_EQ(monitor->ask("GET /readyz/data_corruption").status, 503u);
  EXPECT_EQ(monitor->ask("GET /livez/serializable_read").status, 200u);
  EXPECT_EQ(monitor->ask("GET /readyz/non_learner").status, 200u);
  EXPECT_EQ(monitor->ask("GET /livez/linearizable_read").status, 404u);
}

TEST_F(EtcdGateway, MonitoringPort_AnswersProbes_ButNoCalls) {
  const auto monitor = connect(http::Routes::kMonitoring);
  EXPECT_EQ(monitor->ask("GET /version").body,
            R"({"etcdserver":"3.7.1","etcdcluster":"3.7.0","storage":"3.7.0"})");
  EXPECT_EQ(monitor->ask("GET /health").status, 200u);
  ready_ = make_error(ErrorCode::kNoQuorum, "no majority");
  EXPECT_EQ(monitor->ask("GET /livez?exclude=NOSPACE&serializable=true").status, 200u);
  EXPECT_EQ(monitor->ask("GET /readyz?exclude=data_corruption").status, 503u);
  EXPECT_EQ(monitor->ask("GET /readyz?exclude=x&exclude=linearizable_read").status, 200u);
  EXPECT_EQ(monitor->ask("POST /v3/kv/put", "", R"({"key":"YQ=="})").status, 404u);
}

}  // namespace
}  // namespace coord::service::etcd
