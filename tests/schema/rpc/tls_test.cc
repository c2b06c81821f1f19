// Tests connections from tls_network() to an Acceptor: the encrypted stream, refused certificates,
// the limit on connections, and the queue of handshakes.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <kj/debug.h>
#include <kj/io.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <deque>
#include <filesystem>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "schema/rpc/loop.h"
#include "schema/rpc/net/acceptor.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/net/stream.h"
#include "schema/rpc/threads/io_threads.h"
#include "schema/rpc/tls/handshake_workers.h"
#include "schema/rpc/tls/tls.h"
#include "tests/schema/rpc/test_authority.h"

namespace coord::rpc {
namespace {

using testing::AllOf;
using testing::HasSubstr;

class TlsTest : public testing::Test {
 protected:
  using Own = kj::Own<kj::AsyncIoStream>;

  ~TlsTest() noexcept override {}

  // No files: a port without TLS.
  void start(const std::optional<TlsFiles>& files, AcceptorOptions options = {}) {
    if (files) options.tls.context = *TlsContext::load(*files);
    options.tls.failed = [this](const auto&, const auto& reason) { logged_ = reason; };
    listening_ = nullptr;
    acceptor_.emplace(*timer_, options, [this](Arrival arrival) -> kj::Promise<void> {
      Arrival& kept = arrivals_.emplace_back(std::move(arrival));
      return kj::Promise<void>(kj::NEVER_DONE).attach(kj::defer([&kept] {
        kept.stream = nullptr;
      }));
    });
    auto listener = listen(loop_, "127.0.0.1:0");
    port_ = listener->port;
    listening_ = acceptor_->listen(kj::mv(listener->receiver)).eagerlyEvaluate(nullptr);
  }
  void start_requiring_certificates() {
    start(authority_.issue(), {.tls = {.client_certificates = ClientCertificates::kRequired}});
  }

  Own dial_plain() {
    return loop_.network().parseAddress("127.0.0.1", port_).wait(scope())->connect().wait(scope());
  }
  Own dial(const TlsFiles& files, const char* host = "127.0.0.1",
           WithoutTls without_tls = WithoutTls::kFail) {
    auto network = tls_network(loop_.network(), *TlsContext::load(files), without_tls);
    return network->parseAddress(host, port_).wait(scope())->connect().wait(scope());
  }
  // Sends the first byte, and returns the server's end after reading it.
  Arrival& arrive(kj::AsyncIoStream& client) {
    const std::size_t before = arrivals_.size();
    write(client, "!");
    run_until([&] { return arrivals_.size() > before; });
    EXPECT_EQ(read(*arrivals_.at(before).stream, 1), "!");
    return arrivals_.at(before);
  }
  // Sets client_ and server_.
  void connect() {
    start(authority_.issue());
    client_ = dial({.ca = authority_.ca()});
    server_ = kj::mv(arrive(*client_).stream);
    EXPECT_TRUE(!threads_ || threads_->take(*server_));
  }
  // What the client reports. logged_ is then what the server reports.
  std::string refusal(const TlsFiles& files, const char* host = "127.0.0.1") {
    logged_.clear();
    std::optional<std::string> failure;
    try {
      Own stream = dial(files, host);
      stream->shutdownWrite();
      read(*stream, 1);
      return "accepted";
    } catch (const kj::Exception& exception) {
      failure = tls_failure(exception);
    }
    run_until([&] { return !logged_.empty(); });
    return failure.value_or("not a TLS failure");
  }

  void write(kj::AsyncIoStream& stream, std::string_view text) {
    stream.write(text.data(), text.size()).wait(scope());
  }
  std::string read(kj::AsyncIoStream& stream, std::size_t size) {
    std::string text(size, '?');
    text.resize(stream.tryRead(text.data(), size, size).wait(scope()));
    return text;
  }
  static std::string pattern(std::size_t size) {
    std::string text(size, '\0');
    for (std::size_t i = 0; i < size; i += 61) text[i] = static_cast<char>(i % 251);
    return text;
  }
  static Stream& ours(Own& stream) { return dynamic_cast<Stream&>(*stream); }
  static int descriptor(const Own& stream) { return stream->getFd().orDefault(-1); }
  void one_turn() { loop_.timer().afterDelay(1 * kj::MILLISECONDS).wait(scope()); }
  template <class Condition>
  void run_until(Condition condition) {
    for (int i = 0; i < 10'000 && !condition(); ++i) one_turn();
    ASSERT_TRUE(condition());
  }
  kj::WaitScope& scope() { return loop_.wait_scope(); }

  test::TestAuthority authority_;
  Loop loop_;
  std::optional<IoThreads> threads_;
  kj::TimerImpl manual_timer_{kj::origin<kj::TimePoint>()};
  kj::Timer* timer_ = &loop_.timer();  // the acceptor's
  std::string logged_;
  std::deque<Arrival> arrivals_;
  std::optional<Acceptor> acceptor_;
  std::uint16_t port_ = 0;
  kj::Promise<void> listening_ = nullptr;
  Own client_;
  Own server_;
};

// ---- The stream

// Runs a test over sockets, and again with the server's end on an I/O thread.
class AnyTlsTest : public TlsTest, public testing::WithParamInterface<bool> {
 protected:
  AnyTlsTest() {
    if (GetParam()) threads_.emplace(loop_, 1);
  }
  ~AnyTlsTest() noexcept override {}
};
INSTANTIATE_TEST_SUITE_P(Over, AnyTlsTest, testing::Bool(),
                         [](const auto& each) { return each.param ? "Relay" : "Socket"; });

TEST_P(AnyTlsTest, Writes_ArriveIntact_AtEverySize) {
  connect();
  for (const std::size_t size : {1u, 16'383u, 16'384u, 16'385u, 229'376u, 262'145u, 3'000'000u}) {
    const std::string text = pattern(size);
    write(*client_, text);
    EXPECT_TRUE(read(*server_, size) == text) << size;
    write(*server_, text);
    EXPECT_TRUE(read(*client_, size) == text) << size;
  }
}

TEST_F(TlsTest, TinyWritesOfOneTurn_ShareOneRecord_AndAreEncrypted) {
  connect();
  for (int i = 0; i < 500; ++i) write(*client_, "secret");
  run_until([&] { return ours(client_).unsent_bytes() == 0; });
  std::string wire(10'000, '\0');
  ssize_t size = 0;
  run_until([&] {
    size = ::recv(descriptor(server_), wire.data(), wire.size(), MSG_PEEK);
    return size > 0;
  });
  EXPECT_GT(size, 3000);
  EXPECT_LT(size, 3000 + 30);
  EXPECT_EQ(wire.find("secret"), std::string::npos);
}

TEST_P(AnyTlsTest, Write_WaitsForTheReader_AndCloseComesLast) {
  connect();
  const std::string text = pattern(24 << 20);
  auto writing = client_->write(text.data(), text.size());
  client_->shutdownWrite();
  one_turn();
  EXPECT_FALSE(writing.poll(scope()));
  EXPECT_TRUE(read(*server_, text.size() + 1) == text);
  writing.wait(scope());
  // The other direction is still open.
  write(*server_, "bye");
  EXPECT_EQ(read(*client_, 3), "bye");
}

TEST_P(AnyTlsTest, DestroyedStream_DeliversItsOutput_AndEndsCleanly) {
  connect();
  write(*server_, "last words");
  server_ = nullptr;
  EXPECT_EQ(read(*client_, 100), "last words");
}

TEST_P(AnyTlsTest, DestroyedStream_ThatDropsOutput_DoesNotEndCleanly) {
  connect();
  const std::string text = pattern(64 << 20);
  auto writing = server_->write(text.data(), text.size());
  server_ = nullptr;
  EXPECT_THROW(read(*client_, text.size()), kj::Exception);
}

TEST_F(TlsTest, RelayedStream_ThatIsCutShort_DoesNotEndCleanly_EvenIfTheKernelHasRoom) {
  threads_.emplace(loop_, 1);
  connect();
  write(*server_, "half");
  ours(server_).flush_now();
  threads_->all().front()->order(1, relay::Close{.is_cut_short = true});
  EXPECT_EQ(read(*client_, 4), "half");
  EXPECT_THROW(read(*client_, 1), kj::Exception);
}

TEST_P(AnyTlsTest, Truncation_IsAnError_NotTheEndOfTheStream) {
  connect();
  write(*client_, "half");
  EXPECT_EQ(read(*server_, 4), "half");
  ::shutdown(descriptor(client_), SHUT_WR);
  EXPECT_THROW(read(*server_, 1), kj::Exception);
}

TEST_P(AnyTlsTest, ForgedRecord_BreaksBothSides_AfterTheGenuineData) {
  connect();
  write(*client_, "genuine");
  ours(client_).flush_now();
  const std::string forged = std::string("\x17\x03\x03\x00\x20", 5) + std::string(32, 'x');
  ASSERT_EQ(::write(descriptor(client_), forged.data(), forged.size()), 37);
  EXPECT_EQ(read(*server_, 7), "genuine");
  EXPECT_THROW(read(*server_, 1), kj::Exception);
  EXPECT_THROW(read(*client_, 1), kj::Exception);
}

TEST_P(AnyTlsTest, CancelledRead_LosesNothing) {
  connect();
  std::string buffer(10, '?');
  {
    auto reading = server_->tryRead(buffer.data(), 10, 10);
    write(*client_, "abcd");
    run_until([&] { return buffer.starts_with("abcd"); });
  }
  write(*client_, "ef");
  EXPECT_EQ(read(*server_, 6), "abcdef");
}

// ---- Certificates

TEST_F(TlsTest, ClientCertificate_IsReported_WithItsAuthority) {
  start_requiring_certificates();
  client_ =
      dial(authority_.issue({.name = "alice", .hosts = "", .usage = "clientAuth"}), "localhost");
  const Remote remote = arrive(*client_).remote;
  ASSERT_TRUE(remote.encrypted && remote.certificate);
  EXPECT_EQ(remote.certificate->common_name, "alice");
  EXPECT_FALSE(remote.certificate->fits_a_member());
  EXPECT_EQ(remote.certificate->authority,
            (*TlsContext::load({.ca = authority_.ca()}))->authorities().at(0).fingerprint);
}

TEST_F(TlsTest, BadServerCertificate_IsExplainedOnBothSides) {
  using std::chrono::hours;
  const auto expect = [&](const TlsFiles& served, const char* host, const char* at_client,
                          const char* at_server) {
    start(served);
    EXPECT_THAT(refusal({.ca = authority_.ca()}, host),
                AllOf(HasSubstr("the server's certificate"), HasSubstr(at_client)));
    EXPECT_THAT(logged_, AllOf(HasSubstr(served.certificate.string()), HasSubstr(at_server)));
  };
  expect(authority_.issue({.from = hours(-3), .until = hours(-2)}), "127.0.0.1",
         "'n1' expired on 2", "it expired on");
  expect(authority_.issue({.from = hours(2)}), "127.0.0.1", "is not valid before",
         "not valid before");
  expect(authority_.issue({.hosts = "DNS:a.example"}), "127.0.0.1",
         "not valid for the host 127.0.0.1: it is for a.example", "host name");
  expect(authority_.issue({.name = "localhost", .hosts = ""}), "localhost",
         "no subject alternative names", "host name");
  expect(authority_.issue({.usage = "clientAuth"}), "127.0.0.1", "serverAuth", "key usage");
  test::TestAuthority foreign("foreign");
  expect(foreign.issue(), "127.0.0.1", "unknown authority (CN=foreign)", "unknown there");
}

TEST_F(TlsTest, BadClientCertificate_IsExplainedOnBothSides) {
  using std::chrono::hours;
  start_requiring_certificates();
  const auto expect = [&](TlsFiles files, const char* at_client, const char* at_server) {
    files.ca = authority_.ca();
    EXPECT_THAT(refusal(files), AllOf(HasSubstr(files.certificate.string()), HasSubstr(at_client)));
    EXPECT_THAT(logged_, HasSubstr(at_server));
  };
  expect({}, "requires a client certificate", "presented no certificate");
  expect(authority_.issue({.name = "bob", .from = hours(-3), .until = hours(-2)}), "it expired on",
         "the client's certificate 'bob' expired on");
  expect(authority_.issue({.from = hours(2)}), "not valid before", "not valid before");
  expect(authority_.issue({.usage = "serverAuth"}), "key usage", "clientAuth");
  test::TestAuthority namesake;
  expect(namesake.issue(), "unknown there", "unknown authority");
  EXPECT_TRUE(arrivals_.empty());
  EXPECT_EQ(acceptor_->stats().tls_failures, 5u);
}

TEST_F(TlsTest, OptionalClientCertificate_MayBeAbsent_ButNotForeign) {
  start(authority_.issue(), {.tls = {.client_certificates = ClientCertificates::kOptional}});
  client_ = dial({.ca = authority_.ca()});
  EXPECT_FALSE(arrive(*client_).remote.certificate);
  test::TestAuthority foreign("foreign");
  TlsFiles files = foreign.issue();
  files.ca = authority_.ca();
  EXPECT_THAT(refusal(files), HasSubstr("unknown there"));
}

TEST_F(TlsTest, PortWithoutTls_IsReported_OrUsedIfAllowed) {
  start(std::nullopt);
  EXPECT_EQ(refusal({.ca = authority_.ca()}), "the server does not use TLS on this port");
  client_ = dial({.ca = authority_.ca()}, "127.0.0.1", WithoutTls::kUsePlainText);
  EXPECT_FALSE(arrive(*client_).remote.encrypted);
}

TEST_F(TlsTest, RefusedCertificate_NeverLeadsToPlainText) {
  test::TestAuthority foreign("foreign");
  start(foreign.issue());
  EXPECT_THROW(dial({.ca = authority_.ca()}, "127.0.0.1", WithoutTls::kUsePlainText),
               kj::Exception);
}

TEST_F(TlsTest, NewFiles_ServeNewConnections_WhileOldOnesGoOn) {
  const TlsFiles files = authority_.issue({.name = "old"});
  start(files);
  client_ = dial({.ca = authority_.ca()});
  const TlsFiles next = authority_.issue({.name = "new"});
  std::filesystem::rename(next.certificate, files.certificate);
  std::filesystem::rename(next.key, files.key);
  Own second = dial({.ca = authority_.ca()});
  EXPECT_EQ(ours(second).tls()->peer_certificate()->common_name, "new");
  EXPECT_TRUE(arrive(*client_).remote.encrypted);
}

// ---- Limits

TEST_F(TlsTest, AtTheLimit_TheOldestUnadmittedConnectionMakesRoom) {
  start(authority_.issue(), {.connections_max = 4, .timeout = {}});
  client_ = dial_plain();
  Arrival& admitted = arrive(*client_);
  admitted.admit();
  std::vector<Own> stalled;
  for (const char* sent : {"", "\x16", "G"}) write(*stalled.emplace_back(dial_plain()), sent);
  run_until([&] { return arrivals_.size() == 2; });
  std::vector<Own> served;
  for (Own& oldest : stalled) {
    arrive(*served.emplace_back(dial({.ca = authority_.ca()}))).admit();
    EXPECT_EQ(read(*oldest, 1), "");
  }
  EXPECT_EQ(read(*dial_plain(), 1), "") << "all four are admitted";
  EXPECT_NE(admitted.stream.get(), nullptr);
  EXPECT_EQ(acceptor_->stats().refused, 4u);
}

TEST_F(TlsTest, Connection_OvertakesAnotherHostsFlood) {
  timer_ = &manual_timer_;
  start(std::nullopt, {.timeout = {}});
  std::vector<kj::AutoCloseFd> sockets;
  for (int i = 0; i <= 120; ++i) {
    const int socket = sockets.emplace_back(::socket(AF_INET, SOCK_STREAM, 0));
    sockaddr_in address{AF_INET, 0, {htonl(INADDR_LOOPBACK + i / 120)}, {}};
    ASSERT_EQ(::bind(socket, reinterpret_cast<sockaddr*>(&address), sizeof(address)), 0);
    address = {AF_INET, htons(port_), {htonl(INADDR_LOOPBACK)}, {}};
    ASSERT_EQ(::connect(socket, reinterpret_cast<sockaddr*>(&address), sizeof(address)), 0);
    ASSERT_EQ(::write(socket, "!", 1), 1);
  }
  run_until([&] { return acceptor_->connections() == 121 && arrivals_.size() == 32; });
  one_turn();
  manual_timer_.advanceTo(manual_timer_.now() + 1 * kj::MILLISECONDS);
  run_until([&] { return arrivals_.size() == 64; });
  EXPECT_TRUE(std::ranges::any_of(arrivals_, [](const Arrival& arrival) {
    return arrival.remote.address.starts_with("127.0.0.2:");
  }));
}

TEST_F(TlsTest, StalledHandshake_IsClosed_AfterTheTimeout) {
  start(authority_.issue(), {.timeout = milliseconds(20)});
  client_ = dial_plain();
  write(*client_, "\x16\x03\x01");
  run_until([&] { return acceptor_->stats().accepted == 1 && acceptor_->connections() == 0; });
}

class QueuedHandshakes : public TlsTest {
 protected:
  // One handshake at a time, in virtual time.
  void start_with(Duration timeout) {
    timer_ = &manual_timer_;
    start(authority_.issue(), {.timeout = timeout, .tls = {.handshakes = {.begun_max = 1}}});
  }
  // These return once the acceptor has the first message.
  Own send_hello(std::string_view hello) {
    Own stream = dial_plain();
    write(*stream, hello);
    const std::uint64_t accepted = ++dialled_;
    run_until([&] { return acceptor_->stats().accepted == accepted; });
    for (int turn = 0; turn < 4; ++turn) one_turn();
    return stream;
  }
  Own stall() {
    BlockPool pool(TlsSession::kRecordBytes, 0);
    TlsSession client(**TlsContext::load({.ca = authority_.ca()}), {.host = "localhost"}, pool);
    client.handshake_step({})();
    client.finish_step();
    std::array<iovec, 1> hello{};
    client.output().front(hello);
    return send_hello({static_cast<const char*>(hello[0].iov_base), hello[0].iov_len});
  }
  void pass(Duration time) {
    for (; time > Duration::zero(); time -= milliseconds(50)) {
      manual_timer_.advanceTo(manual_timer_.now() + 50 * kj::MILLISECONDS);
      one_turn();
    }
  }

  std::uint64_t dialled_ = 0;
  // It fails the handshake, which shows that a worker has seen it.
  const std::string garbage_ = std::string("\x16\x03\x01\x00\x04garb", 9);
};

TEST_F(QueuedHandshakes, OutlastTheTimeout_WhileTheyWaitForTheirTurn) {
  start_with(milliseconds(200));
  std::vector<Own> stalled;
  stalled.push_back(stall());
  client_ = send_hello(garbage_);
  while (stalled.size() < 4) stalled.push_back(stall());  // newer, so they go first
  pass(milliseconds(400));
  EXPECT_EQ(logged_, "");
  run_until([&] { return pass(milliseconds(50)), !logged_.empty(); });
}

TEST_F(QueuedHandshakes, EvictAStalledOne_ButNoneThatIsOnlySlow) {
  start_with({});
  Own stalled = stall();
  client_ = send_hello(garbage_);
  pass(HandshakeWorkers::kStalledAfter - milliseconds(100));
  EXPECT_EQ(acceptor_->stats().refused, 0u);
  pass(milliseconds(300));
  run_until([&] { return !logged_.empty(); });
  EXPECT_EQ(acceptor_->stats().refused, 1u);
}

TEST_F(QueuedHandshakes, EvictOneWithoutAWholeHello_AtOnce) {
  start_with({});
  Own stalled = send_hello("\x16");
  client_ = send_hello(garbage_);
  run_until([&] { return !logged_.empty(); });
  EXPECT_EQ(read(*stalled, 1), "");
}

TEST_F(QueuedHandshakes, WhoseClientHasGivenUp_CostNothing) {
  start_with({});
  Own stalled = stall();
  send_hello(garbage_);
  pass(milliseconds(50));
  stalled->shutdownWrite();
  run_until([&] { return acceptor_->connections() == 0; });
  EXPECT_EQ(logged_, "");
}

TEST_F(TlsTest, ManyHandshakes_CompleteOnSeveralThreads) {
  constexpr std::size_t kClients = 60;
  start(authority_.issue(), {.timeout = {},
                             .tls = {.client_certificates = ClientCertificates::kRequired,
                                     .handshakes = {.threads = 3}}});
  auto network = tls_network(loop_.network(), *TlsContext::load(authority_.issue({.name = "app"})));
  auto address = network->parseAddress("127.0.0.1", port_).wait(scope());
  const auto greet = [](Own stream) {
    auto written = stream->write("!", 1);
    return written.then([stream = kj::mv(stream)]() mutable { return kj::mv(stream); });
  };
  std::deque<kj::Promise<Own>> clients;
  while (clients.size() < kClients) {
    clients.push_back(address->connect().then(greet).eagerlyEvaluate(nullptr));
  }
  run_until([&] { return arrivals_.size() == kClients; });
  for (const Arrival& each : arrivals_) EXPECT_EQ(each.remote.certificate->common_name, "app");
}

TEST_F(TlsTest, OtherStreamTypes_GetTheirFirstByteBack) {
  start(std::nullopt);
  auto pipe = kj::newTwoWayPipe();
  acceptor_->add(kj::mv(pipe.ends[0]));
  auto writing = pipe.ends[1]->write("GET /", 5);
  run_until([&] { return !arrivals_.empty(); });
  EXPECT_EQ(arrivals_[0].start, "G");
  EXPECT_EQ(read(*arrivals_[0].stream, 5), "GET /");
}

}  // namespace
}  // namespace coord::rpc
