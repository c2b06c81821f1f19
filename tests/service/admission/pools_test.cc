#include "service/admission/pools.h"

#include <gtest/gtest.h>

#include <deque>
#include <memory>
#include <string>

namespace coord::service {
namespace {

class Pools : public testing::Test {
 protected:
  PoolHolderPtr hold(char name, PoolHolder::Identity identity, int calls) {
    PoolHolderPtr holder = root_->add_connection(identity);
    for (int i = 0; i < calls; ++i) claim(name, holder);
    return holder;
  }
  PoolClaim& claim(char name, const PoolHolderPtr& holder, Pool pool = Pool::kCalls) {
    return claims_.emplace_back(holder, pool, 1, [this, name] { evicted_ += name; });
  }
  std::string victim_of(const PoolHolderPtr& holder, Pool pool = Pool::kCalls) {
    evicted_.clear();
    const bool made = holder->make_room(pool);
    EXPECT_EQ(made, !evicted_.empty());
    return evicted_;
  }

  PoolHolderPtr root_ = std::make_shared<PoolHolder>();
  std::deque<PoolClaim> claims_;
  std::string evicted_;
};

TEST_F(Pools, LargestUser_GivesWay_HoweverManyHostsItUses) {
  const auto quiet = hold('q', {.user = "quiet"}, 5);
  for (int i = 0; i < 20; ++i) hold('b', {.user = "busy", .host = std::to_string(i)}, 1);
  EXPECT_EQ(victim_of(quiet), "b");
  EXPECT_EQ(victim_of(hold('s', {}, 0)), "b");
  EXPECT_EQ(victim_of(hold('b', {.user = "busy", .host = "new"}, 0)), "");
}

TEST_F(Pools, WithoutUsers_HostThenProgramThenConnection_GivesWay) {
  const auto newcomer = hold('n', {.host = "a"}, 0);
  hold('c', {.host = "a"}, 10);
  EXPECT_EQ(victim_of(newcomer), "c");
  for (int i = 0; i < 20; ++i) hold('p', {.host = "a", .program = "leaky"}, 1);
  EXPECT_EQ(victim_of(newcomer), "p");
  for (int i = 0; i < 60; ++i) hold('h', {.host = "b", .program = std::to_string(i)}, 1);
  EXPECT_EQ(victim_of(newcomer), "h");
}

TEST_F(Pools, ModestOrSimilarHolders_AreNotEvicted) {
  hold('a', {}, 2);
  EXPECT_EQ(victim_of(hold('n', {}, 0)), "");
  hold('b', {}, 20);
  EXPECT_EQ(victim_of(hold('n', {}, 10)), "");
  for (int i = 0; i < 8; ++i) claim('c', hold('c', {}, 0), Pool::kConnections);
  const auto other = hold('o', {.user = "other"}, 0);
  EXPECT_EQ(victim_of(other, Pool::kConnections), "");
  claim('9', hold('9', {}, 0), Pool::kConnections);
  EXPECT_EQ(victim_of(other, Pool::kConnections), "9");
}

TEST_F(Pools, Claims_AreEvictedNewestFirst_AndOnlyOnce) {
  const auto holder = hold('a', {}, 1);
  PoolClaim& ended = claim('b', holder);
  claim('c', holder);
  ended.set(0);
  for (const bool found : {true, true, false}) EXPECT_EQ(root_->evict(Pool::kCalls), found);
  EXPECT_EQ(evicted_, "ca");
  EXPECT_EQ(holder->total(Pool::kCalls), 0U);
}

TEST_F(Pools, Login_MovesTheClaims_AndNothingOutlivesTheConnections) {
  hold('a', {.user = "one"}, 6);
  hold('b', {.user = "two"}, 4);
  hold('c', {}, 3)->identify({.user = "two"});
  EXPECT_EQ(victim_of(hold('n', {}, 0)), "b");
  EXPECT_EQ(root_->total(Pool::kCalls), 12U);
  claims_.clear();
  EXPECT_EQ(root_.use_count(), 1);
}

}  // namespace
}  // namespace coord::service
