// How a member reacts to removal, stale data, and claims that it belongs to another cluster.
#include "service/membership/local_membership.h"

#include <gtest/gtest.h>
#include <kj/async.h>
#include <kj/timer.h>

#include "tests/service/state/machine.h"
#include "tests/service/store/fixture.h"
#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

constexpr MemberId kSelf{1};
constexpr ClusterId kOther{78};

raft::Configuration configuration_of(std::vector<MemberId> voters) {
  raft::Configuration configuration;
  for (const MemberId id : voters) {
    configuration.voters.push_back(id);
    configuration.addresses.emplace(id, "127.0.0.1:1");
  }
  return configuration;
}

// A cluster of one on its first start.
class NewClusterOfOne : public testing::Test {
 protected:
  explicit NewClusterOfOne(int starts = 1) : membership_(make(starts)) {
    membership_.begin(configuration_of({kSelf}));
  }
  ~NewClusterOfOne() noexcept override {}

  LocalMembership make(int starts) {
    Identity identity{.cluster = ClusterId(77), .member = kSelf, .name = "n1", .incarnation = {}};
    identity.add_initial(kSelf, "n1", "127.0.0.1:1");
    for (int i = 0; i < starts; ++i) {
      data_.reset();
      data_.emplace(DataDirectory::open(directory_.path(), identity).value());
    }
    return LocalMembership(*data_, identity, {.peer_address = "127.0.0.1:1"}, machine_.state(),
                           timer_, disk_,
                           {.peers = [](const auto&) {},
                            .survey = {},
                            .settled = {},
                            .other_voters = [](const auto&) {},
                            .ended = [this](const Error& error) { ended_ = error; },
                            .failed = [](const Error& error) { ADD_FAILURE() << error.message; },
                            .describe = [](MemberId) { return "somebody"; }});
  }
  void claim() {
    membership_.dialled_by_other_cluster(kOther, "127.0.0.1:2");
    pass();
  }
  void pass() {
    timer_.advanceTo(timer_.now() + 1 * kj::SECONDS);
    scope_.poll();
  }
  bool marked_damaged() const { return std::filesystem::exists(directory_.path() / "damaged"); }
  bool marked() const { return std::filesystem::exists(directory_.path() / "removed"); }

  const test::TemporaryDirectory directory_;
  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  Machine machine_;
  test::PostedLoop queue_;
  Worker disk_{queue_.post()};
  std::optional<DataDirectory> data_;
  std::optional<Error> ended_;
  LocalMembership membership_;
};

// The same on its second start.
class RestartedClusterOfOne : public NewClusterOfOne {
 protected:
  RestartedClusterOfOne() : NewClusterOfOne(2) {}
};

TEST_F(NewClusterOfOne, ShutsDown_WhenEmptyAndClaimedByAnotherCluster) {
  claim();
  ASSERT_TRUE(ended_);
  EXPECT_EQ(ended_->code, ErrorCode::kWrongIncarnation);
  EXPECT_TRUE(marked());
}

TEST_F(NewClusterOfOne, ShutsDown_WhenClaimedAfterItHasLeftRevisionZeroByItself) {
  machine_.apply(commands::raise_level(3));
  ASSERT_EQ(machine_.state().revision(), Revision(1));
  claim();
  EXPECT_TRUE(ended_);
}

TEST_F(NewClusterOfOne, Raise_IsNotApplied_BeforeTheDirectoryIsMarked) {
  std::vector<raft::Entry> entries(2);
  entries[0].type = raft::EntryType::kNoop;
  entries[1].type = raft::EntryType::kCommand;
  entries[1].payload = commands::encode(commands::raise_level(kFeatureLevel), 1);
  EXPECT_EQ(membership_.until_unmarked_raise(entries).size(), 1u);
  while (membership_.is_marking_raise()) queue_.run_one();
  EXPECT_EQ(membership_.until_unmarked_raise(entries).size(), 2u);
}

TEST_F(RestartedClusterOfOne, ShutsDown_OnlyWhenAMajorityKnowsAnotherDisk) {
  membership_.on_fact(
      raft::ConfigurationChanged{Index(2), configuration_of({kSelf, MemberId(2), MemberId(3)})});
  const Error other_disk = make_error(ErrorCode::kWrongIncarnation, "another disk");
  membership_.refused(MemberId(2), other_disk);
  membership_.refused(MemberId(2), other_disk);
  pass();
  EXPECT_FALSE(ended_);
  membership_.refused(MemberId(3), other_disk);
  pass();
  EXPECT_TRUE(ended_);
}

TEST_F(NewClusterOfOne, Removal_WritesTheMarkerAndShutsDown_AfterADelay) {
  membership_.on_fact(raft::Removed{Index(2)});
  scope_.poll();
  EXPECT_FALSE(marked()) << "the directory may be being emptied";
  EXPECT_FALSE(ended_) << "pending responses must be sent first";
  pass();
  queue_.run_one();
  pass();
  EXPECT_TRUE(marked());
  ASSERT_TRUE(ended_);
  EXPECT_EQ(ended_->code, ErrorCode::kMemberRemoved);
}

TEST_F(NewClusterOfOne, MarksDataDamagedAndShutsDown_WhenItIsAnOlderCopy) {
  membership_.on_fact(raft::EntriesForgotten{Index(62), {Term(3), Index(50)}});
  queue_.run_one();
  scope_.poll();
  pass();
  EXPECT_TRUE(marked_damaged());
  EXPECT_FALSE(marked());
  ASSERT_TRUE(ended_);
  EXPECT_EQ(ended_->code, ErrorCode::kCorrupt);
  EXPECT_NE(ended_->message.find(directory_.path().string()), std::string::npos);
  EXPECT_NE(
      ended_->message.find("ends with entry 50, and this member, n1, had acknowledged entries "
                           "up to 62"),
      std::string::npos)
      << ended_->message;
}

TEST_F(NewClusterOfOne, MarksDataDamagedAndShutsDown_WhenTheClusterLostItsEntries) {
  membership_.on_fact(raft::StateContradicted{{Term(9), Index(51)}, {Term(3), Index(62)}});
  queue_.run_one();
  scope_.poll();
  pass();
  EXPECT_TRUE(marked_damaged());
  ASSERT_TRUE(ended_);
  EXPECT_EQ(ended_->code, ErrorCode::kCorrupt);
}

TEST_F(RestartedClusterOfOne, IgnoresClaims_EvenWhenEmpty) {
  claim();
  EXPECT_FALSE(ended_);
  EXPECT_FALSE(marked());
}

TEST_F(NewClusterOfOne, AcceptsANewMember_OnceItsIncarnationIsDurable) {
  const MemberId other(2);
  ASSERT_TRUE(membership_.admit({other, Incarnation(7)}).promise().wait(scope_).ok());
  EXPECT_TRUE(membership_.accepts_from(other));
  membership_.on_fact(raft::ConfigurationChanged{Index(2), configuration_of({kSelf, other})});
  EXPECT_FALSE(membership_.accepts_from(other));
  queue_.run_one();
  EXPECT_TRUE(membership_.accepts_from(other));
}

TEST_F(NewClusterOfOne, RejectsAPeer_WhenItIsRemovedDuringTheHandshake) {
  const MemberId other(2);
  const auto both = configuration_of({kSelf, other});
  membership_.on_fact(raft::ConfigurationChanged{Index(2), both});
  auto admission = membership_.admit({other, Incarnation(7)}).promise();
  machine_.state().apply(machine_.next_configuration(both), nullptr);
  machine_.state().apply(machine_.next_configuration(configuration_of({kSelf})), nullptr);
  queue_.run_one();
  EXPECT_EQ(admission.wait(scope_).error().code, ErrorCode::kMemberRemoved);
}

TEST_F(NewClusterOfOne, IgnoresClaims_WhenItHasKeys) {
  machine_.write(commands::put("k", "v"));
  claim();
  EXPECT_FALSE(ended_);
  EXPECT_FALSE(marked());
}

TEST_F(NewClusterOfOne, IgnoresClaims_WhenItHasALease) {
  machine_.write(commands::grant(1, {.ttl_ms = 60'000}));
  claim();
  EXPECT_FALSE(ended_);
  EXPECT_FALSE(marked());
}

TEST_F(NewClusterOfOne, IgnoresClaims_WhenItHasGrown) {
  membership_.on_fact(raft::ConfigurationChanged{Index(2), configuration_of({kSelf, MemberId(2)})});
  claim();
  EXPECT_FALSE(ended_);
  EXPECT_FALSE(marked());
}

TEST_F(NewClusterOfOne, IgnoresClaims_WhenItHasGrownAndShrunk) {
  machine_.state().apply(machine_.next_configuration(configuration_of({kSelf})), nullptr);
  claim();
  EXPECT_FALSE(ended_);
  EXPECT_FALSE(marked());
}

}  // namespace
}  // namespace coord::service
