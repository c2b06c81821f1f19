// Tests two transports on one loop, over loopback: order, close hints, redialling, refusals,
// limits.
#include "raft/transport/transport.h"

#include <gtest/gtest.h>
#include <kj/debug.h>
#include <kj/timer.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/prng.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/net/text_network.h"
#include "schema/rpc/server.h"
#include "schema/rpc/task.h"
#include "tests/schema/rpc/stepped_loop.h"

namespace coord::raft {
namespace {

constexpr ClusterId kCluster(77);

// Fails every name lookup, without using a real resolver.
class NamelessNetwork final : public rpc::TextNetwork {
 public:
  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr, kj::uint) override {
    return KJ_EXCEPTION(DISCONNECTED, "cannot resolve the name: Host not found");
  }
};

// Resolves as the real network does, until its name server fails or hangs.
class FailingNames final : public rpc::TextNetwork {
 public:
  explicit FailingNames(kj::Network& real) : real_(real) {}
  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr text,
                                                        kj::uint port) override {
    if (hangs) return kj::NEVER_DONE;
    return fails ? NamelessNetwork().parseAddress(text, port) : real_.parseAddress(text, port);
  }

  bool fails = false;
  bool hangs = false;

 private:
  kj::Network& real_;
};

// Listens on its own port, which it keeps across restarts.
class Member {
 public:
  Member(test::SteppedLoop& loop, MemberId self, ClusterId cluster = kCluster)
      : loop_(loop), self_(self), cluster_(cluster) {
    auto listener = rpc::listen(loop_, "127.0.0.1:0");
    port = listener->port;
    receiver_ = kj::mv(listener->receiver);
  }

  void start(std::map<MemberId, std::uint16_t> peers) {
    TransportOptions options{.cluster = cluster_,
                             .self = self_,
                             .incarnation = incarnation,
                             .address = "127.0.0.1:" + std::to_string(port)};
    options.silence_timeout = silence;
    options.redial_min = redial;
    options.redial_max = std::max<Duration>(redial, milliseconds(20));
    options.linger = linger;
    options.guests_max = 2;
    Transport::Handlers handlers;
    handlers.receive = [this](Message message) { received.push_back(std::move(message)); };
    handlers.closed = [this](MemberId member) { closed.push_back(member); };
    handlers.unreachable = [this](MemberId member) { unreachable.push_back(member); };
    handlers.invalid_input = [this](MemberId, const Error& error) {
      invalid_input.push_back(error);
    };
    handlers.refused = [this](MemberId, const Error& error) { refused.push_back(error); };
    handlers.handshake_done = [this](MemberId member) { handshake_done.push_back(member); };
    handlers.dial_failed = [this](MemberId, const DialFailure& failure) {
      failures.push_back(failure);
    };
    handlers.verify_peer = [this](const Introduction& other) -> kj::Promise<Status> {
      verified.push_back(other);
      if (verification_waits) {
        auto verification = kj::newPromiseAndFulfiller<Status>();
        verifications.push_back(kj::mv(verification.fulfiller));
        return kj::mv(verification.promise);
      }
      return refuses ? Status(make_error(ErrorCode::kMemberRemoved, "gone")) : Status();
    };
    handlers.dialled_by_other_cluster = [this](ClusterId, const std::string&) { ++claims; };
    handlers.identify = [this] {
      return Identification{.cluster = cluster_,
                            .member = self_,
                            .name = "n" + std::to_string(self_.value()),
                            .incarnation = incarnation,
                            .empty = true,
                            .version = "v",
                            .client_address = "c:1"};
    };
    handlers.service = [this]() -> capnp::Capability::Client {
      if (service != nullptr) return *service;
      return nullptr;
    };
    transport.emplace(network != nullptr ? *network : loop_.network(),
                      timer != nullptr ? *timer : loop_.timer(), options, handlers);
    know(peers);
    if (receiver_.get() == nullptr) {
      receiver_ = rpc::listen(loop_, "127.0.0.1:" + std::to_string(port)).value().receiver;
    }
    listening_ = transport->listen(kj::mv(receiver_)).eagerlyEvaluate(nullptr);
  }
  void know(const std::map<MemberId, std::uint16_t>& peers) {
    peers_ = peers;
    std::map<MemberId, std::string> addresses;
    for (const auto& [member, port] : peers) {
      addresses[member] = "127.0.0.1:" + std::to_string(port);
    }
    transport->set_peers(addresses);
  }
  void stop() {
    listening_ = nullptr;
    transport.reset();
  }
  void restart_in(ClusterId cluster) {
    stop();
    cluster_ = cluster;
    start({});
  }
  void restart() {
    stop();
    start(peers_);
  }

  std::optional<Transport> transport;
  std::uint16_t port = 0;
  std::vector<Message> received;
  std::vector<MemberId> closed;
  std::vector<MemberId> unreachable;
  std::vector<Error> invalid_input;
  std::vector<Error> refused;
  std::vector<MemberId> handshake_done;
  std::vector<DialFailure> failures;
  std::vector<Introduction> verified;
  int claims = 0;
  bool refuses = false;
  bool verification_waits = false;
  std::vector<kj::Own<kj::PromiseFulfiller<Status>>> verifications;  // pending
  Incarnation incarnation{1000};
  Duration linger = milliseconds(200);
  Duration redial = milliseconds(5);
  Duration silence = milliseconds(300);
  capnp::Capability::Client* service = nullptr;
  kj::Timer* timer = nullptr;      // null: the loop's
  kj::Network* network = nullptr;  // null: the loop's

 private:
  test::SteppedLoop& loop_;
  MemberId self_;
  ClusterId cluster_;
  std::map<MemberId, std::uint16_t> peers_;
  kj::Own<kj::ConnectionReceiver> receiver_;
  kj::Promise<void> listening_ = nullptr;
};

// Forwards connections to a port, at a limited rate in that direction.
class Relay {
 public:
  Relay(test::SteppedLoop& loop, std::uint16_t target, std::size_t bytes_per_ms = 64 * limits::kKiB)
      : loop_(loop), target_("127.0.0.1:" + std::to_string(target)), bytes_per_ms_(bytes_per_ms) {
    auto listener = rpc::listen(loop, "127.0.0.1:0");
    port = listener->port;
    accepting_ = accept(kj::mv(listener->receiver));
  }
  ~Relay() noexcept {}

  std::uint16_t port = 0;
  int open = 0;  // connections
  kj::TimePoint paused_until = kj::origin<kj::TimePoint>();

 private:
  rpc::Task<void> accept(kj::Own<kj::ConnectionReceiver> receiver) {
    while (true) {
      auto near = co_await receiver->accept();
      connections_.push_back(serve(kj::mv(near)));
    }
  }
  rpc::Task<void> serve(kj::Own<kj::AsyncIoStream> accepted) {
    auto near = kj::mv(accepted);
    ++open;
    KJ_DEFER(--open);
    auto address = co_await loop_.network().parseAddress(target_.c_str());
    auto far = co_await address->connect();
    co_await far->pumpTo(*near).ignoreResult().exclusiveJoin(copy_slowly(*near, *far));
  }
  rpc::Task<void> copy_slowly(kj::AsyncIoStream& from, kj::AsyncIoStream& to) {
    std::vector<char> buffer(bytes_per_ms_);
    while (true) {
      const std::size_t size = co_await from.tryRead(buffer.data(), 1, buffer.size());
      if (size == 0) co_return;
      co_await to.write(buffer.data(), size);
      co_await loop_.timer().afterDelay(1 * kj::MILLISECONDS);
      if (loop_.timer().now() < paused_until) co_await loop_.timer().atTime(paused_until);
    }
  }

  test::SteppedLoop& loop_;
  const std::string target_;
  const std::size_t bytes_per_ms_;
  std::vector<rpc::Task<void>> connections_;
  kj::Promise<void> accepting_ = nullptr;
};

constexpr MemberId kA(1);
constexpr MemberId kB(2);

class TransportTest : public testing::Test {
 protected:
  ~TransportTest() noexcept override {}

  void start() {
    a_.start({{kB, b_.port}});
    b_.start({{kA, a_.port}});
    ASSERT_TRUE(eventually([&] { return connected(); }));
  }
  bool connected() { return a_.transport->connected(kB) && b_.transport->connected(kA); }
  void run_for(Duration time) {
    loop_.timer().afterDelay(time.count() * kj::NANOSECONDS).wait(loop_.wait_scope());
  }
  template <class Condition>
  bool eventually(Condition condition) {
    for (int i = 0; i < 5000 && !condition(); ++i) run_for(milliseconds(1));
    return condition();
  }
  static Message beat(std::uint64_t round) {
    return {.cluster = kCluster,
            .from = kA,
            .to = kB,
            .term = Term(1),
            .body = Heartbeat{.commit = {}, .round = Round(round), .held_by_all = {}}};
  }
  static Message commit_update(std::uint64_t index) {
    Message message = beat(0);
    std::get<Heartbeat>(message.body).commit = Index(index);
    return message;
  }
  static Message append(std::uint64_t index, std::size_t bytes) {
    Bytes payload =
        Bytes::make(bytes, [](auto target) { memset(target.data(), 'p', target.size()); });
    return {.cluster = kCluster,
            .from = kA,
            .to = kB,
            .term = Term(1),
            .body = AppendRequest{.previous = {.term = Term(1), .index = Index(index - 1)},
                                  .commit = {},
                                  .round = {},
                                  .entries = {{.id = {.term = Term(1), .index = Index(index)},
                                               .type = EntryType::kCommand,
                                               .payload = std::move(payload)}}}};
  }

  test::SteppedLoop loop_;
  Member a_{loop_, kA};
  Member b_{loop_, kB};
};

TEST_F(TransportTest, Messages_ArriveInOrder) {
  start();
  std::uint64_t round = 0;
  for (int turn = 0; turn < 100; ++turn) {
    std::vector<Message> batch;
    for (int i = 0; i < turn % 5; ++i) batch.push_back(beat(++round));
    a_.transport->send(std::move(batch));
    if (turn % 3 == 0) run_for(microseconds(100));
  }
  ASSERT_TRUE(eventually([&] { return b_.received.size() == round; }));
  for (std::uint64_t i = 0; i < round; ++i) {
    EXPECT_EQ(std::get<Heartbeat>(b_.received[i].body).round, Round(i + 1));
  }
  EXPECT_TRUE(a_.unreachable.empty());
}

TEST_F(TransportTest, CommitIndexUpdate_IsDelayedToPiggyback_WithItsOwnTimer) {
  kj::TimerImpl time(kj::origin<kj::TimePoint>());
  a_.timer = &time;
  start();
  const auto at = [&](kj::Duration since_start) {
    time.advanceTo(kj::origin<kj::TimePoint>() + since_start);
    run_for(milliseconds(20));
    return b_.received.size();
  };
  a_.transport->send({append(2, 10)});
  EXPECT_TRUE(eventually([&] { return b_.received.size() == 1; }));
  a_.transport->send({commit_update(1)});
  EXPECT_EQ(at(900 * kj::MICROSECONDS), 1u);
  a_.transport->send({append(3, 10)});
  EXPECT_TRUE(eventually([&] { return b_.received.size() == 3; }));
  a_.transport->send({commit_update(2)});
  EXPECT_EQ(at(1800 * kj::MICROSECONDS), 3u) << "the previous update's timer must not apply";
  EXPECT_EQ(at(1900 * kj::MICROSECONDS), 3u) << "this turn may bring an append";
  EXPECT_EQ(at(1900 * kj::MICROSECONDS), 4u);
  a_.stop();
}

TEST_F(TransportTest, CommitIndexUpdate_IsSentAtOnce_WhenNoLaterEntryIsInFlight) {
  kj::TimerImpl stopped(kj::origin<kj::TimePoint>());
  a_.timer = &stopped;
  start();
  a_.transport->send({append(2, 10), append(3, 10)});
  a_.transport->send({commit_update(2)});
  a_.transport->send({commit_update(3)});
  EXPECT_TRUE(eventually([&] {
    return std::ranges::any_of(b_.received, [](const Message& message) {
      const auto* update = std::get_if<Heartbeat>(&message.body);
      return update != nullptr && update->commit == Index(3);
    });
  }));
  a_.stop();
}

TEST_F(TransportTest, LargeAppends_ArriveWhole_InSeparateCalls) {
  a_.silence = b_.silence = seconds(60);
  start();
  std::vector<Message> batch;
  for (std::uint64_t i = 1; i <= 3; ++i) batch.push_back(append(i + 1, limits::kEntryBytesMax));
  a_.transport->send(std::move(batch));
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 3; }));
  for (std::uint64_t i = 0; i < 3; ++i) {
    const auto& entries = std::get<AppendRequest>(b_.received[i].body).entries;
    ASSERT_EQ(entries.size(), 1u);
    EXPECT_EQ(entries[0].payload.size(), limits::kEntryBytesMax);
    EXPECT_EQ(entries[0].payload.view().back(), 'p');
  }
}

TEST_F(TransportTest, SnapshotChunks_ArriveIntact_BetweenOtherMessages) {
  a_.silence = b_.silence = seconds(60);
  start();
  constexpr std::uint64_t kPieces = 20;
  const auto piece = [](std::uint64_t i) {
    Prng random(i);
    return Bytes::make(limits::kSnapshotChunkBytes, [&](std::span<std::byte> target) {
      for (std::byte& byte : target) byte = std::byte(random.next());
    });
  };
  for (std::uint64_t i = 0; i < kPieces; ++i) {
    const std::uint64_t offset = i * limits::kSnapshotChunkBytes;
    a_.transport->send({beat(i + 1),
                        {.cluster = kCluster,
                         .from = kA,
                         .to = kB,
                         .term = Term(1),
                         .body = SnapshotChunk{.last = {.term = Term(1), .index = Index(7)},
                                               .size = kPieces * limits::kSnapshotChunkBytes,
                                               .id = 1,
                                               .offset = offset,
                                               .data = piece(i)}}});
    ASSERT_TRUE(eventually([&] { return b_.received.size() >= 2 * i; }));
  }
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 2 * kPieces; }));
  std::stable_partition(b_.received.begin(), b_.received.end(), [](const Message& message) {
    return std::holds_alternative<Heartbeat>(message.body);
  });
  for (std::uint64_t i = 0; i < kPieces; ++i) {
    EXPECT_EQ(std::get<Heartbeat>(b_.received[i].body).round, Round(i + 1));
    EXPECT_TRUE(std::get<SnapshotChunk>(b_.received[kPieces + i].body).data == piece(i));
  }
}

TEST_F(TransportTest, StoppedPeer_IsReportedAtOnce_AndRedialledWhenItRestarts) {
  start();
  EXPECT_TRUE(a_.closed.empty());
  b_.stop();
  ASSERT_TRUE(eventually([&] { return !a_.transport->connected(kB); }));
  // Both directions: A's outbound connection, and B's.
  ASSERT_TRUE(eventually([&] { return a_.closed == std::vector<MemberId>({kB, kB}); }));
  a_.transport->send({beat(1)});
  ASSERT_TRUE(eventually([&] { return !a_.unreachable.empty(); }));

  b_.restart();
  ASSERT_TRUE(eventually([&] { return connected(); }));
  a_.transport->send({beat(2)});
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 1; }));
  EXPECT_EQ(std::get<Heartbeat>(b_.received[0].body).round, Round(2));
}

TEST_F(TransportTest, Peer_IsDialledAtOnce_WhenItsHandshakeArrives) {
  a_.redial = seconds(3600);
  start();
  b_.stop();
  ASSERT_TRUE(eventually([&] { return !a_.transport->connected(kB); }));
  b_.restart();
  EXPECT_TRUE(eventually([&] { return connected(); }));
}

TEST_F(TransportTest, OwnShutdown_IsNotReportedAsAPeerClose) {
  start();
  b_.stop();
  run_for(milliseconds(20));
  EXPECT_TRUE(b_.closed.empty());
}

TEST_F(TransportTest, OtherCluster_IsRefused_AndIdentified) {
  Member stranger(loop_, kB, ClusterId(78));
  a_.start({{kB, stranger.port}});
  stranger.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return !a_.refused.empty() && !stranger.refused.empty(); }));
  EXPECT_EQ(a_.refused[0].code, ErrorCode::kWrongCluster);
  EXPECT_EQ(stranger.refused[0].code, ErrorCode::kWrongCluster);
  EXPECT_FALSE(a_.transport->connected(kB));
  EXPECT_TRUE(a_.closed.empty());
  // The failure includes the other side's identity.
  ASSERT_TRUE(eventually([&] { return !a_.failures.empty(); }));
  EXPECT_EQ(a_.failures[0].error.code, ErrorCode::kWrongCluster);
  ASSERT_TRUE(a_.failures[0].found);
  EXPECT_EQ(a_.failures[0].found->cluster, ClusterId(78));
  EXPECT_EQ(a_.failures[0].found->name, "n2");
}

TEST_F(TransportTest, UnreachablePeer_IsReported_WithTheCause) {
  const std::uint16_t nobody = Member(loop_, kB).port;
  a_.start({{kB, nobody}});
  ASSERT_TRUE(eventually([&] { return a_.failures.size() > 1; })) << "once per attempt";
  EXPECT_EQ(a_.failures[0].error.code, ErrorCode::kUnreachable);
  EXPECT_EQ(a_.failures[0].error.message, "Connection refused");
  EXPECT_FALSE(a_.failures[0].found);
}

TEST_F(TransportTest, UnresolvableName_IsReported_WithTheCause) {
  NamelessNetwork network;
  a_.network = &network;
  a_.start({{kB, b_.port}});
  ASSERT_TRUE(eventually([&] { return !a_.failures.empty(); }));
  EXPECT_NE(a_.failures[0].error.message.find("cannot resolve the name: Host not found"),
            std::string::npos)
      << a_.failures[0].error.message;
  a_.stop();
}

TEST_F(TransportTest, Peer_IsRedialledWhereItWas_WhileItsNameDoesNotResolve) {
  FailingNames names(loop_.network());
  a_.network = &names;
  start();
  for (bool* fault : {&names.fails, &names.hangs}) {
    *fault = true;
    a_.failures.clear();
    b_.stop();
    EXPECT_TRUE(eventually([&] { return !a_.failures.empty(); }));
    for (const DialFailure& failure : a_.failures) {
      EXPECT_NE(failure.error.message.find("name"), std::string::npos) << failure.error.message;
    }
    b_.restart();
    EXPECT_TRUE(eventually([&] { return connected(); }));
  }
  a_.stop();
}

TEST_F(TransportTest, OtherServer_AtTheAddressOfAVanishedName_IsNotGreeted) {
  FailingNames names(loop_.network());
  a_.network = &names;
  start();
  names.fails = true;
  b_.restart_in(ClusterId(78));
  a_.failures.clear();
  EXPECT_TRUE(eventually([&] { return a_.failures.size() >= 3; }));
  EXPECT_EQ(b_.claims, 0);
  names.fails = false;
  EXPECT_TRUE(eventually([&] { return b_.claims > 0; }));
  a_.stop();
}

TEST_F(TransportTest, WrongMember_IsRefused) {
  a_.start({{MemberId(9), b_.port}});  // B is not member 9
  b_.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return !a_.refused.empty(); }));
  EXPECT_EQ(a_.refused[0].code, ErrorCode::kWrongMember);
  ASSERT_TRUE(eventually([&] { return !a_.failures.empty(); }));
  ASSERT_TRUE(a_.failures[0].found);
  EXPECT_EQ(a_.failures[0].found->member, kB);
  EXPECT_EQ(std::count(a_.handshake_done.begin(), a_.handshake_done.end(), MemberId(9)), 0);
}

TEST_F(TransportTest, RejectedPeer_IsRefused_InBothDirections) {
  b_.refuses = true;
  a_.start({{kB, b_.port}});
  b_.start({{kA, a_.port}});
  // B refuses A's handshake. A accepts B's, but B then closes that connection itself.
  ASSERT_TRUE(eventually([&] { return !a_.refused.empty() && !b_.failures.empty(); }));
  EXPECT_EQ(a_.refused[0].code, ErrorCode::kMemberRemoved);
  EXPECT_EQ(b_.failures[0].error.code, ErrorCode::kMemberRemoved);
  EXPECT_FALSE(a_.transport->connected(kB));
  EXPECT_FALSE(b_.transport->connected(kA));
  EXPECT_TRUE(a_.handshake_done.empty());
  b_.refuses = false;
  ASSERT_TRUE(eventually([&] { return connected(); }));
  EXPECT_EQ(a_.handshake_done, std::vector<MemberId>{kB});
}

TEST_F(TransportTest, Handshake_Waits_WhileThePeerCheckIsPending) {
  a_.silence = b_.silence = seconds(60);
  b_.verification_waits = true;
  a_.start({{kB, b_.port}});
  b_.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return b_.verifications.size() == 2; })) << "inbound and outbound";
  a_.transport->send({beat(1)});
  run_for(milliseconds(50));
  EXPECT_TRUE(a_.handshake_done.empty());
  EXPECT_TRUE(b_.handshake_done.empty());
  EXPECT_TRUE(b_.received.empty());
  EXPECT_FALSE(b_.transport->connected(kA));
  b_.verification_waits = false;
  for (auto& verification : b_.verifications) verification->fulfill(Status());
  ASSERT_TRUE(eventually([&] { return connected(); }));
  EXPECT_EQ(b_.verified.size(), 4u) << "no handshake of either channel was repeated";
}

TEST_F(TransportTest, PeerCheck_AdmitsNobody_WhenTheConnectionIsAlreadyClosed) {
  b_.verification_waits = true;
  a_.start({{kB, b_.port}});
  b_.start({});
  ASSERT_TRUE(eventually([&] { return !b_.verifications.empty(); }));
  a_.stop();
  run_for(milliseconds(50));
  for (auto& verification : b_.verifications) verification->fulfill(Status());
  run_for(milliseconds(50));
  EXPECT_TRUE(b_.closed.empty()) << "no peer was admitted, so none can close";
  EXPECT_EQ(b_.verified.size(), b_.verifications.size()) << "a disconnected guest is not dialled";
}

TEST_F(TransportTest, PeerCheck_AdmitsNobody_WhenTheTransportIsDestroyed) {
  b_.verification_waits = true;
  a_.start({{kB, b_.port}});
  b_.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return b_.verifications.size() >= 2; }));
  b_.stop();
  for (auto& verification : b_.verifications) verification->fulfill(Status());
  run_for(milliseconds(50));
  EXPECT_TRUE(a_.handshake_done.empty());
}

TEST_F(TransportTest, BothSides_SendTheirIncarnation) {
  a_.incarnation = Incarnation(7);
  b_.incarnation = Incarnation(8);
  start();
  const auto knows = [](const Member& member, MemberId id, Incarnation incarnation) {
    return member.verified.size() == 4 &&
           std::all_of(member.verified.begin(), member.verified.end(),
                       [&](const Introduction& other) {
                         return other.member == id && other.incarnation == incarnation;
                       });
  };
  EXPECT_TRUE(eventually([&] { return knows(a_, kB, Incarnation(8)); }));
  EXPECT_TRUE(eventually([&] { return knows(b_, kA, Incarnation(7)); }));
}

TEST_F(TransportTest, UnknownPeer_IsServedAsAGuest_UntilItDisconnects) {
  b_.start({});
  a_.start({{kB, b_.port}});
  ASSERT_TRUE(eventually([&] { return connected(); }));
  a_.transport->send({beat(1)});
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 1; }));
  run_for(milliseconds(3) + a_.linger);
  EXPECT_TRUE(connected()) << "a connected guest is not dropped";
  b_.transport->send({{.cluster = kCluster,
                       .from = kB,
                       .to = kA,
                       .term = Term(1),
                       .body = HeartbeatReply{.round = Round(1)}}});
  ASSERT_TRUE(eventually([&] { return a_.received.size() == 1; }));
  a_.stop();
  ASSERT_TRUE(eventually([&] { return !b_.transport->connected(kA); }));
  const auto verified = b_.verified.size();
  run_for(2 * a_.linger);
  a_.start({});
  run_for(milliseconds(100));
  EXPECT_EQ(b_.verified.size(), verified) << "a disconnected guest is eventually dropped";
}

TEST_F(TransportTest, Refusal_CountsFromAMember_AndNotFromAGuest) {
  a_.refuses = true;
  b_.start({});
  a_.start({{kB, b_.port}});
  // B admits A as a guest and dials A's address; A answers that B was removed.
  ASSERT_TRUE(eventually([&] { return !b_.invalid_input.empty(); }));
  EXPECT_EQ(b_.invalid_input[0].code, ErrorCode::kMemberRemoved);
  EXPECT_TRUE(b_.refused.empty());
  b_.know({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return !b_.refused.empty(); }));
  EXPECT_EQ(b_.refused[0].code, ErrorCode::kMemberRemoved);
  const auto told = b_.refused.size();
  b_.know({});
  run_for(milliseconds(100));
  EXPECT_EQ(b_.refused.size(), told) << "nor from a removed member";
}

TEST_F(TransportTest, Guests_AreLimited_AndEvictedWhenDisconnected) {
  b_.start({});
  std::vector<std::unique_ptr<Member>> strangers;
  for (std::uint64_t id = 10; id < 13; ++id) {
    strangers.push_back(std::make_unique<Member>(loop_, MemberId(id)));
    strangers.back()->start({{kB, b_.port}});
    const auto& stranger = *strangers.back();
    ASSERT_TRUE(eventually([&] {
      return (stranger.transport->connected(kB) && b_.transport->connected(MemberId(id))) ||
             !stranger.refused.empty();
    }));
  }
  EXPECT_TRUE(strangers[1]->refused.empty());
  ASSERT_FALSE(strangers[2]->refused.empty());
  EXPECT_EQ(strangers[2]->refused[0].code, ErrorCode::kOverloaded);
  strangers[0]->stop();
  EXPECT_TRUE(eventually([&] { return strangers[2]->transport->connected(kB); }));
  for (const auto& stranger : strangers) stranger->stop();
}

TEST_F(TransportTest, MemberThatMoves_IsDialledAtItsNewAddress) {
  start();
  Member moved(loop_, kB);
  b_.stop();
  moved.start({{kA, a_.port}});
  a_.know({{kB, moved.port}});
  ASSERT_TRUE(eventually([&] { return a_.handshake_done.size() == 2; }));
  a_.transport->send({beat(1)});
  ASSERT_TRUE(eventually([&] { return moved.received.size() == 1; }));
  moved.stop();
}

TEST_F(TransportTest, MemberThatHasNotMovedYet_StaysConnected_AndIsRedialledWhereItIs) {
  start();
  a_.know({{kB, 1}});
  a_.know({{kB, 2}});
  a_.transport->send({beat(1)});
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 1; }));
  EXPECT_TRUE(b_.closed.empty());

  // From A's memory, since B does not dial.
  b_.stop();
  ASSERT_TRUE(eventually([&] { return !a_.transport->connected(kB); }));
  b_.start({});
  ASSERT_TRUE(eventually([&] { return connected(); }));

  // From B's handshake, since A has forgotten.
  b_.know({{kA, a_.port}});
  a_.restart();
  EXPECT_TRUE(eventually([&] { return connected(); }));
}

TEST_F(TransportTest, OldAddress_IsLeft_OnceTheMemberAnswersAtTheNewOne) {
  Relay old_path(loop_, b_.port);
  Relay new_path(loop_, b_.port);
  a_.start({{kB, old_path.port}});
  b_.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return connected(); }));
  a_.know({{kB, new_path.port}});
  EXPECT_TRUE(eventually([&] { return old_path.open == 0 && new_path.open == 2 && connected(); }));
}

TEST_F(TransportTest, RefusalAtTheOldAddress_IsNotReported) {
  start();
  a_.know({{kB, 1}});
  b_.refuses = true;
  b_.stop();
  b_.verified.clear();
  b_.start({});
  ASSERT_TRUE(eventually([&] { return b_.verified.size() > 1; }));
  EXPECT_TRUE(a_.refused.empty());
}

TEST_F(TransportTest, Heartbeat_OvertakesALargeAppend) {
  Relay slow(loop_, b_.port, limits::kKiB);
  a_.start({{kB, slow.port}});
  b_.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return connected(); }));
  a_.transport->send({append(2, limits::kMiB), beat(1)});
  a_.transport->send({beat(2)});
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 3; }));
  EXPECT_TRUE(std::holds_alternative<AppendRequest>(b_.received.back().body));
}

TEST_F(TransportTest, SlowLink_LosesNothing_ThoughOneAppendOutlastsTheSilenceTimeout) {
  Relay slow(loop_, b_.port, limits::kKiB);
  a_.start({{kB, slow.port}});
  b_.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return connected(); }));
  a_.transport->send({append(2, limits::kMiB)});
  for (std::uint64_t round = 1; round < 2 * TransportOptions().outstanding_calls_max; ++round) {
    a_.transport->send({beat(round)});
  }
  a_.transport->send({append(3, 1)});
  run_for(milliseconds(200));
  slow.paused_until = loop_.timer().now() + 600 * kj::MILLISECONDS;
  const auto arrived = [&] {
    return b_.received.size() > 1 && std::holds_alternative<AppendRequest>(b_.received.back().body);
  };
  while (!arrived() && a_.unreachable.empty()) run_for(milliseconds(10));
  EXPECT_TRUE(a_.unreachable.empty());
}

TEST_F(TransportTest, RemovedMember_IsServedForAWhile_AndThenDropped) {
  start();
  a_.know({});
  a_.transport->send({beat(1)});
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 1; }));
  EXPECT_TRUE(connected());
  a_.refuses = true;
  ASSERT_TRUE(eventually([&] { return !a_.transport->connected(kB); }));
  // Its inbound connection is closed too, so that it redials and gets the reason.
  ASSERT_TRUE(eventually([&] { return !b_.refused.empty(); }));
  EXPECT_EQ(b_.refused[0].code, ErrorCode::kMemberRemoved);
}

TEST_F(TransportTest, Identify_ReturnsTheIdentity_OrUnreachable) {
  b_.start({});
  const auto ask = [&](std::uint16_t port) {
    return identify(loop_.network(), loop_.timer(), "127.0.0.1:" + std::to_string(port),
                    milliseconds(500))
        .promise()
        .wait(loop_.wait_scope());
  };
  const auto found = ask(b_.port);
  ASSERT_TRUE(found.ok()) << found.error().message;
  EXPECT_EQ(found->cluster, kCluster);
  EXPECT_EQ(found->member, kB);
  EXPECT_EQ(found->name, "n2");
  EXPECT_TRUE(found->empty);
  EXPECT_TRUE(b_.verified.empty());
  const auto nobody = ask(1);
  ASSERT_FALSE(nobody.ok());
  EXPECT_EQ(nobody.error().code, ErrorCode::kUnreachable);
}

TEST_F(TransportTest, MessageWithTheWrongSender_IsRefused) {
  start();
  Message forged = beat(1);
  forged.from = MemberId(3);
  a_.transport->send({std::move(forged)});
  ASSERT_TRUE(eventually([&] { return !b_.invalid_input.empty() && !a_.unreachable.empty(); }));
  EXPECT_TRUE(b_.received.empty());
  a_.transport->send({beat(2)});
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 1; }));
}

// Completes the handshake as member B, then never answers a call.
class Mute final : public schema::Peer::Server {
 public:
  class MuteConnection final : public rpc::CancellableServer<schema::PeerSession> {
   protected:
    kj::Promise<void> deliver(DeliverContext) override { return kj::NEVER_DONE; }
  };

 protected:
  kj::Promise<void> greet(GreetContext context) override {
    context.getResults().setSession(kj::heap<MuteConnection>());
    return kj::READY_NOW;
  }
};

class MuteMember {
 public:
  explicit MuteMember(test::SteppedLoop& loop)
      : server_(loop.timer(),
                [this](rpc::Server::Peer) {
                  ++accepted_;
                  return kj::heap<Mute>();
                },
                {.handshake_timeout = Duration::zero()}) {
    auto listener = rpc::listen(loop, "127.0.0.1:0");
    port = listener->port;
    listening_ = server_.listen(kj::mv(listener->receiver)).eagerlyEvaluate(nullptr);
  }
  int accepted() const { return accepted_; }

  std::uint16_t port = 0;

 private:
  int accepted_ = 0;
  rpc::Server server_;
  kj::Promise<void> listening_ = nullptr;
};

TEST_F(TransportTest, UnresponsivePeer_HasABoundedBacklog_AndIsRedialled) {
  a_.silence = seconds(2);  // longer than it takes to send that much
  MuteMember mute(loop_);
  a_.start({{kB, mute.port}});
  ASSERT_TRUE(eventually([&] { return a_.transport->connected(kB); }));
  const auto accepted = mute.accepted();

  const std::size_t bound = TransportOptions().outstanding_bytes_max;
  std::size_t sent = 0;
  while (a_.unreachable.empty() && sent < 2 * bound) {
    a_.transport->send({append(2, limits::kMiB)});
    sent += limits::kMiB;
    loop_.wait_scope().poll();
  }
  EXPECT_GT(sent, bound / 2);
  EXPECT_LT(sent, bound / 2 * 3) << "the bytes in flight are not limited";
  ASSERT_TRUE(eventually([&] { return mute.accepted() > accepted; }));
  EXPECT_TRUE(a_.closed.empty()) << "we closed it ourselves";
}

// A leader is sent only replies, on its own calls, and forwarded requests. Without probing, nothing
// would detect that those are lost.
TEST_F(TransportTest, UnresponsivePeer_IsRedialledSoon_EvenWhenIdle) {
  a_.silence = seconds(1);
  MuteMember mute(loop_);
  a_.start({{kB, mute.port}});
  ASSERT_TRUE(eventually([&] { return a_.transport->connected(kB); }));
  const auto accepted = mute.accepted();
  run_for(a_.silence);
  EXPECT_TRUE(a_.transport->connected(kB));
  run_for(a_.silence / 2);
  EXPECT_GT(mute.accepted(), accepted);
}

TEST_F(TransportTest, SlowReply_Arrives_EvenWhenTheCallerCannotBeDialled) {
  constexpr std::uint16_t kNobodyListens = 1;
  a_.port = kNobodyListens;  // in its handshake too
  a_.start({{kB, b_.port}});
  b_.start({{kA, kNobodyListens}});
  ASSERT_TRUE(eventually([&] { return a_.transport->connected(kB); }));
  ASSERT_FALSE(b_.transport->connected(kA));
  Message request = beat(1);
  request.body = VoteRequest{};
  a_.transport->send({request});
  ASSERT_TRUE(eventually([&] { return b_.received.size() == 1; }));
  run_for(milliseconds(40));  // the time to persist a vote
  Message reply{.cluster = kCluster, .from = kB, .to = kA, .term = Term(1), .body = {}};
  reply.body = VoteReply{.pre_vote = false, .granted = true};
  b_.transport->send({reply});
  EXPECT_TRUE(eventually([&] { return a_.received.size() == 1; }));
}

TEST_F(TransportTest, IdleConnection_DoesNotTimeOut) {
  start();
  run_for(milliseconds(800));
  EXPECT_TRUE(connected());
  EXPECT_TRUE(a_.closed.empty());
}

class Ping final : public schema::Peer::Server {
 protected:
  kj::Promise<void> greet(GreetContext context) override {
    context.getResults().setFailure("pong");
    return kj::READY_NOW;
  }
};

// Like a leader whose commits are slow.
class Unanswering final : public schema::Forward::Server {
 public:
  int calls = 0;

 protected:
  kj::Promise<void> condition(ConditionContext) override {
    ++calls;
    return kj::NEVER_DONE;
  }
};

TEST_F(TransportTest, SlowLink_StaysUp_ThoughSmallForwardedCallsOutlastTheSilenceTimeout) {
  constexpr int kCalls = 1000;
  auto server = kj::heap<Unanswering>();
  const int& arrived = server->calls;
  capnp::Capability::Client unanswering = schema::Forward::Client(kj::mv(server));
  b_.service = &unanswering;
  Relay slow(loop_, b_.port, limits::kKiB);
  a_.start({{kB, slow.port}});
  b_.start({{kA, a_.port}});
  ASSERT_TRUE(eventually([&] { return connected(); }));
  capnp::Capability::Client service = nullptr;
  KJ_IF_MAYBE (found, a_.transport->service_of(kB, Channel::kBulk)) service = *found;
  kj::Vector<kj::Promise<void>> calls;
  for (int i = 0; i < kCalls; ++i) {
    auto request = service.castAs<schema::Forward>().conditionRequest();
    request.initPadding(limits::kKiB);
    calls.add(request.send().ignoreResult());
  }
  EXPECT_TRUE(eventually([&] { return arrived == kCalls; }));
  EXPECT_EQ(a_.handshake_done.size(), 1u);
  EXPECT_TRUE(a_.unreachable.empty());
}

TEST_F(TransportTest, Service_IsReachedThroughTheConnection_AndBreaksWithIt) {
  capnp::Capability::Client ping = schema::Peer::Client(kj::heap<Ping>());
  b_.service = &ping;
  start();
  KJ_IF_MAYBE (service, a_.transport->service_of(kB)) {
    auto peer = service->castAs<schema::Peer>();
    auto pong = peer.greetRequest().send().wait(loop_.wait_scope());
    EXPECT_EQ(pong.getFailure(), "pong");
    b_.stop();
    EXPECT_THROW(peer.greetRequest().send().wait(loop_.wait_scope()), kj::Exception);
  } else {
    FAIL() << "no service";
  }
  ASSERT_TRUE(eventually([&] { return a_.transport->service_of(kB) == nullptr; }));
  EXPECT_TRUE(a_.transport->service_of(MemberId(9)) == nullptr);
}

TEST_F(TransportTest, RandomBytes_LeaveThePortServing) {
  start();
  const char* wanted = ::getenv("COORD_JUNK_CONNECTIONS");
  const int count = wanted != nullptr ? atoi(wanted) : 20'000;
  auto address = loop_.network().parseAddress("127.0.0.1", b_.port).wait(loop_.wait_scope());
  Prng random(3);
  for (int i = 0; i < count; ++i) {
    std::string junk(random.below(100), '\0');
    for (char& c : junk) c = static_cast<char>(random.chance(1, 2) ? 0 : random.next());
    auto stream = address->connect().wait(loop_.wait_scope());
    stream->write(junk.data(), junk.size()).wait(loop_.wait_scope());
    if (i % 1000 == 0) a_.transport->send({beat(i + 1)});
  }
  const auto beats = static_cast<std::size_t>((count + 999) / 1000);
  ASSERT_TRUE(eventually([&] { return b_.received.size() == beats; }));
  EXPECT_TRUE(connected());
  EXPECT_TRUE(a_.closed.empty());
}

}  // namespace
}  // namespace coord::raft
