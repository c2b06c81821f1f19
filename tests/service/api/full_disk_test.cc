// Which writes are rejected when disks are full, and which disks count.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

using testing::HasSubstr;

const std::optional<ErrorCode> kDone;
SpaceStatus full() {
  SpaceStatus space_status;
  space_status.amount = SpaceStatus::Amount::kNone;
  space_status.reason = "the disk of n1 is full";
  space_status.delete_bytes_max = SpaceStatus::kDeleteBytesMin;
  return space_status;
}

class FullDisk : public testing::Test {
 protected:
  using Code = std::optional<ErrorCode>;

  template <class Fill>
  Code code_of(Fill fill) {
    const auto response = cluster_.wait(send_writes(cluster_.leader().kv(), {fill}));
    EXPECT_FALSE(response.hasFailure()) << response.getFailure().getMessage().cStr();
    const auto result = response.getResults()[0];
    if (!result.isFailure()) return kDone;
    message_ = result.getFailure().getMessage().cStr();
    EXPECT_EQ(result.getFailure().getOutcome(), schema::Outcome::NOT_APPLIED);
    return static_cast<ErrorCode>(result.getFailure().getCode());
  }
  Code put(const std::string& key, const std::string& value = "v") {
    return code_of([&](schema::Write::Builder write) { fill_put(write, key, value); });
  }
  Code del(const std::string& prefix) {
    return code_of([&](schema::Write::Builder write) {
      auto range = write.initDelete().initRange();
      range.setBegin(bytes(prefix));
      range.setPrefix();
    });
  }
  Code transact(bool puts) {
    return code_of([&](schema::Write::Builder write) {
      auto operation = write.initTxn().initElse(1)[0];
      if (puts) {
        operation.initPut().setKey(bytes("k"));
      } else {
        operation.initDelete().initRange().setBegin(bytes("k"));
      }
    });
  }
  void fill_disk(std::size_t member) { cluster_.member(member).space_status = full(); }
  // The leader polls the other members' disks once a second.
  void let_it_be_known() { cluster_.run(milliseconds(2500)); }

  TestCluster cluster_{3};
  std::string message_;
};

TEST_F(FullDisk, Leader_RejectsNewData_AndAcceptsWritesThatFreeSpace) {
  TestMember& leader = cluster_.leader();
  ASSERT_EQ(put("k"), kDone);
  const auto grant = [](bool session) {
    return [=](schema::Write::Builder write) {
      fill_grant(write, session ? 8 : 7, 60'000);
      write.getLeaseGrant().setSession(session);
    };
  };
  const auto lock = [](schema::Write::Builder write) { fill_acquire(write, "l", 7, false); };
  ASSERT_EQ(code_of(grant(false)), kDone);
  ASSERT_EQ(code_of(lock), kDone);
  leader.space_status = full();
  EXPECT_EQ(put("k"), ErrorCode::kStorageFull);
  EXPECT_THAT(message_, HasSubstr(full().reason));
  EXPECT_EQ(transact(true), ErrorCode::kStorageFull);
  EXPECT_EQ(code_of(grant(false)), ErrorCode::kStorageFull);
  EXPECT_EQ(code_of(lock), ErrorCode::kStorageFull);

  EXPECT_EQ(code_of(grant(true)), kDone) << "clients need a session even to delete";
  EXPECT_EQ(transact(false), kDone);
  EXPECT_EQ(del("k"), kDone);
  EXPECT_EQ(code_of([](schema::Write::Builder write) { write.setLeaseRevoke(7); }), kDone);
  leader.space_status = {};
  EXPECT_EQ(put("k"), kDone);
}

TEST_F(FullDisk, CallWithAPutAndADelete_RejectsOnlyThePut) {
  cluster_.leader().space_status = full();
  auto request = cluster_.leader().kv().writeRequest();
  auto writes = request.initWrites(2);
  fill_put(writes[0], "k", "v");
  writes[1].initDelete().initRange().setBegin(bytes("k"));
  const auto response = cluster_.wait(request.send());
  EXPECT_TRUE(response.getResults()[0].isFailure());
  EXPECT_TRUE(response.getResults()[1].isDelete());
}

TEST_F(FullDisk, LargeDelete_IsAccepted) {
  for (char c = 'a'; c < 'g'; ++c) ASSERT_EQ(put({'k', c}, std::string(1'000'000, 'v')), kDone);
  cluster_.leader().space_status = full();
  EXPECT_EQ(del("k"), kDone);
}

TEST_F(FullDisk, DeleteOfManyKeys_WaitsForRoom_ButOneOfFewDoesNot) {
  TestMember& leader = cluster_.leader();
  for (int i = 0; i < 8; ++i) ASSERT_EQ(put("history", std::string(1'000'000, 'v')), kDone);
  for (std::size_t i = 0; i < DeleteFinisher::kManyKeys; ++i)
    ASSERT_EQ(put("k/" + std::to_string(i)), kDone);
  leader.space_status = full();
  leader.applier().limit_deletes(full().delete_bytes_max);
  ASSERT_FALSE(leader.api().finisher.has_room());
  const auto response =
      cluster_.wait(send_writes(leader.kv(), {commands::erase(commands::prefix("k/"))}, 200));
  EXPECT_EQ(static_cast<ErrorCode>(response.getFailure().getCode()), ErrorCode::kOverloaded);
  EXPECT_EQ(del("k/0"), kDone);
}

TEST_F(FullDisk, Deletes_Wait_WhileHistoryIsCompacted) {
  SpaceStatus& space_status = cluster_.leader().space_status;
  space_status = full();
  space_status.deletes_wait = true;
  const auto send = [&] {
    auto request = cluster_.leader().kv().writeRequest();
    request.setDeadlineMs(1000);
    request.initWrites(1)[0].initDelete().initRange().setBegin(bytes("k"));
    return request.send();
  };
  const auto response = cluster_.wait(send());
  EXPECT_EQ(static_cast<ErrorCode>(response.getFailure().getCode()), ErrorCode::kOverloaded);
  EXPECT_GT(response.getFailure().getRetryAfterMs(), 0u);
  auto waiting = send();
  cluster_.run(milliseconds(500));
  space_status.deletes_wait = false;
  EXPECT_FALSE(cluster_.wait(kj::mv(waiting)).hasFailure());
}

TEST_F(FullDisk, Writes_AreRejected_ForTwoFullFollowersButNotOne) {
  const std::size_t leader = cluster_.leader().id().value();
  fill_disk(leader % 3 + 1);
  let_it_be_known();
  EXPECT_EQ(put("k"), kDone);
  fill_disk((leader + 1) % 3 + 1);
  let_it_be_known();
  EXPECT_EQ(put("k"), ErrorCode::kStorageFull);
  EXPECT_THAT(message_, HasSubstr(full().reason));
  cluster_.member(leader % 3 + 1).space_status = {};
  let_it_be_known();
  EXPECT_EQ(put("k"), kDone);
}

TEST_F(FullDisk, Writes_AreRejected_WhenTheOnlyReachableFollowerIsFull) {
  const std::size_t leader = cluster_.leader().id().value();
  fill_disk(leader % 3 + 1);
  cluster_.isolate(MemberId((leader + 1) % 3 + 1));
  let_it_be_known();
  EXPECT_EQ(put("k"), ErrorCode::kStorageFull);
}

}  // namespace
}  // namespace coord::service
