// Digest comparison: when a mismatch is reported, and when a member must stop.
#include "service/replica/digest_checker.h"

#include <gtest/gtest.h>

#include <optional>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

constexpr MemberId kSecond{2};
constexpr MemberId kThird{3};

StatePosition at(std::uint64_t index, std::uint64_t digest) {
  return {.applied = {.term = Term(1), .index = Index(index)}, .digest = digest};
}

TEST(DigestHistory, Samples_AreAtTheSameIndexesOnEveryMember) {
  DigestHistory history;
  constexpr std::uint64_t kEntries = 100 * DigestHistory::kLongInterval;
  for (std::uint64_t i = 1; i <= kEntries; ++i) history.record(at(i, i * 3));
  EXPECT_EQ(history.at(Index(kEntries)), kEntries * 3);
  EXPECT_EQ(history.at(Index(kEntries - DigestHistory::kInterval)),
            (kEntries - DigestHistory::kInterval) * 3);
  EXPECT_EQ(history.at(Index(kEntries - 1)), std::nullopt);
  EXPECT_EQ(history.at(Index(kEntries - 60 * DigestHistory::kLongInterval)),
            (kEntries - 60 * DigestHistory::kLongInterval) * 3);
  EXPECT_EQ(history.at(Index(DigestHistory::kLongInterval)), std::nullopt) << "too long ago";
  EXPECT_LE(history.all().size(), 2 * DigestHistory::kKept);
}

class FakeMember final : public schema::Forward::Server {
 public:
  explicit FakeMember(DigestHistory history) : history_(std::move(history)) {}
  kj::Promise<void> digests(DigestsContext call) override {
    if (hangs) return kj::NEVER_DONE;
    EXPECT_EQ(call.getParams().getFormat(), kDigestFormat);
    call.getResults().setFormat(format);
    const auto all = history_.all();
    auto list = call.getResults().initDigests(static_cast<unsigned>(all.size()));
    unsigned next = 0;
    for (const auto& [index, digest] : all) {
      list[next].setIndex(index.value());
      list[next++].setDigest(digest);
    }
    return kj::READY_NOW;
  }
  bool hangs = false;
  std::uint16_t format = kDigestFormat;

 private:
  DigestHistory history_;
};

class DigestCheckerTest : public testing::Test {
 protected:
  ~DigestCheckerTest() noexcept override {}

  static DigestHistory trail_to(std::uint64_t last, std::uint64_t spoilt_from = UINT64_MAX) {
    DigestHistory history;
    for (std::uint64_t i = 1; i <= last; ++i) history.record(at(i, i >= spoilt_from ? i + 1 : i));
    return history;
  }

  FakeMember& add(MemberId id, DigestHistory history) {
    auto member = kj::heap<FakeMember>(std::move(history));
    FakeMember& added = *member;
    members_.emplace(id, schema::Forward::Client(kj::mv(member)));
    return added;
  }

  void watch(DigestHistory own) {
    own_ = std::move(own);
    watch_.emplace(
        own_, timer_,
        [this](MemberId id) -> kj::Maybe<capnp::Capability::Client> {
          const auto found = members_.find(id);
          if (found == members_.end()) return nullptr;
          return capnp::Capability::Client(found->second);
        },
        DigestChecker::Handlers{.differs = [this](MemberId, const Error&) { ++differs_; },
                                .outvoted = [this](const Error&) { ++outvoted_; }});
    watch_->set_others({kSecond, kThird});
  }

  void pass(milliseconds time) {
    for (milliseconds passed{0}; passed < time; passed += milliseconds(100)) {
      now_ = now_ + 100 * kj::MILLISECONDS;
      timer_.advanceTo(now_);
      for (int i = 0; i < 20; ++i) kj::evalLater([] {}).wait(scope_);
    }
  }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimePoint now_ = kj::origin<kj::TimePoint>();
  kj::TimerImpl timer_{now_};
  DigestHistory own_;
  std::map<MemberId, schema::Forward::Client> members_;
  int differs_ = 0;
  int outvoted_ = 0;
  std::optional<DigestChecker> watch_;
};

TEST_F(DigestCheckerTest, EqualStates_ReportNothing_EvenWhenAPeerLags) {
  add(kSecond, trail_to(1000));
  add(kThird, trail_to(300));
  watch(trail_to(900));
  pass(milliseconds(5000));
  EXPECT_EQ(differs_, 0);
}

TEST_F(DigestCheckerTest, OneDifferingPeer_IsReported_ButDoesNotOutvote) {
  add(kSecond, trail_to(1000, 500));
  add(kThird, trail_to(1000));
  watch(trail_to(900));
  pass(milliseconds(3500));
  EXPECT_GE(differs_, 3);
  EXPECT_EQ(outvoted_, 0);
}

TEST_F(DigestCheckerTest, DifferingMajority_OutvotesThisMember) {
  add(kSecond, trail_to(1000));
  add(kThird, trail_to(2000));
  watch(trail_to(900, 500));
  pass(milliseconds(1500));
  EXPECT_EQ(outvoted_, 1);
}

TEST_F(DigestCheckerTest, Difference_IsNotSeen_UntilThePeerReachesIt) {
  add(kSecond, trail_to(400));
  add(kThird, trail_to(400));
  watch(trail_to(900, 500));
  pass(milliseconds(3000));
  EXPECT_EQ(differs_, 0);
}

TEST_F(DigestCheckerTest, UnresponsivePeer_DoesNotBlockOtherComparisons) {
  add(kSecond, trail_to(1000)).hangs = true;
  watch(trail_to(900, 500));
  pass(milliseconds(3000));
  EXPECT_EQ(differs_, 0);
  add(kThird, trail_to(1000));
  pass(milliseconds(3000));
  EXPECT_GE(differs_, 1);
  EXPECT_EQ(outvoted_, 0) << "one peer is not a majority";
}

TEST_F(DigestCheckerTest, DigestsOfAnotherFormat_AreIgnored) {
  add(kSecond, trail_to(1000)).format = 0;
  add(kThird, trail_to(1000)).format = kDigestFormat + 1;
  watch(trail_to(900, 500));
  pass(milliseconds(3000));
  EXPECT_EQ(differs_, 0);
  EXPECT_EQ(outvoted_, 0);
}

TEST(DigestCall, Member_ReturnsItsRecentDigests) {
  TestCluster cluster(3);
  auto& leader = cluster.leader();
  const std::uint64_t wanted = 3 * DigestHistory::kInterval;
  while (leader.state().position().applied.index.value() < wanted) {
    auto request = leader.kv().writeRequest();
    auto put = request.initWrites(1)[0].initPut();
    put.setKey(kj::StringPtr("k").asBytes());
    cluster.wait(request.send());
  }
  cluster.run(milliseconds(500));
  std::vector<std::uint64_t> digests;
  for (std::size_t number = 1; number <= 3; ++number) {
    auto request = cluster.member(number).forward().digestsRequest();
    // A request for another format gets none.
    EXPECT_EQ(cluster.wait(request.send()).getDigests().size(), 0u);
    request = cluster.member(number).forward().digestsRequest();
    request.setFormat(kDigestFormat);
    const auto answer = cluster.wait(request.send());
    EXPECT_EQ(answer.getFormat(), kDigestFormat);
    ASSERT_GE(answer.getDigests().size(), 3u);
    EXPECT_EQ(answer.getDigests()[2].getIndex(), wanted);
    digests.push_back(answer.getDigests()[2].getDigest());
  }
  EXPECT_EQ(digests[0], digests[1]);
  EXPECT_EQ(digests[0], digests[2]);
  EXPECT_NE(digests[0], 0u);
}

}  // namespace
}  // namespace coord::service
