#include "service/frontend/retry.h"

#include <gtest/gtest.h>

#include "tests/service/api/cluster.h"

namespace coord::frontend {
namespace {

TEST(AwaitLeader, Ends_InTheStepThatLearnsOfALeader) {
  service::TestCluster cluster(3);
  const Context context(cluster.member(1).api().endpoint, {});
  auto waiting = await_leader(context, cluster.now() + seconds(30)).promise();
  while (!context.endpoint.has_leader()) {
    ASSERT_FALSE(waiting.poll(cluster.scope()));
    cluster.step();
  }
  ASSERT_TRUE(waiting.poll(cluster.scope()));
  EXPECT_TRUE(cluster.wait(kj::mv(waiting)));
}

TEST(Retry, Pauses_GrowAndEndAtTheDeadline) {
  service::TestCluster cluster(1);
  const Context context(cluster.leader().api().endpoint, {});
  const Instant start = cluster.now();
  Retry retry(context, Backoff(milliseconds(10), seconds(1)), start + milliseconds(50));
  for (const int elapsed_ms : {10, 30, 50}) {
    EXPECT_FALSE(retry.expired());
    cluster.wait(retry.pause());
    EXPECT_EQ(cluster.now() - start, milliseconds(elapsed_ms));
  }
  EXPECT_TRUE(retry.expired());
}

}  // namespace
}  // namespace coord::frontend
