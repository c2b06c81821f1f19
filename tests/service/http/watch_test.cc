// Watches as event streams, WebSockets and long polls.
#include <fmt/format.h>
#include <gmock/gmock.h>

#include "tests/service/http/client.h"

namespace coord::service::http {
namespace {

using ::testing::EndsWith;
using ::testing::StartsWith;

constexpr std::string_view kHandshake =
    "Upgrade: websocket\r\nConnection: keep-alive, Upgrade\r\nSec-WebSocket-Version: 13\r\n"
    "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";

class HttpWatch : public HttpTest {
 protected:
  // In HTTP/1.0, so that the stream is not chunked.
  void open_stream(const std::string& query, const std::string& headers = "") {
    watcher_ = connect();
    watcher_->send(fmt::format(
        "GET /v1/kv/w/?prefix{} HTTP/1.0\r\nAccept: text/event-stream\r\n{}\r\n", query, headers));
    ASSERT_EQ(watcher_->reply().status, 200u);
  }
  std::string message() { return watcher_->read_through("\n\n"); }

  static nlohmann::json data_of(const std::string& message) {
    const std::size_t start = message.find("data: ") + 6;
    return nlohmann::json::parse(message.substr(start, message.find('\n', start) - start));
  }

  // Joins the fragments.
  nlohmann::json websocket_message() {
    std::string text;
    for (bool last = false; !last;) {
      const std::string head = watcher_->read(2);
      EXPECT_EQ(head.at(0) & 0x7f, text.empty() ? 1 : 0);
      last = (head.at(0) & 0x80) != 0;
      std::size_t length = static_cast<unsigned char>(head.at(1));
      if (length >= 126) {
        const std::string digits = watcher_->read(length == 126 ? 2 : 8);
        length = 0;
        for (const char digit : digits) length = length << 8 | static_cast<unsigned char>(digit);
      }
      text += watcher_->read(length);
    }
    return nlohmann::json::parse(text);
  }

  // Five changes that take several batches. Returns their revision.
  std::uint64_t write_large_revision() {
    nlohmann::json txn;
    for (int i = 0; i < 5; ++i) {
      txn["then"].push_back(
          {{"op", "put"}, {"key", fmt::format("w/{}", i)}, {"value", std::string(70'000, 'v')}});
    }
    return ask("POST /v1/txn", "", txn.dump()).json()["revision"];
  }

  std::size_t watches() { return member_.api().watches.stats().watches; }

  std::unique_ptr<TestClient> watcher_ = connect();
};

TEST_F(HttpWatch, Stream_ResumesFromItsLastId_WithoutLossOrRepetition) {
  const std::string listed = put("w/a", "line\n\nid: 1");
  open_stream("&list&previous");
  const std::string list = message();
  EXPECT_THAT(list, EndsWith("}\n\n")) << "an incomplete list has no id";
  EXPECT_EQ(data_of(list)["events"][0]["value"], "line\n\nid: 1");
  EXPECT_THAT(message(), EndsWith("\nid: " + listed + "\n\n"));
  const std::string changed = put("w/a", "2");
  const std::string change = message();
  EXPECT_THAT(change, StartsWith("data: "));
  EXPECT_THAT(change, EndsWith("\nid: " + changed + "\n\n"));
  EXPECT_EQ(data_of(change)["events"][0]["previous"]["version"], 1);

  ask("DELETE /v1/kv/w/a");
  open_stream("&list&after=1", "Last-Event-ID: " + changed + "\r\n");
  EXPECT_THAT(message(), StartsWith("event: progress\n"));
  EXPECT_EQ(data_of(message())["events"][0]["type"], "delete");
  const std::string elsewhere = put("other", "v");
  EXPECT_THAT(message(), EndsWith("\nid: " + elsewhere + "\n\n"));
}

TEST_F(HttpWatch, Streams_GetThePreviousField_OnlyIfTheyAskedForIt) {
  open_stream("&previous");
  message();
  auto asking = std::move(watcher_);
  open_stream("");
  message();
  put("w/new", "v");
  EXPECT_FALSE(data_of(message())["events"][0].contains("previous"));
  EXPECT_TRUE(data_of(asking->read_through("\n\n"))["events"][0].contains("previous"));
}

TEST_F(HttpWatch, LargeRevision_IsOneMessage_InEveryFormat) {
  const std::string after = fmt::format("&after={}", write_large_revision() - 1);
  put("w/later", "v");
  open_stream(after);
  message();
  EXPECT_EQ(data_of(message())["events"].size(), 5u);
  EXPECT_EQ(data_of(message())["events"][0]["key"], "w/later");

  watcher_ = connect();
  EXPECT_EQ(watcher_->ask("GET /v1/kv/w/?prefix" + after, kHandshake).status, 101u);
  websocket_message();
  EXPECT_EQ(websocket_message()["events"].size(), 5u);

  watcher_ = connect();
  watcher_->send("GET /v1/kv/w/?prefix&only=put&wait=0" + after + " HTTP/1.0\r\n\r\n");
  watcher_->reply();
  EXPECT_GE(nlohmann::json::parse(watcher_->read_through("\n"))["events"].size(), 5u);
}

TEST_F(HttpWatch, WebSocket_AnswersPingAndClose) {
  // The example of RFC 6455 §1.3.
  EXPECT_EQ(watcher_->ask("GET /v1/kv/k", kHandshake).header("Sec-WebSocket-Accept"),
            "s3pPLMBiTxaQ9kYGzzhZRbK+xOo=");
  EXPECT_EQ(websocket_message()["type"], "progress");
  watcher_->send("\x89\x82    HI");
  EXPECT_EQ(watcher_->read(4), "\x8a\x02hi");
  watcher_->send("\x88\x80mask");
  EXPECT_EQ(watcher_->read(4), "\x88\x02\x03\xe8");
  EXPECT_TRUE(watcher_->closes_within(milliseconds(10)));
}

TEST_F(HttpWatch, LongPoll_ReturnsChangesOrAdvances) {
  const std::string start = put("w/a", "1");
  const std::string elsewhere = put("other", "v");
  const Instant asked = cluster_.now();
  const Reply empty = ask("GET /v1/kv/w/?prefix&wait=1s&after=" + start);
  EXPECT_EQ(empty.field("events"), "[]");
  EXPECT_EQ(empty.field("revision"), elsewhere);
  EXPECT_GE(cluster_.now() - asked, milliseconds(1000));

  watcher_->start("GET /v1/kv/w/?prefix&wait=1h&after=" + elsewhere);
  cluster_.run(milliseconds(50));
  const std::string changed = put("w/a", "2");
  EXPECT_EQ(watcher_->reply().field("revision"), changed);
  EXPECT_EQ(watches(), 0u);
  ask("POST /v1/compact?revision=" + changed);
  EXPECT_EQ(ask("GET /v1/kv/w/?prefix&wait=1s&after=" + start).status, 410u);
}

TEST_F(HttpWatch, Watch_EndsAtOnce_WhenItsClientHasGone) {
  for (const char* headers : {"", "Accept: text/event-stream\r\n"}) {
    watcher_ = connect();
    watcher_->start(*headers == '\0' ? "GET /v1/kv/k?wait=1h" : "GET /v1/kv/k", headers);
    cluster_.run(milliseconds(50));
    EXPECT_EQ(watches(), 1u);
    watcher_->shut_down();
    cluster_.run(milliseconds(5));
    EXPECT_EQ(watches(), 0u);
    EXPECT_EQ(server_.stats().connections, 1u);
  }
}

TEST_F(HttpWatch, SlowReader_LosesNothing_ButIsClosed_WhenItTakesNothing) {
  open_stream("");
  message();
  watcher_->set_reading(false);
  std::vector<std::string> revisions;
  for (int i = 0; i < 50; ++i) revisions.push_back(put("w/k", std::string(10'000, 'v')));
  watcher_->set_reading(true);
  for (const auto& revision : revisions)
    ASSERT_THAT(message(), EndsWith("id: " + revision + "\n\n"));

  watcher_->set_reading(false);
  put("w/k", "v");
  EXPECT_FALSE(watcher_->closes_within(milliseconds(29'000)));
  EXPECT_TRUE(watcher_->closes_within(milliseconds(3'000)));
  EXPECT_EQ(watches(), 0u);
}

TEST_F(HttpWatch, StalledStreams_AreClosedAtOnce_WhenTheyExceedTheBudget) {
  std::vector<std::unique_ptr<TestClient>> stalled;
  for (int i = 0; i < 10; ++i) {
    open_stream("");
    message();
    watcher_->set_reading(false);
    stalled.push_back(std::move(watcher_));
  }
  put("w/k", std::string(kMemoryBytes / 4 - 1000, 'v'));
  cluster_.run(milliseconds(100));
  EXPECT_THAT(watches(), testing::AnyOf(3u, 4u));
  put("small", "is still served");
}

TEST_F(HttpWatch, Stream_EndsWithAnError_WhenTheMemberShutsDown) {
  open_stream("");
  message();
  member_.api().watches.shut_down();
  const std::string last = message();
  EXPECT_THAT(last, StartsWith("event: error\n"));
  EXPECT_EQ(data_of(last)["error"]["code"], "shuttingDown");
  EXPECT_TRUE(watcher_->closes_within(milliseconds(10)));
}

}  // namespace
}  // namespace coord::service::http
