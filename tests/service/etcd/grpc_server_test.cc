// The gRPC server on pipes that buffer nothing, in virtual time. What takes a client that breaks
// HTTP/2, or real sockets, is in tests/integration/load/grpc_test.py.
#include <gtest/gtest.h>
#include <kj/async-io.h>
#include <zlib.h>

#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "service/etcd/grpc/http2_session.h"
#include "service/etcd/grpc/server.h"
#include "tests/service/etcd/fixture.h"
#include "tests/service/etcd/grpc_client.h"

namespace coord::service::etcd {
namespace {

// The client's end of a pipe.
class PacedStream final : public kj::AsyncIoStream {
 public:
  struct Pace {
    std::size_t piece_bytes = SIZE_MAX;  // of a write
    bool reads = true;                   // once it is false, it never reads again
  };
  PacedStream(kj::Own<kj::AsyncIoStream> pipe, const Pace& pace)
      : pipe_(kj::mv(pipe)), pace_(pace) {}

  kj::Promise<size_t> tryRead(void* buffer, size_t bytes_min, size_t bytes_max) override {
    if (!pace_.reads) return kj::NEVER_DONE;
    return pipe_->tryRead(buffer, bytes_min, bytes_max);
  }
  kj::Promise<void> write(const void* buffer, size_t size) override {
    if (size == 0) return kj::READY_NOW;
    const size_t piece = std::min(size, pace_.piece_bytes);
    return pipe_->write(buffer, piece).then([this, buffer, size, piece] {
      return write(static_cast<const char*>(buffer) + piece, size - piece);
    });
  }
  kj::Promise<void> write(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>>) override { abort(); }
  kj::Promise<void> whenWriteDisconnected() override { return kj::NEVER_DONE; }
  void shutdownWrite() override { pipe_->shutdownWrite(); }

 private:
  kj::Own<kj::AsyncIoStream> pipe_;
  const Pace& pace_;
};

// One message with its prefix.
std::string gzipped(const Message& message) {
  std::string plain = message.SerializeAsString();
  std::string packed(plain.size() + 100, '\0');
  z_stream stream{};
  deflateInit2(&stream, 1, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY);
  stream.next_in = reinterpret_cast<Bytef*>(plain.data());
  stream.avail_in = static_cast<uInt>(plain.size());
  stream.next_out = reinterpret_cast<Bytef*>(packed.data());
  stream.avail_out = static_cast<uInt>(packed.size());
  deflate(&stream, Z_FINISH);
  packed.resize(stream.total_out);
  deflateEnd(&stream);
  std::string prefix = "\1";
  for (const int shift : {24, 16, 8, 0}) prefix += static_cast<char>(packed.size() >> shift);
  return prefix + packed;
}

class GrpcServer : public ::testing::Test {
 protected:
  using Calls = std::vector<std::unique_ptr<GrpcClient::Stream>>;
  static constexpr std::string_view kPut = "/etcdserverpb.KV/Put";
  static constexpr std::string_view kRange = "/etcdserverpb.KV/Range";
  static constexpr std::string_view kKeepAlive = "/etcdserverpb.Lease/LeaseKeepAlive";
  static constexpr std::size_t kMemoryBytes = 4 * limits::kMiB;
  static constexpr std::size_t kCallsMax = 500;

  struct Link {
    ~Link() noexcept {}
    PacedStream::Pace pace;
    bool admitted = false;
    kj::Promise<void> served = nullptr;
    std::unique_ptr<GrpcClient> client;
  };

  explicit GrpcServer(std::size_t memory_bytes = kMemoryBytes, std::size_t calls_max = kCallsMax)
      : memory_(cluster_.clock().timer, memory_bytes),
        server_({.limits = etcd_limits({})}, endpoint_, memory_, calls_max) {}
  ~GrpcServer() noexcept override {}

  std::unique_ptr<Link> connect(PacedStream::Pace pace = {SIZE_MAX, true}) {
    auto link = std::make_unique<Link>();
    link->pace = pace;
    auto pipe = kj::newTwoWayPipe();
    const ClientPeer peer{.address = "test:1",
                          .logged_in = [&admitted = link->admitted] { admitted = true; }};
    link->served = server_.serve(kj::mv(pipe.ends[0]), peer).eagerlyEvaluate(nullptr);
    link->client =
        std::make_unique<GrpcClient>(kj::heap<PacedStream>(kj::mv(pipe.ends[1]), link->pace));
    return link;
  }
  static pb::PutRequest put_of(std::size_t value_bytes) {
    pb::PutRequest put;
    put.set_key("k");
    put.set_value(std::string(value_bytes, 'v'));
    return put;
  }
  static Calls start(GrpcClient& client, std::string_view path, const Message& request,
                     std::size_t count = 1, const GrpcHeaders& headers = {}) {
    Calls calls;
    while (calls.size() < count) {
      calls.push_back(client.open(path, headers));
      calls.back()->write(request);
      if (path != kKeepAlive) calls.back()->half_close();
    }
    return calls;
  }
  Calls start_gets(GrpcClient& client, std::size_t count) {
    return start(client, kRange, parse<pb::RangeRequest>("key: 'k'"), count);
  }
  GrpcEnd finish(GrpcClient::Stream& call) { return cluster_.wait(call.finish().promise()); }
  CallStatus put(GrpcClient& client, std::size_t value_bytes, const GrpcHeaders& headers = {}) {
    return finish(*start(client, kPut, put_of(value_bytes), 1, headers)[0]).status;
  }
  CallStatus send_bytes(std::string_view path, const std::string& bytes,
                        const GrpcHeaders& headers = {}) {
    const auto call = client_.open(path, headers);
    call->write_bytes(bytes);
    call->half_close();
    return finish(*call).status;
  }
  // Returns the time that it took.
  Duration run_until(const std::function<bool()>& done) {
    const Instant begin = cluster_.now();
    while (!done() && cluster_.now() - begin < seconds(60)) cluster_.step();
    EXPECT_TRUE(done());
    return cluster_.now() - begin;
  }

  TestCluster cluster_{1};
  TestMember& member_ = cluster_.leader();
  SteeredEndpoint endpoint_{member_.api()};
  frontend::MemoryBudget memory_;
  Server server_;
  std::unique_ptr<Link> link_ = connect();
  GrpcClient& client_ = *link_->client;
};

class GrpcServerWithRoom : public GrpcServer {
 protected:
  GrpcServerWithRoom() : GrpcServer(kTestMemoryBytes) {}
};

class GrpcServerForManyCalls : public GrpcServer {
 protected:
  GrpcServerForManyCalls() : GrpcServer(kTestMemoryBytes, 100'000) {}
};

TEST_F(GrpcServerForManyCalls, Streams_AreRefused_BeforeTheyBlockOtherCalls) {
  Calls streams;
  while (streams.size() < 30'001) streams.push_back(client_.open(kKeepAlive));
  EXPECT_EQ(finish(*streams.back()).status, CallStatus(kTooManyRequests));
  EXPECT_TRUE(put(client_, 1).ok());
  EXPECT_FALSE(streams[29'000]->ended());
}

TEST_F(GrpcServerWithRoom, Gzip_IsInflated_UpToTheLimitOfAMessage) {
  const GrpcHeaders gzip = {{"grpc-encoding", "gzip"}};
  EXPECT_TRUE(put(client_, 1, gzip).ok());  // compression is up to each message
  const std::string message = gzipped(put_of(limits::kMiB));
  EXPECT_TRUE(send_bytes(kPut, message, gzip).ok());
  pb::RangeResponse found;
  EXPECT_TRUE(cluster_.wait(start_gets(client_, 1)[0]->read(found).promise()));
  EXPECT_TRUE(found.kvs().at(0).value() == put_of(limits::kMiB).value());

  EXPECT_EQ(send_bytes(kPut, gzipped(put_of(3 * limits::kMiB)), gzip).code,
            Code::kResourceExhausted);
  EXPECT_EQ(send_bytes(kPut, message).code, Code::kInternal);
  std::string damaged = message;
  damaged[damaged.size() - 6] ^= 1;  // its checksum
  EXPECT_EQ(send_bytes(kPut, damaged, gzip).code, Code::kInternal);
  const std::string cut = std::string("\1\0\0\0\x40", 5) + message.substr(5, 0x40);
  EXPECT_EQ(send_bytes(kPut, cut, gzip).code, Code::kInternal);
}

TEST_F(GrpcServer, Call_IsAnswered_WhenBytesArriveOneByOne) {
  const auto link = connect({.piece_bytes = 1, .reads = true});
  EXPECT_TRUE(put(*link->client, 300).ok());
  pb::RangeResponse found;
  EXPECT_TRUE(cluster_.wait(start_gets(*link->client, 1)[0]->read(found).promise()));
  EXPECT_EQ(found.kvs().at(0).value(), std::string(300, 'v'));
  EXPECT_EQ((server_.stats().ended[{kPut, Code::kOk}]), 1U);
}

TEST_F(GrpcServer, Requests_Pass_WhenTheirSizeIsNearTheWindow) {
  for (std::size_t bytes = 65'520; bytes < 65'530; ++bytes) EXPECT_TRUE(put(client_, bytes).ok());
}

TEST_F(GrpcServer, Call_IsAnswered_WhenItsAuthorityIsAUrl) {
  for (const char* authority :
       {"http://127.0.0.1:2379", "etcd-endpoints://0xc0001/#initially=[a:1;b:1]", ""}) {
    EXPECT_TRUE(put(client_, 1, {{":authority", authority}}).ok()) << authority;
  }
}

TEST_F(GrpcServer, BadHeaders_GetTheErrorsOfEtcd) {
  EXPECT_EQ(send_bytes("/etcdserverpb.KV/Eat", ""),
            (CallStatus{Code::kUnimplemented, "unknown method Eat for service etcdserverpb.KV"}));
  EXPECT_EQ(send_bytes("/etcdserverpb.K%V/Put", "").message, "unknown service etcdserverpb.K%V");
  EXPECT_EQ(send_bytes("/Put", "").message, "malformed method name: \"/Put\"");
  EXPECT_EQ(send_bytes("", "").code, Code::kUnimplemented);
  EXPECT_EQ(put(client_, 1, {{"token", "a\nb"}}).message, "INTERNAL_ERROR");
  EXPECT_EQ(put(client_, 1, {{"grpc-timeout", "soon"}}).code, Code::kInternal);
  EXPECT_EQ(put(client_, 1, {{"grpc-timeout", "0n"}}).code, Code::kDeadlineExceeded);

  const Calls compressed = start(client_, kPut, put_of(1), 1, {{"grpc-encoding", "snappy"}});
  EXPECT_EQ(finish(*compressed[0]).status.code, Code::kUnimplemented);
  EXPECT_EQ(compressed[0]->header("grpc-accept-encoding"), "identity,gzip");
  const Calls web = start(client_, kPut, put_of(1), 1, {{"content-type", "application/grpc-web"}});
  finish(*web[0]);
  EXPECT_EQ(web[0]->header(":status"), "415");
  const Calls huge = start(client_, kPut, put_of(1), 1, {{"token", std::string(17'000, 't')}});
  EXPECT_EQ(finish(*huge[0]).cause, GrpcEnd::Cause::kBroken);

  EXPECT_EQ(member_.state().revision(), Revision(1));
  EXPECT_TRUE(put(client_, 1, {{"content-type", "application/grpc+proto"}}).ok());
}

TEST_F(GrpcServer, BadMessages_EndTheirCallOnly) {
  using namespace std::string_literals;
  EXPECT_EQ(put(client_, 3'000'000),
            (CallStatus{Code::kResourceExhausted,
                        "grpc: received message larger than max (3000008 vs. 2097152)"}));
  EXPECT_EQ(put(client_, 1'800'000), CallStatus(kRequestTooLarge));
  for (const std::string& bad :
       {""s, "\0\0"s, "\0\0\0\0\5abc"s, "\1\0\0\0\0"s, "\7\0\0\0\0"s, "\0\0\0\0\2\x0a\x7f"s}) {
    EXPECT_EQ(send_bytes(kPut, bad).code, Code::kInternal);
  }
  EXPECT_TRUE(put(client_, 1).ok());
  EXPECT_EQ(server_.stats().request_bytes + server_.stats().calls, 0U);
}

TEST_F(GrpcServer, Call_Ends_WhenItsDeadlinePassesOrItsClientCancels) {
  auto cancelled = client_.open(kPut);
  const auto late = client_.open(kPut, {{"grpc-timeout", "250m"}});
  EXPECT_NEAR(run_until([&] { return late->ended(); }) / milliseconds(1), 250, 3);
  EXPECT_EQ(finish(*late).status.code, Code::kDeadlineExceeded);
  EXPECT_EQ(server_.stats().calls, 1U);
  cancelled.reset();
  run_until([&] { return server_.stats().calls == 0; });
  EXPECT_EQ((server_.stats().ended[{kPut, Code::kCancelled}]), 1U);
}

TEST_F(GrpcServer, Calls_EndAtTheirDeadlines_WheneverTheyBeginBetweenTwoChecks) {
  ASSERT_TRUE(put(client_, 1).ok());
  for (const int ms : {900, 1500, 1600, 2300}) {
    const auto late = client_.open(kPut, {{"grpc-timeout", std::to_string(ms) + "m"}});
    EXPECT_NEAR(run_until([&] { return late->ended(); }) / milliseconds(1), ms, 3);
    EXPECT_EQ(finish(*late).status.code, Code::kDeadlineExceeded);
  }
}

TEST_F(GrpcServer, Stream_CarriesMoreThanItsWindows) {
  constexpr int kMessages = 5000;
  const auto stream = client_.open(kKeepAlive);
  pb::LeaseRef lease;
  for (int i = 1; i <= kMessages; ++i) {
    lease.set_id(-i);
    stream->write(lease);
  }
  stream->half_close();
  pb::LeaseResponse response;
  for (int i = 1; i <= kMessages; ++i) {
    ASSERT_TRUE(cluster_.wait(stream->read(response).promise()));
    ASSERT_EQ(response.id(), -i);
  }
  EXPECT_TRUE(finish(*stream).ok());
}

TEST_F(GrpcServer, KeepAlive_OfEtcdsGoClient_IsSentToAFollower_MoreAndMoreRarely) {
  const GrpcHeaders go_client = {{"hasleader", "true"}, {"client-api-version", "3.4"}};
  const auto ends_after_its_answer = [this](const GrpcHeaders& headers) {
    const Calls calls = start(client_, kKeepAlive, pb::LeaseRef(), 1, headers);
    pb::LeaseResponse response;
    EXPECT_TRUE(cluster_.wait(calls[0]->read(response).promise()));
    cluster_.run(seconds(5));
    return calls[0]->ended() && finish(*calls[0]).status.ok();
  };
  EXPECT_FALSE(ends_after_its_answer(go_client));
  endpoint_.fit_term = Term(1);
  EXPECT_FALSE(ends_after_its_answer({go_client[0]}));
  EXPECT_FALSE(ends_after_its_answer({go_client[1]}));
  EXPECT_TRUE(ends_after_its_answer(go_client));
  int moves = 0;
  for (int i = 0; i < 20; ++i) moves += ends_after_its_answer(go_client) ? 1 : 0;
  EXPECT_EQ(moves, 5);
  endpoint_.fit_term = Term(2);
  EXPECT_TRUE(ends_after_its_answer(go_client));
}

TEST_F(GrpcServer, SpareConnection_StaysOpen_UntilItsFirstCall) {
  cluster_.run(seconds(25));
  EXPECT_FALSE(link_->served.poll(cluster_.scope()));
  EXPECT_TRUE(put(client_, 1).ok());
}

TEST_F(GrpcServer, Stream_EndsWithoutALeader_WhenItRequiresOne) {
  const Calls strict = start(client_, kKeepAlive, pb::LeaseRef(), 1, {{"hasleader", "true"}});
  const Calls patient = start(client_, kKeepAlive, pb::LeaseRef());
  cluster_.run(seconds(1));
  endpoint_.knows_leader = false;
  EXPECT_EQ(put(client_, 1, {{"hasleader", "true"}}), CallStatus(kNoLeader));
  EXPECT_NEAR(run_until([&] { return strict[0]->ended(); }) / milliseconds(1), 3000, 1000);
  EXPECT_EQ(finish(*strict[0]).status, CallStatus(kNoLeader));
  EXPECT_FALSE(patient[0]->ended());
}

TEST_F(GrpcServer, LargeRequests_WaitForMemory_WhenTheyExceedItTogether) {
  const Calls puts = start(client_, kPut, put_of(500'000), 16);
  std::uint64_t most = 0;
  run_until([&] {
    most = std::max(most, server_.stats().request_bytes);
    return std::ranges::all_of(puts, [](const auto& call) { return call->ended(); });
  });
  for (const auto& call : puts) EXPECT_TRUE(finish(*call).ok());
  EXPECT_LT(most, kMemoryBytes / 2);
}

TEST_F(GrpcServer, StalledUpload_GivesWay_WhenAnotherWaits) {
  const auto other = connect();
  const auto stalled = other->client->open(kPut);
  stalled->write_bytes(std::string("\0\0\x10\0\0", 5));
  cluster_.run(seconds(4));
  EXPECT_FALSE(stalled->ended());
  EXPECT_TRUE(put(client_, 100'000).ok());
  EXPECT_EQ(finish(*stalled).status, CallStatus(kTooManyRequests));
}

TEST_F(GrpcServer, FloodOfRequests_LeavesRoomForOthers) {
  ASSERT_TRUE(put(client_, 1).ok());
  const auto flooder = connect();
  Calls flood;
  while (flood.size() < 700) {
    flood.push_back(flooder->client->open(kPut));
    const std::size_t bytes = flood.size() < 100 ? 50'000 : 0;
    flood.back()->write_bytes(std::string("\0\0\0\xf0\0", 5) + std::string(bytes, 'x'));
  }
  cluster_.run(milliseconds(200));
  EXPECT_LE(server_.stats().calls, kCallsMax);
  const std::size_t half = kMemoryBytes / 2;
  EXPECT_NEAR(server_.stats().request_bytes, half, 100'000);
  EXPECT_EQ(finish(*flood.back()).status, CallStatus(kTooManyRequests));
  EXPECT_TRUE(put(client_, 50'000).ok());
}

TEST_F(GrpcServer, LeakedStreams_GiveWay_ToANewConnection) {
  const Calls quiet = start(client_, kKeepAlive, pb::LeaseRef());
  const auto leaky = connect();
  ASSERT_TRUE(put(*leaky->client, 1).ok());
  const Calls leaked = start(*leaky->client, kKeepAlive, pb::LeaseRef(), kCallsMax);
  EXPECT_EQ(finish(*leaked.back()).status, CallStatus(kTooManyRequests));
  const auto& newest = leaked[kCallsMax - 2];
  ASSERT_FALSE(newest->ended());
  const auto newcomer = connect();
  const Calls renewals = start(*newcomer->client, kKeepAlive, pb::LeaseRef());
  ASSERT_TRUE(put(*newcomer->client, 1).ok());
  EXPECT_EQ(finish(*newest).status.code, Code::kResourceExhausted);
  EXPECT_FALSE(quiet[0]->ended() || renewals[0]->ended() || leaked[0]->ended());
  EXPECT_LE(server_.stats().calls, kCallsMax);
}

TEST_F(GrpcServer, UnreadResponses_AreReset_OnlyWhenMemoryIsShort) {
  ASSERT_TRUE(put(client_, 900'000).ok());
  const Calls first = start_gets(client_, 1);
  cluster_.run(seconds(4));
  EXPECT_FALSE(first[0]->ended());
  const Calls second = start_gets(client_, 1);
  run_until([&] { return first[0]->ended(); });
  EXPECT_EQ(finish(*first[0]).cause, GrpcEnd::Cause::kBroken);
  EXPECT_TRUE(finish(*second[0]).ok());
  EXPECT_EQ(server_.stats().response_bytes, 0U);
}

TEST_F(GrpcServerWithRoom, UnreadResponses_HoldUpTheReadsOfTheirConnectionOnly) {
  ASSERT_TRUE(put(client_, limits::kMiB).ok());
  Calls unread = start_gets(client_, 5);
  cluster_.run(milliseconds(100));
  const Calls next = start_gets(client_, 1);
  const auto other = connect();
  EXPECT_TRUE(finish(*start_gets(*other->client, 1)[0]).ok());
  cluster_.run(milliseconds(100));
  EXPECT_EQ(next[0]->header(":status"), "");
  unread.clear();
  EXPECT_TRUE(finish(*next[0]).ok());
}

TEST_F(GrpcServer, UnreadResponses_StayWithinTheBudget) {
  ASSERT_TRUE(put(client_, limits::kMiB).ok());
  std::vector<std::unique_ptr<Link>> links;
  std::vector<Calls> unread;
  while (links.size() < 16) {
    unread.push_back(start_gets(*links.emplace_back(connect())->client, 1));
    run_until([&] { return unread.back()[0]->header(":status") == "200"; });
    EXPECT_LE(server_.stats().response_bytes, kMemoryBytes);
  }
  EXPECT_EQ(finish(*unread.front()[0]).cause, GrpcEnd::Cause::kBroken);
  EXPECT_TRUE(finish(*unread.back()[0]).ok());
}

TEST_F(GrpcServer, Connection_IsClosed_WhenItNeverLogsInOrStopsReading) {
  ASSERT_TRUE(put(client_, 200'000).ok());
  const auto stranger = connect();
  EXPECT_FALSE(finish(*start(*stranger->client, "/no.Such/Method", pb::LeaseRef())[0]).ok());
  const auto deaf = connect();
  ASSERT_TRUE(put(*deaf->client, 200'000).ok());
  deaf->pace.reads = false;
  const Calls unread = start_gets(*deaf->client, 1);
  EXPECT_NEAR(run_until([&] { return server_.stats().connections == 2; }) / seconds(1), 10, 2);
  EXPECT_FALSE(stranger->admitted || stranger->client->usable());
  EXPECT_NEAR(run_until([&] { return server_.stats().connections == 1; }) / seconds(1), 20, 2);
  EXPECT_TRUE(link_->admitted);
  EXPECT_TRUE(put(client_, 1).ok());
}

TEST_F(GrpcServer, Shutdown_EndsStreams_RefusesNewCalls_AndLetsOthersFinish) {
  const Calls stream = start(client_, kKeepAlive, pb::LeaseRef());
  ASSERT_TRUE(put(client_, 1).ok());
  member_.log().held = true;
  const Calls running = start(client_, kPut, put_of(1));
  const auto incomplete = client_.open(kPut);
  cluster_.run(milliseconds(5));

  const Calls racing = start(client_, kPut, put_of(2));
  server_.shut_down();
  EXPECT_EQ(finish(*stream[0]).status, CallStatus(kStopped));
  EXPECT_EQ(finish(*racing[0]).cause, GrpcEnd::Cause::kRefused);
  EXPECT_EQ(finish(*incomplete).cause, GrpcEnd::Cause::kRefused);
  EXPECT_FALSE(client_.usable());
  member_.log().held = false;
  EXPECT_TRUE(finish(*running[0]).ok());
  run_until([&] { return server_.stats().connections == 0; });
  EXPECT_EQ(member_.state().revision(), Revision(3));
}

TEST_F(GrpcServer, SendingAway_EndsStreams_ButServesACallOnTheWire) {
  const Calls stream = start(client_, kKeepAlive, pb::LeaseRef());
  ASSERT_TRUE(put(client_, 1).ok());
  const Calls racing = start(client_, kPut, put_of(2));
  EXPECT_TRUE(server_.send_away());
  EXPECT_EQ(finish(*stream[0]).status, CallStatus(kStopped));
  EXPECT_TRUE(finish(*racing[0]).ok());
  run_until([&] { return server_.stats().connections == 0; });
  EXPECT_FALSE(server_.send_away());
}

TEST(GrpcKeepalive, IdleConnection_IsClosed_OnlyWhenItIgnoresThePing) {
  kj::TimerImpl timer(kj::origin<kj::TimePoint>());
  kj::EventLoop loop;
  kj::WaitScope scope(loop);
  struct NoRequests final : Http2Session::Owner {
    Http2Session::Request& open(Http2Session::StreamId) override { abort(); }
    void close(Http2Session::StreamId) override {}
    void after_input() override {}
  } owner;
  PacedStream::Pace pace;
  auto pipe = kj::newTwoWayPipe();
  Http2Session session(kj::mv(pipe.ends[0]), timer, owner);
  const GrpcClient client(kj::heap<PacedStream>(kj::mv(pipe.ends[1]), pace));
  auto running = session.run();
  const auto is_closed_after = [&](kj::Duration time) {
    timer.advanceTo(timer.now() + time);
    session.check_deadlines();
    return running.poll(scope);
  };
  ASSERT_FALSE(is_closed_after(0 * kj::SECONDS));
  pace.reads = false;  // after the read that is pending
  ASSERT_FALSE(is_closed_after(2 * kj::HOURS));
  ASSERT_FALSE(is_closed_after(1 * kj::HOURS));
  ASSERT_FALSE(is_closed_after(1 * kj::HOURS));
  EXPECT_TRUE(is_closed_after(20 * kj::SECONDS));
}

}  // namespace
}  // namespace coord::service::etcd
