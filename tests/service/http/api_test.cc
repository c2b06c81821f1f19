// The routes for keys, sessions, locks, members and users.
#include <fmt/format.h>
#include <gmock/gmock.h>

#include "raft/base/encoding.h"
#include "tests/service/http/client.h"

namespace coord::service::http {
namespace {

using HttpApi = HttpTest;

TEST_F(HttpApi, Key_KeepsItsBytes) {
  const std::string value("<b>\0\xff", 5);
  const std::string revision = put("a/../b+%00%FF", value);
  const Reply raw = ask("GET /v1/kv/?key=a/../b%2B%00%ff");
  EXPECT_EQ(raw.body, value);
  EXPECT_EQ(raw.header("ETag"), '"' + revision + '"');
  EXPECT_EQ(raw.header("Content-Type"), "application/octet-stream");
  EXPECT_THAT(raw.header("Content-Security-Policy"), ::testing::HasSubstr("sandbox"));
  EXPECT_EQ(ask("GET /v1/kv/a/../b+%00%FF", "Accept: application/json\r\n").field("value"),
            R"({"base64":"PGI+AP8="})");
  const Reply missing = ask("GET /v1/kv/b");
  EXPECT_EQ(missing.status, 404u);
  EXPECT_EQ(missing.header("Coord-Revision"), revision);
}

TEST_F(HttpApi, Preconditions_CompareAndSwap) {
  EXPECT_EQ(ask("PUT /v1/kv/k", "If-Match: *\r\n", "0").field("found"), "null");
  EXPECT_EQ(ask("PUT /v1/kv/k", "If-Match: \"0\"\r\n", "0").status, 412u);
  const std::string first = ask("PUT /v1/kv/k", "If-None-Match: *\r\n", "1").header("ETag");
  const Reply exists = ask("PUT /v1/kv/k", "If-None-Match: *\r\n", "2");
  EXPECT_EQ(exists.status, 412u);
  EXPECT_EQ(exists.field("found"), "1");
  EXPECT_EQ(exists.header("ETag"), first);
  EXPECT_EQ(ask("GET /v1/kv/k", "If-None-Match: W/" + first + "\r\n").status, 304u);
  EXPECT_EQ(ask("PUT /v1/kv/k", "If-None-Match: \"1\", " + first + "\r\n", "2").status, 412u);
  const Reply swapped = ask("PUT /v1/kv/k?previous", "If-Match: \"99\", " + first + "\r\n", "3");
  EXPECT_EQ(swapped.json()["previous"]["value"], "1");
  EXPECT_EQ(ask("DELETE /v1/kv/k", "If-Match: " + first + "\r\n").field("found"), "3");
  EXPECT_EQ(ask("DELETE /v1/kv/k", "If-Match:\r\n").status, 400u);
  EXPECT_EQ(ask("DELETE /v1/kv/k", "If-Match: " + swapped.header("ETag") + "\r\n").field("deleted"),
            "1");
}

TEST_F(HttpApi, Delete_IsRefused_WhenItCouldBeAMistake) {
  put("a", "1");
  for (const char* query : {"?prefix", "?from=", "?from=&end=z", "?prefix&end=z", "a?prefx",
                            "a?prefix=maybe", "a?prefix&limit=1"}) {
    EXPECT_EQ(ask("DELETE /v1/kv/" + std::string(query)).status, 400u) << query;
  }
  EXPECT_EQ(ask("DELETE /v1/kv/?prefix&all").field("deleted"), "1");
}

TEST_F(HttpApi, Pages_ShowOneRevision_WithAndWithoutASeparator) {
  for (const char* key : {"s", "t/a", "t/b/1", "t/b/2", "t/b/3", "t/b0", "t/c/d/e", "t/z", "u"}) {
    put(key, "v");
  }
  const auto list = [&](const std::string& query) {
    std::string names, cursor;
    do {
      const auto page = ask("GET /v1/kv/t/?prefix&limit=1" + query + "&cursor=" + cursor).json();
      for (const auto& item : page["items"]) names += item["key"].get<std::string>() + " ";
      for (const auto& subtree : page.value("prefixes", nlohmann::json::array())) {
        names += subtree.get<std::string>() + " ";
      }
      cursor = page["more"] ? page["cursor"].get<std::string>() : "";
      put("t/y", "after the first page");
    } while (!cursor.empty());
    ask("DELETE /v1/kv/t/y");
    return names;
  };
  EXPECT_EQ(list(""), "t/a t/b/1 t/b/2 t/b/3 t/b0 t/c/d/e t/z ");
  EXPECT_EQ(list("&separator=/"), "t/a t/b/ t/b0 t/c/ t/z ");
  EXPECT_EQ(list("&separator=/&from=t/b/3&end=t/d"), "t/b/ t/b0 t/c/ ");
  EXPECT_EQ(ask("GET /v1/kv/?prefix&separator=/").field("prefixes"), R"(["t/"])");
  EXPECT_EQ(ask("GET /v1/kv/t/?prefix&count_only&consistency=local").field("count"), "7");
}

TEST_F(HttpApi, ThePast_IsReadable_UntilItIsCompacted) {
  const std::string old =
      ask("PUT /v1/kv/k", "User-Agent: billing/1.0 (x)\r\n", "1").field("revision");
  const std::string newest = put("k", "2");
  EXPECT_EQ(ask("GET /v1/kv/k?revision=" + old).body, "1");
  const auto versions = ask("GET /v1/history/k").json()["versions"];
  EXPECT_EQ(versions[0]["author"], "http (10.0.0.7)");
  EXPECT_EQ(versions[1]["author"], "billing (10.0.0.7)");
  EXPECT_EQ(ask("POST /v1/compact?revision=" + newest).status, 200u);
  const Reply gone = ask("GET /v1/kv/k?revision=" + old);
  EXPECT_EQ(gone.status, 410u);
  EXPECT_EQ(gone.field("revision"), newest);
}

TEST_F(HttpApi, Txn_RunsOneBranch_AndOnce_WithAnIdempotencyKey) {
  const std::string key = "Idempotency-Key: \"" + session() + "/1\"\r\n";
  const std::string txn = R"({"compares": [{"key": "n", "exists": false}],
      "then": [{"op": "increment", "key": "n", "by": "9007199254740993"},
               {"op": "txn", "then": [{"op": "get", "key": "n", "keys_only": true}]}],
      "else": [{"op": "del", "key": "n"}]})";
  const Reply first = ask("POST /v1/txn", key, txn);
  EXPECT_EQ(first.json()["results"][0]["number"], "9007199254740993");
  EXPECT_FALSE(first.json()["results"][1]["results"][0]["items"][0].contains("value"));
  EXPECT_EQ(ask("POST /v1/txn", key, txn).body, first.body);
  EXPECT_EQ(ask("PUT /v1/kv/n", key).status, 422u);
  EXPECT_EQ(ask("POST /v1/txn", "", txn).field("results"), R"([{"deleted":1,"op":"del"}])");
  EXPECT_EQ(ask("POST /v1/txn", "", R"({"else": [{"op": "put", "key": "k"}]})").field("message"),
            R"("else[0].value" is required)");
}

TEST_F(HttpApi, Lease_EndsWithItsKeys) {
  const Reply created = ask("POST /v1/leases", "", R"({"ttl": "2s"})");
  const std::string lease = created.header("Location");
  put("k?lease=" + created.field("id"), "v");
  EXPECT_EQ(ask("GET " + lease).field("keys"), R"(["k"])");
  EXPECT_EQ(ask("POST " + lease + "/renew").field("ttl_ms"), "2000");
  EXPECT_EQ(ask("GET /v1/sessions").field("sessions"), "[]");
  EXPECT_EQ(ask("DELETE " + lease).status, 200u);
  EXPECT_EQ(ask("GET /v1/kv/k").status, 404u);
  EXPECT_EQ(ask("POST " + lease + "/renew").field("code"), "leaseNotFound");
}

TEST_F(HttpApi, RemainingTime_ExcludesTheWaitForTheResponse) {
  const std::string id = ask("POST /v1/leases?ttl=60s").field("id");
  for (const std::string& target :
       {std::string("/v1/leases?ttl=60s"), "/v1/leases/" + id + "/renew", "/v1/renew?ids=" + id}) {
    cluster_.run(seconds(15));  // too long for an early answer
    auto client = connect();
    cluster_.leader().log().held = true;
    client->start("POST " + target);
    cluster_.run(seconds(2));
    cluster_.leader().log().held = false;
    const nlohmann::json body = client->reply().json();
    const nlohmann::json lease = body.contains("renewed") ? body["renewed"][0] : body;
    EXPECT_EQ(lease["ttl_ms"], 60'000) << target;
    EXPECT_NEAR(lease["remaining_ms"].get<double>(), 58'000, 200) << target;
  }
}

TEST_F(HttpApi, RepeatedGrant_ReportsTheTimeThatIsLeft) {
  const std::string key = "Idempotency-Key: " + session() + "/1\r\n";
  const std::string id = ask("POST /v1/leases?ttl=60s", key).field("id");
  cluster_.run(seconds(3));
  const Reply repeated = ask("POST /v1/leases?ttl=60s", key);
  EXPECT_EQ(repeated.field("id"), id);
  EXPECT_NEAR(repeated.json()["remaining_ms"].get<double>(), 57'000, 200);
}

TEST_F(HttpApi, LockWaiter_KeepsItsPlaceAcrossConnections_ButNotPastItsWait) {
  const std::string lock = " /v1/locks/jobs/a:b?session=";
  const std::string holder = session(), first = session(), second = session();
  const std::string token = ask("POST" + lock + holder).field("token");
  EXPECT_EQ(ask("POST" + lock + second + "&wait=50ms").field("code"), "lockBusy");
  EXPECT_EQ(ask("GET /v1/locks/jobs/a:b").field("waiters"), "[]");

  auto waiter = connect();
  waiter->start("POST" + lock + first + "&wait=1h");
  cluster_.run(milliseconds(50));
  const Instant closed = cluster_.now();
  waiter = connect();
  EXPECT_LT(cluster_.now() - closed, milliseconds(100));
  EXPECT_EQ(ask("POST" + lock + second + "&keep_place").field("ahead"), "1");
  waiter->start("POST" + lock + first + "&wait=1h");
  put("k?guard=lock:jobs/a:b:" + token, "v");
  EXPECT_EQ(ask("DELETE" + lock + holder).status, 200u);
  EXPECT_GT(waiter->reply().json()["token"], std::stoull(token));
  EXPECT_EQ(ask("PUT /v1/kv/k?guard=lock:jobs/a:b:" + token).field("code"), "staleToken");
  EXPECT_EQ(ask("DELETE" + lock + second + "&cancel").field("token"), "null");
}

TEST_F(HttpApi, Election_PublishesItsLeadersValue_UntilItIsBroken) {
  const std::string id = session();
  const std::string token = ask("POST /v1/elections/e?value=a&session=" + id).field("token");
  ask("PUT /v1/elections/e", "",
      fmt::format(R"({{"session":"{}","token":{},"value":"b"}})", id, token));
  EXPECT_EQ(ask("GET /v1/elections").json()["elections"][0]["value"], "b");
  EXPECT_EQ(ask("DELETE /v1/elections/e?break&token=" + token).status, 200u);
  EXPECT_EQ(ask("GET /v1/elections/e").field("code"), "noLeaderElected");
}

TEST_F(HttpApi, Snapshot_IsTheMembersFileWithALabel) {
  member_.snapshot = std::string(1000, 's') + "end";
  member_.snapshot_takes = milliseconds(200);
  EXPECT_THAT(ask("GET /v1/snapshot").body,
              ::testing::StartsWith(member_.snapshot + "coord-backup 1\n"));
}

TEST_F(HttpApi, Request_NeverInheritsTheUserOfAnEarlierOne) {
  EXPECT_EQ(ask("POST /v1/users", "", R"({"name": "ann", "password": "pass:word 1"})").status,
            201u);
  EXPECT_EQ(ask("PUT /v1/users/ann/roles/admin").status, 200u);
  const std::string basic = "Authorization: basic " + to_base64("ann:pass:word 1") + "\r\n";
  ASSERT_EQ(ask("PUT /v1/auth?enabled", basic).status, 200u);

  const auto applied = [&] { return member_.node().status().last.index; };
  const Index before = applied();
  EXPECT_EQ(ask("GET /v1/status", basic).status, 200u);
  EXPECT_EQ(ask("GET /v1/status", basic + "User-Agent: other\r\n").status, 200u);
  EXPECT_EQ(applied(), before) << "a kept-alive Basic login must not create more tokens";
  const Reply anonymous = ask("GET /metrics");
  EXPECT_EQ(anonymous.status, 401u);
  EXPECT_THAT(anonymous.header("WWW-Authenticate"), ::testing::StartsWith("Bearer"));
  EXPECT_GT(applied(), before) << "its token must be logged out";

  const Reply login = ask("POST /v1/login", "", R"({"user": "ann", "password": "pass:word 1"})");
  const std::string bearer = "Authorization: Bearer " + login.field("token") + "\r\n";
  EXPECT_EQ(ask("GET /v1/status").status, 401u);
  for (const char* wrong : {"Bearer wrong", "Basic !", "Digest x"}) {
    EXPECT_EQ(ask("GET /v1/status", bearer).status, 200u);
    EXPECT_EQ(ask("GET /v1/status", fmt::format("Authorization: {}\r\n", wrong)).status, 401u);
    EXPECT_EQ(ask("GET /v1/status").status, 401u);
  }
  const std::string form = "token=" + login.field("token");
  member_.snapshot = "state";
  EXPECT_EQ(ask("POST /v1/snapshot", "", form).status, 200u);
  EXPECT_EQ(ask("POST /v1/snapshot", "", form + "0").status, 401u);
  EXPECT_EQ(ask("POST /v1/snapshot", "Origin: http://other.example\r\n", form).status, 403u);
  client_ = connect();
  EXPECT_EQ(ask("POST /v1/logout", bearer).status, 204u);
  EXPECT_EQ(ask("GET /v1/status", bearer).status, 401u);
  EXPECT_EQ(ask("POST /v1/login?user=ann&password=x").status, 400u);
}

TEST_F(HttpApi, Rule_IsListedAsItWasGiven) {
  EXPECT_EQ(ask("POST /v1/roles?name=web").status, 201u);
  const std::string rule = R"({"deny":true,"key":"app/","prefix":true,"right":"write"})";
  EXPECT_EQ(ask("POST /v1/roles/web/rules", "", rule).status, 200u);
  EXPECT_EQ(ask("POST /v1/roles/web/rules?right=read&prefix").status, 400u);
  EXPECT_EQ(ask("GET /v1/roles").json()["roles"][1]["rules"].dump(), "[" + rule + "]");
  EXPECT_EQ(ask("DELETE /v1/roles/web/rules?right=write&key=app/&prefix").status, 200u);
  EXPECT_EQ(ask("GET /v1/roles").json()["roles"][1]["rules"].dump(), "[]");
}

class HttpCluster : public HttpTest {
 protected:
  HttpCluster() : HttpTest(3) {}
};

TEST_F(HttpCluster, Members_AreListed_AlsoWithoutAQuorum) {
  const std::string other = fmt::to_string(cluster_.follower().id());
  EXPECT_EQ(ask("GET /v1/members").json()["members"][2]["active"], true);
  EXPECT_EQ(ask("GET /v1/members/" + other + "/status").field("role"), "follower");
  EXPECT_EQ(ask("POST /v1/leader?to=" + other).field("id"), other);

  cluster_.isolate(member_.id());
  const auto members = ask("GET /v1/members").json()["members"];
  EXPECT_EQ(members.size(), 3u);
  EXPECT_FALSE(members[2].contains("active"));
  const Reply refused = ask("GET /v1/kv/k?timeout=100ms");
  EXPECT_EQ(refused.status, 503u);
  EXPECT_EQ(refused.header("Retry-After"), "1");
}

}  // namespace
}  // namespace coord::service::http
