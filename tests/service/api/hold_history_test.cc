// What tests/integration/lost_lock_test.py cannot arrange: snapshots, and the bounds of a member.
#include "service/api/locks/hold_history.h"

#include <capnp/message.h>
#include <gtest/gtest.h>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

class PastHolds : public testing::Test {
 protected:
  ~PastHolds() noexcept override {}  // that of a message builder may throw

  // Returns the revision, which after a grant is its token.
  std::uint64_t write(const commands::WriteFill& fill) {
    return cluster_.wait(send_writes(cluster_.leader().kv(), {fill})).getResults()[0].getRevision();
  }
  std::uint64_t share(std::uint64_t lease) {
    write(commands::grant(lease, {.ttl_ms = 60'000}));
    return write(commands::acquire(lock_, lease, {.shared = true}));
  }
  schema::Lock::HistoryResults::Reader read(TestMember& member, const SliceTimer& timer) {
    auto params = request_.initRoot<schema::Lock::HistoryParams>();
    params.initLock().setName(bytes(lock_.name));
    auto page = response_.initRoot<schema::Lock::HistoryResults>();
    EXPECT_TRUE(member.api().hold_history.read(params, timer, page).ok());
    return page;
  }

  const LockName lock_ = commands::lock("l");
  const SliceTimer untimed_;
  TestCluster cluster_{3};
  capnp::MallocMessageBuilder request_;
  capnp::MallocMessageBuilder response_;
};

TEST_F(PastHolds, BreakThatASnapshotCovers_IsNotCalledARelease) {
  const std::uint64_t token = share(1);
  TestMember& behind = cluster_.follower();
  cluster_.isolate(behind.id());
  write(commands::break_hold(lock_, token));
  behind.install_snapshot_of(cluster_.leader());
  EXPECT_STREQ(read(cluster_.leader(), untimed_).getHolds()[0].getCause().cStr(), "broken");
  EXPECT_STREQ(read(behind, untimed_).getHolds()[0].getCause().cStr(), "unknown");
}

TEST_F(PastHolds, Page_EndsWithItsSlice) {
  for (const std::uint64_t lease : {1u, 2u, 3u}) write(commands::break_hold(lock_, share(lease)));
  EXPECT_EQ(read(cluster_.leader(), untimed_).getHolds().size(), 3u);
  Instant now;
  SliceTimer timer([&now] { return now += SliceTimer::kSliceTime; });
  timer.start();
  const auto page = read(cluster_.leader(), timer);
  EXPECT_EQ(page.getHolds().size(), 1u);
  EXPECT_TRUE(page.hasCursor());
}

TEST_F(PastHolds, LossThatIsForgotten_IsNotCalledARelease) {
  std::uint64_t revision = write(commands::break_hold(lock_, share(1)));
  const std::string text(limits::kNameBytesMax, 'x');
  write(commands::grant(2, {.ttl_ms = 60'000, .name = text, .host = text}));
  const LockName busy = commands::lock("busy");
  for (std::size_t bytes = 0; bytes < HoldHistory::kLossBytesMax;) {
    std::vector<commands::WriteFill> writes;
    for (; writes.size() < 128; revision += 2, bytes += 2 * text.size()) {
      writes.push_back(commands::acquire(busy, 2));
      writes.push_back(commands::skipping_delay(commands::break_hold(busy, revision + 1)));
    }
    cluster_.wait(send_writes(cluster_.leader().kv(), writes));
  }
  write(commands::break_hold(lock_, share(3)));
  const auto holds = read(cluster_.leader(), untimed_).getHolds();
  ASSERT_EQ(holds.size(), 2u);
  EXPECT_STREQ(holds[0].getCause().cStr(), "broken");
  EXPECT_STREQ(holds[1].getCause().cStr(), "unknown");
}

TEST_F(PastHolds, UnlistedEndThatIsForgotten_IsCounted) {
  for (std::uint64_t lease = 1; lease <= limits::kLockHoldersMirrored; ++lease) share(lease);
  write(commands::break_hold(lock_, share(100)));
  TestMember& leader = cluster_.leader();
  EXPECT_EQ(read(leader, untimed_).getHolds().size(), 1u);
  for (std::size_t i = 0; i < HoldHistory::kUnlistedEndsMax; ++i) {
    leader.api().hold_history.before_unlisted_end(commands::lock(std::to_string(i)), {});
  }
  const auto page = read(leader, untimed_);
  EXPECT_EQ(page.getHolds().size(), 0u);
  EXPECT_EQ(page.getUnlisted(), 2u);  // its grant and its end
}

}  // namespace
}  // namespace coord::service
