// Log lines and error messages about unreachable peers.
#include "service/membership/peer_health.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <kj/debug.h>
#include "schema/rpc/loop.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/net/text_network.h"

namespace coord::service {
namespace {

using testing::HasSubstr;

constexpr MemberId kFirst{1};
constexpr MemberId kSecond{2};
constexpr MemberId kThird{3};
constexpr const char* kRefused = "Connection refused";

class PeerHealthTest : public testing::Test {
 protected:
  PeerHealthTest() {
    peers_.set_members({{kFirst, "h:1"}, {kSecond, "h:2"}, {kThird, "h:3"}});
    configuration_.voters = {kFirst, kSecond, kThird};
  }
  std::vector<std::string> lines() {
    std::vector<std::string> texts;
    for (const PeerHealth::Line& line : peers_.take_lines(now_)) texts.push_back(line.text);
    return texts;
  }
  void misbehave(MemberId peer, const std::string& what) {
    peers_.protocol_error(now_, peer, make_error(ErrorCode::kInvalidArgument, "{}", what));
  }
  void fail(MemberId peer, const std::string& why = kRefused) { peers_.failed(now_, peer, why); }

  Instant now_{seconds(1000)};
  PeerHealth peers_{kFirst, [](MemberId id) { return fmt::format("n{}", id); }};
  raft::Configuration configuration_;
};

using Lines = std::vector<std::string>;

TEST_F(PeerHealthTest, OutageAndRecovery_AreLoggedOnceEach) {
  peers_.reached(kSecond);
  EXPECT_EQ(lines(), Lines{});
  fail(kSecond);
  now_ += PeerHealth::kGrace;
  EXPECT_EQ(lines(), Lines{"n2 (h:2) cannot be reached: Connection refused"});
  for (int i = 0; i < 100; ++i) {
    now_ += seconds(60);
    fail(kSecond);
    EXPECT_EQ(lines(), Lines{});
  }
  peers_.reached(kSecond);
  EXPECT_EQ(lines(), Lines{"n2 (h:2) is back"});
  EXPECT_EQ(lines(), Lines{});
}

TEST_F(PeerHealthTest, FirstConnection_IsNotLoggedAsAReturn) {
  fail(kSecond);
  now_ += PeerHealth::kGrace;
  EXPECT_EQ(lines().size(), 1u);
  peers_.reached(kSecond);
  EXPECT_EQ(lines(), Lines{"n2 (h:2) can be reached now"});
}

TEST_F(PeerHealthTest, ShortOutage_IsNotLogged) {
  peers_.reached(kSecond);
  fail(kSecond);
  now_ += PeerHealth::kGrace - milliseconds(1);
  EXPECT_EQ(lines(), Lines{});
  peers_.reached(kSecond);
  now_ += seconds(60);
  EXPECT_EQ(lines(), Lines{});
}

TEST_F(PeerHealthTest, NewCause_IsLogged_WhenItLasts) {
  fail(kSecond);
  now_ += PeerHealth::kGrace;
  lines();
  fail(kSecond, "No route to host");
  EXPECT_EQ(lines(), Lines{});
  now_ += PeerHealth::kGrace;
  EXPECT_EQ(lines(), Lines{"n2 (h:2) still cannot be reached: No route to host"});
}

TEST_F(PeerHealthTest, AlternatingCauses_AreLoggedOnceEach_AndDoNotHideTheRecovery) {
  peers_.reached(kSecond);
  std::size_t logged = 0;
  for (int i = 0; i < 50; ++i) {
    fail(kSecond, i % 2 == 0 ? "timed out" : "No route to host");
    now_ += 2 * PeerHealth::kGrace;
    logged += lines().size();
  }
  EXPECT_EQ(logged, 2u);
  peers_.reached(kSecond);
  EXPECT_EQ(lines(), Lines{"n2 (h:2) is back"});
  fail(kSecond, "timed out");
  now_ += PeerHealth::kGrace;
  EXPECT_EQ(lines(), Lines{"n2 (h:2) cannot be reached: timed out"});
}

TEST_F(PeerHealthTest, EverNewCauses_AreLoggedUpToALimit) {
  std::size_t logged = 0;
  for (int i = 0; i < 50; ++i) {
    fail(kSecond, fmt::format("cause {}", i));
    now_ += PeerHealth::kLinesWindow;
    logged += lines().size();
  }
  EXPECT_EQ(logged, PeerHealth::kCausesMax);
}

TEST_F(PeerHealthTest, FlappingPeer_IsRateLimited_AndItsFinalStateIsLogged) {
  std::size_t logged = 0;
  const Instant begin = now_;
  while (now_ - begin < PeerHealth::kLinesWindow) {
    fail(kSecond);
    now_ += PeerHealth::kGrace;
    logged += lines().size();
    peers_.reached(kSecond);
    now_ += seconds(1);
    logged += lines().size();
  }
  EXPECT_LE(logged, 2 * PeerHealth::kLinesMax);
  fail(kSecond);
  now_ += 2 * PeerHealth::kLinesWindow;
  EXPECT_EQ(lines(), Lines{"n2 (h:2) cannot be reached: Connection refused"});
}

TEST_F(PeerHealthTest, ProtocolErrors_AreRateLimitedPerPeer) {
  for (std::uint64_t id = 10; id < 1000; ++id) misbehave(MemberId(id), "nonsense");
  EXPECT_EQ(lines().size(), PeerHealth::kLinesMax);
  for (int i = 0; i < 1000; ++i) misbehave(kSecond, "nonsense");
  EXPECT_EQ(lines(), Lines{"n2: nonsense"});
  for (int i = 0; i < 1000; ++i) misbehave(kSecond, fmt::format("nonsense {}", i));
  EXPECT_EQ(lines().size(), PeerHealth::kLinesMax - 1);
}

TEST_F(PeerHealthTest, RepeatedErrorOfANonMember_IsLoggedOnce) {
  for (int i = 0; i < 5; ++i) misbehave(MemberId(9), "nonsense");
  EXPECT_EQ(lines(), Lines{"n9: nonsense"});
}

TEST_F(PeerHealthTest, TextFromAPeer_IsEscapedAndTruncated) {
  misbehave(kSecond, "a\nb\x1b[2J" + std::string(1'000'000, 'x'));
  const Lines logged = lines();
  ASSERT_EQ(logged.size(), 1u);
  EXPECT_THAT(logged[0], HasSubstr("a\\nb\\x1b[2J"));
  EXPECT_LT(logged[0].size(), 2000u);
}

TEST_F(PeerHealthTest, NoLeaderMessage_NamesMissingPeersWithAddressAndCause) {
  fail(kSecond);
  fail(kThird, "timed out");
  EXPECT_EQ(peers_.why_no_leader(configuration_),
            "no leader is known: a majority of the members is out of reach: n2 at h:2: Connection "
            "refused; n3 at h:3: timed out");
  peers_.reached(kSecond);
  EXPECT_EQ(peers_.why_no_leader(configuration_),
            "no leader is known: none has been elected yet; out of reach: n3 at h:3: timed "
            "out");
  peers_.set_wait_reason(kSecond, "the first start waits for n3 at h:3");
  EXPECT_THAT(peers_.why_no_leader(configuration_),
              HasSubstr("; n2 reports: the first start waits for n3 at h:3"));
}

TEST_F(PeerHealthTest, RemovedMember_IsNotLogged) {
  fail(kSecond);
  peers_.set_members({{kFirst, "h:1"}, {kThird, "h:3"}});
  now_ += PeerHealth::kGrace;
  EXPECT_EQ(lines(), Lines{});
}

class DialFailureMessage : public testing::Test {
 protected:
  DialFailureMessage() {
    for (std::uint64_t id = 1; id <= 3; ++id) {
      self_.add_initial(MemberId(id), fmt::format("n{}", id), fmt::format("h:{}", id));
    }
  }
  std::string of(const raft::Identification& found) const {
    return explain({.error = make_error(ErrorCode::kWrongCluster, "no"), .found = found}, self_,
                   self_.cluster, "n2");
  }

  Identity self_{.cluster = ClusterId(7), .member = kFirst, .name = "n1", .incarnation = {}};
  raft::Identification found_{.cluster = ClusterId(8),
                              .member = kSecond,
                              .name = "n2",
                              .incarnation = {},
                              .version = {},
                              .client_address = {}};
};

TEST_F(DialFailureMessage, ShowsTheDifference_WhenMemberListsDiffer) {
  found_.initial_cluster = "n1=h:1,n2=h:2,n3=h:33";
  EXPECT_EQ(
      of(found_),
      "it was started with a different --initial-cluster than this member: n3=h:33 instead of "
      "n3=h:3");
}

TEST_F(DialFailureMessage, NamesTheRestore_WhenMemberListsAreEqual) {
  found_.initial_cluster = "n1=h:1,n2=h:2,n3=h:3";
  EXPECT_THAT(of(found_), HasSubstr("left from an earlier cluster, or was restored from a backup"));
  found_.cluster = ClusterId();
  EXPECT_THAT(of(found_), HasSubstr("not the same backup"));
}

TEST_F(DialFailureMessage, NamesTheMemberThatAnswered) {
  found_.cluster = self_.cluster;
  found_.name = "n3";
  EXPECT_EQ(of(found_), "n3 answers there, not n2");
}

TEST_F(DialFailureMessage, SuggestsAMissingList_WhenThePeerIsAlone) {
  found_.initial_cluster = "n2=h:2";
  EXPECT_THAT(of(found_), HasSubstr("was --initial-cluster forgotten there?"));
  EXPECT_THAT(of(found_), HasSubstr("restored to replace this cluster, keep its data"));
}

TEST_F(DialFailureMessage, IsGeneric_WhenThePeerHasJoinedLater) {
  EXPECT_EQ(of(found_), "it belongs to another cluster");
}

// Resolves every name to the same address.
class HostsFile final : public rpc::TextNetwork {
 public:
  explicit HostsFile(std::string address) : address_(std::move(address)) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr, kj::uint) override {
    return address_of({.text = address_, .connect = {}});
  }

 private:
  std::string address_;
};

TEST(LoopbackAddresses, GiveAWarning_WhenAPeerIsOnAnotherMachine) {
  rpc::Loop loop;
  const auto check = [&loop](const std::string& other, const std::string& bound) {
    HostsFile names(other);
    return check_loopback_listener(names, "h1:4702", bound, {"h2:4702"})
        .promise()
        .wait(loop.wait_scope());
  };
  const std::string warning = check("10.0.0.2:4702", "127.0.1.1:4702");
  EXPECT_NE(warning.find("127.0.1.1:4702"), std::string::npos) << warning;
  EXPECT_NE(warning.find("h1:4702 resolves to it"), std::string::npos) << warning;
  EXPECT_NE(check("10.0.0.2:4702,127.0.0.1:4702", "[::1]:4702"), "");
  EXPECT_EQ(check("127.0.0.1:4703", "127.0.1.1:4702"), "") << "all on one machine";
  EXPECT_EQ(check("10.0.0.2:4702", "10.0.0.1:4702"), "");
}

TEST(LoopbackAddresses, BoundAddress_IsNumeric_WhenListeningOnAName) {
  rpc::Loop loop;
  auto listener = rpc::listen(loop, "localhost:0");
  ASSERT_TRUE(listener.ok());
  EXPECT_EQ(bound_address(*listener->receiver), "127.0.0.1:" + std::to_string(listener->port));
}

}  // namespace
}  // namespace coord::service
