#include "service/membership/incarnations.h"

#include <gtest/gtest.h>
#include <kj/async.h>

#include <fstream>
#include <memory>
#include <optional>

#include "tests/service/store/fixture.h"
#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

constexpr MemberId kMember{2};
constexpr MemberId kNonMember{9};

class IncarnationsTest : public testing::Test {
 protected:
  ~IncarnationsTest() noexcept override {}

  std::unique_ptr<Incarnations> open() { return open(file_); }
  std::unique_ptr<Incarnations> open(const std::filesystem::path& file) {
    const auto known = Incarnations::read(file);
    EXPECT_TRUE(known.ok()) << known.error().message;
    auto incarnations = std::make_unique<Incarnations>(
        file, *known, disk_, [this](const Error& error) { failed_ = error; });
    incarnations->set_members(members_);
    return incarnations;
  }
  // Runs the disk's completions until the call finishes.
  Status admit(Incarnations& incarnations, MemberId member, Incarnation incarnation) {
    auto admission = incarnations.admit(member, incarnation).promise();
    while (!admission.poll(scope_)) queue_.run_one();
    return admission.wait(scope_);
  }

  const test::TemporaryDirectory directory_;
  const std::filesystem::path file_ = directory_.path() / "met";
  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  test::PostedLoop queue_;
  Worker disk_{queue_.post()};
  std::optional<Error> failed_;
  raft::Configuration members_{
      .voters = {MemberId(1), kMember}, .outgoing = {}, .learners = {}, .addresses = {}};
};

TEST_F(IncarnationsTest, FirstIncarnation_IsKeptAcrossRestarts) {
  {
    const auto incarnations = open();
    EXPECT_TRUE(admit(*incarnations, kMember, Incarnation(7)).ok());
    EXPECT_TRUE(admit(*incarnations, kMember, Incarnation(7)).ok());
    EXPECT_EQ(admit(*incarnations, kMember, Incarnation(8)).error().code,
              ErrorCode::kWrongIncarnation);
  }
  const auto incarnations = open();
  EXPECT_EQ(admit(*incarnations, kMember, Incarnation(8)).error().code,
            ErrorCode::kWrongIncarnation);
  EXPECT_TRUE(admit(*incarnations, kMember, Incarnation(7)).ok());
  EXPECT_TRUE(queue_.empty()) << "it was written again";
}

TEST_F(IncarnationsTest, Record_IsDurableBeforeTheMemberIsAccepted) {
  const auto incarnations = open();
  auto admission = incarnations->admit(kMember, Incarnation(7)).promise();
  queue_.await_one();
  EXPECT_FALSE(admission.poll(scope_)) << "the write has not been reported yet";
  EXPECT_FALSE(incarnations->accepts_from(kMember));
  auto again = incarnations->admit(kMember, Incarnation(7)).promise();
  EXPECT_FALSE(again.poll(scope_)) << "a second handshake must wait too";
  EXPECT_FALSE(admit(*incarnations, kMember, Incarnation(8)).ok());
  queue_.run_one();
  EXPECT_TRUE(admission.wait(scope_).ok());
  EXPECT_TRUE(again.wait(scope_).ok());
  EXPECT_TRUE(incarnations->accepts_from(kMember));
  // A crash now.
  const auto after = open();
  EXPECT_FALSE(admit(*after, kMember, Incarnation(8)).ok());
}

TEST_F(IncarnationsTest, Record_GoesIntoTheNextWrite_WhenOneIsInProgress) {
  members_.learners = {MemberId(3), MemberId(4)};
  const auto incarnations = open();
  auto first = incarnations->admit(kMember, Incarnation(7)).promise();
  auto second = incarnations->admit(MemberId(3), Incarnation(7)).promise();
  auto third = incarnations->admit(MemberId(4), Incarnation(7)).promise();
  queue_.run_one();
  EXPECT_TRUE(first.wait(scope_).ok());
  EXPECT_FALSE(second.poll(scope_));
  EXPECT_FALSE(incarnations->accepts_from(MemberId(3)));
  queue_.run_one();
  EXPECT_TRUE(second.wait(scope_).ok());
  EXPECT_TRUE(third.wait(scope_).ok());
  EXPECT_EQ(*Incarnations::read(file_), (Incarnations::Known{{kMember, Incarnation(7)},
                                                             {MemberId(3), Incarnation(7)},
                                                             {MemberId(4), Incarnation(7)}}));
}

TEST_F(IncarnationsTest, NonMember_IsRecordedOnceItBecomesAMember) {
  const auto incarnations = open();
  EXPECT_TRUE(admit(*incarnations, kNonMember, Incarnation(7)).ok());
  EXPECT_TRUE(admit(*incarnations, kNonMember, Incarnation(8)).ok()) << "not binding yet";
  EXPECT_TRUE(incarnations->accepts_from(kNonMember));
  EXPECT_FALSE(std::filesystem::exists(file_));
  members_.learners = {kNonMember};
  incarnations->set_members(members_);
  EXPECT_FALSE(incarnations->accepts_from(kNonMember)) << "it is not on the disk yet";
  queue_.run_one();
  EXPECT_TRUE(incarnations->accepts_from(kNonMember));
  EXPECT_FALSE(admit(*incarnations, kNonMember, Incarnation(7)).ok());
  EXPECT_TRUE(admit(*incarnations, kNonMember, Incarnation(8)).ok());
  const auto after = open();
  EXPECT_FALSE(admit(*after, kNonMember, Incarnation(7)).ok());
}

TEST_F(IncarnationsTest, Messages_AreDropped_FromAnUnrecordedMember) {
  EXPECT_FALSE(open()->accepts_from(kMember));
}

TEST_F(IncarnationsTest, Record_IsKept_WhenTheMemberIsRemoved) {
  const auto incarnations = open();
  ASSERT_TRUE(admit(*incarnations, kMember, Incarnation(7)).ok());
  members_.voters = {MemberId(1)};
  incarnations->set_members(members_);
  EXPECT_FALSE(admit(*incarnations, kMember, Incarnation(8)).ok());
}

TEST_F(IncarnationsTest, DamagedFile_IsRefused) {
  ASSERT_TRUE(admit(*open(), kMember, Incarnation(7)).ok());
  std::ofstream(file_, std::ios::app) << "x";
  EXPECT_EQ(Incarnations::read(file_).error().code, ErrorCode::kCorrupt);
  std::ofstream(file_) << "";
  EXPECT_EQ(Incarnations::read(file_).error().code, ErrorCode::kCorrupt);
}

TEST_F(IncarnationsTest, WriteFailure_RejectsTheMember) {
  const auto incarnations = open(directory_.path() / "none" / "met");
  EXPECT_EQ(admit(*incarnations, kMember, Incarnation(7)).error().code, ErrorCode::kIo);
  ASSERT_TRUE(failed_);
  EXPECT_EQ(failed_->code, ErrorCode::kIo);
  EXPECT_FALSE(incarnations->accepts_from(kMember));
  EXPECT_EQ(admit(*incarnations, kMember, Incarnation(7)).error().code, ErrorCode::kIo)
      << "still not";
}

}  // namespace
}  // namespace coord::service
