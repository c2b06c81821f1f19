// Writes of one author that several clients send to a follower in one turn.
#include <capnp/any.h>
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <vector>

#include "service/state/command_reader.h"
#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

class MergedWrites : public ::testing::Test {
 protected:
  using Entries = std::vector<std::string>;

  MergedWrites() {
    // The follower learns that the cluster has no users.
    EXPECT_TRUE(cluster_.wait(follower_.api().read_index(seconds(5)).promise()).ok());
    cluster_.leader().applier().observe_proposals([this](const Bytes& bytes) {
      CommandReader reader(bytes);
      if (!reader.get().isWrites()) return;
      entries_.push_back(fmt::format("{} by {}", reader.get().getWrites().size(),
                                     reader.get().getAuthor().cStr()));
    });
  }
  ~MergedWrites() noexcept override {}

  schema::Kv::Client connect(const std::string& address) {
    TestClient& client = clients_.emplace_back(cluster_, follower_, ClientPeer{.address = address});
    EXPECT_EQ(client.log_in(), "ok");
    return client.services().getKv();
  }

  Entries entries_;
  TestCluster cluster_{3};
  TestMember& follower_ = cluster_.follower();
  std::deque<TestClient> clients_;
  schema::Kv::Client first_ = connect("a:1");
  schema::Kv::Client second_ = connect("a:2");
};

TEST_F(MergedWrites, OfOneAuthor_ShareAnEntry_AndKeepTheirOutcomes) {
  auto other_host = connect("b:1");
  auto two = send_writes(first_, {commands::put("k", "1"), commands::put("k", "2")});
  auto apart = send_writes(other_host, {commands::put("k", "3")});
  auto failing = send_writes(second_, {commands::in_session(99, 1, commands::put("k", "4"))});
  const auto applied = cluster_.wait(kj::mv(two));
  ASSERT_EQ(applied.getResults().size(), 2u);
  EXPECT_EQ(applied.getResults()[1].getRevision(), applied.getResults()[0].getRevision() + 1);
  const auto failed = cluster_.wait(kj::mv(failing));
  ASSERT_EQ(failed.getResults().size(), 1u);
  EXPECT_EQ(verdict_of(failed.getResults()[0].getFailure()), "sessionExpired");
  EXPECT_EQ(entries_, (Entries{"3 by (a)", "1 by (b)"}));
}

TEST_F(MergedWrites, OneThatCannotShare_KeepsItsPlace) {
  auto before = send_writes(first_, {commands::put("k", "1")});
  auto swap = send_writes(first_, {commands::cas_value("k", "1", "2")});
  auto after = send_writes(first_, {commands::put("k", "3")});
  EXPECT_TRUE(cluster_.wait(kj::mv(swap)).getResults()[0].getCompareAndSwap().getSucceeded());
  EXPECT_EQ(entries_.size(), 3u);
}

TEST_F(MergedWrites, OfSeveralConnections_GoBeforeALaterCallOfOneOfThem) {
  cluster_.wait(send_writes(first_, {commands::put("k", "0")}));  // later calls share requests
  auto other = send_writes(first_, {commands::put("j", "1")});
  auto created = send_writes(second_, {commands::put("new", "1")});
  auto removal = send_writes(second_, {commands::erase(commands::single("new"))});
  EXPECT_EQ(cluster_.wait(kj::mv(removal)).getResults()[0].getDelete().getDeleted(), 1u);
}

TEST_F(MergedWrites, ShortDeadline_IsNotShared) {
  cluster_.leader().lags = true;
  auto patient = send_writes(first_, {commands::put("k", "1")}, 5000);
  EXPECT_EQ(verdict_of_call(cluster_.wait(send_writes(second_, {commands::put("k", "2")}, 20))),
            "deadlineExceeded");
  cluster_.leader().lags = false;
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(patient))), "ok");
}

TEST_F(MergedWrites, CancelledCall_LeavesTheOthers) {
  auto cancelled = send_writes(first_, {commands::put("k", "1")}).ignoreResult();
  auto kept = send_writes(second_, {commands::put("k", "2")});
  cluster_.scope().poll();
  cancelled = nullptr;
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(kept))), "ok");
  EXPECT_EQ(entries_, Entries{"1 by (a)"});
}

TEST_F(MergedWrites, HugeEmptyListInAnUnknownField_FailsNoOtherCall) {
  cluster_.wait(send_writes(first_, {commands::put("k", "0")}));  // later calls share requests
  auto request = first_.writeRequest();
  auto write = request.initWrites(1)[0];
  write.initPut();
  for (auto field : capnp::AnyStruct::Builder(kj::cp(write)).getPointerSection()) {
    if (field.isNull()) continue;
    auto wider_put = field.initAsAnyStruct(8, 8);
    wider_put.getPointerSection()[7].initAs<capnp::List<capnp::Void>>(1'000'000);
  }
  write.getPut().initKey(1)[0] = 'j';
  auto malformed = request.send();
  EXPECT_EQ(verdict_of_call(cluster_.wait(send_writes(second_, {commands::put("k", "1")}))), "ok");
  EXPECT_EQ(verdict_of_call(cluster_.wait(kj::mv(malformed))), "invalidArgument");
}

TEST_F(MergedWrites, WithUsers_NothingIsMerged) {
  ASSERT_EQ(clients_.front().add_user("worker"), "ok");
  cluster_.run(milliseconds(10));
  auto one = send_writes(first_, {commands::put("k", "1")});
  cluster_.wait(send_writes(second_, {commands::put("k", "2")}));
  EXPECT_EQ(entries_.size(), 2u);
}

}  // namespace
}  // namespace coord::service
