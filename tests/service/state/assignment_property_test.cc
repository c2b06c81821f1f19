// assign_shards() against a model that tries every way to balance a group.
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <algorithm>
#include <bit>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/prng.h"
#include "service/state/groups/assignment.h"

namespace coord::service {
namespace {

class AssignedGroup {
 public:
  explicit AssignedGroup(std::uint64_t seed) : prng_(seed), shards_(prng_.below(40)) { join(); }

  // Keeps between one and eight workers that stay.
  void join_leave_or_kill() {
    const std::vector<LeaseId> all = staying();
    if (all.size() == 1 || (all.size() < 8 && prng_.chance(3, 5))) return join();
    WorkerRecord& worker = workers_.at(all[prng_.below(all.size())]);
    worker.leaving = true;
    if (prng_.chance(1, 2)) return;
    while (!worker.shards.empty()) release(*worker.shards.begin());
  }

  // Makes a few grants and releases. Returns false if there is nothing to do or to wait for.
  bool step() {
    const std::size_t grants_max = 1 + prng_.below(12);
    const ShardMoves moves = assign_shards(workers_, shards_, grants_max);
    RC_ASSERT(moves.granted.size() <= grants_max);
    for (const std::uint32_t number : moves.wanted) {
      RC_ASSERT_FALSE(shards_[number].wanted);
      shards_[number].wanted = true;
      ++workers_.at(shards_[number].owner).wanted;
    }
    for (const ShardMoves::Grant& grant : moves.granted) {
      RC_ASSERT(shards_[grant.number].is_free());
      RC_ASSERT_FALSE(workers_.at(grant.worker).leaving);
      shards_[grant.number].owner = grant.worker;
      workers_.at(grant.worker).shards.insert(grant.number);
      ++grants_;
    }
    bool busy = !moves.granted.empty();
    for (std::uint32_t number = 0; number < shards_.size(); ++number) {
      if (!shards_[number].wanted && !shards_[number].is_delayed()) continue;
      busy = true;
      if (prng_.chance(1, 2)) release(number);
    }
    return busy;
  }

  void expect_balance_in_fewest_moves() {
    const std::size_t expected = grants_ + fewest_moves();
    while (step()) RC_ASSERT(grants_ <= expected);
    RC_ASSERT(grants_ == expected);
    RC_ASSERT(fewest_moves() == 0u);
  }

 private:
  void join() { workers_[LeaseId(1 + prng_.below(UINT64_MAX))]; }

  // Ends a hold, possibly with a delay, or ends that delay.
  void release(std::uint32_t number) {
    const ShardRecord old = std::exchange(shards_[number], {});
    if (old.owner.is_zero()) return;
    workers_.at(old.owner).shards.erase(number);
    if (old.wanted) --workers_.at(old.owner).wanted;
    if (prng_.chance(1, 4)) shards_[number].until_ms = 1;
  }

  std::vector<LeaseId> staying() const {
    std::vector<LeaseId> leases;
    for (const auto& [lease, worker] : workers_) {
      if (!worker.leaving) leases.push_back(lease);
    }
    return leases;
  }

  // Tries each set of workers as those with one shard more than the others.
  std::size_t fewest_moves() const {
    std::vector<std::size_t> kept;
    for (const LeaseId lease : staying()) {
      kept.push_back(0);
      for (const ShardRecord& shard : shards_) kept.back() += shard.owner == lease && !shard.wanted;
    }
    std::size_t fewest = SIZE_MAX;
    for (unsigned larger = 0; larger < 1u << kept.size(); ++larger) {
      if (std::size_t(std::popcount(larger)) != shards_.size() % kept.size()) continue;
      std::size_t moves = shards_.size();
      for (std::size_t i = 0; i < kept.size(); ++i) {
        moves -= std::min(kept[i], shards_.size() / kept.size() + (larger >> i & 1));
      }
      fewest = std::min(fewest, moves);
    }
    return fewest;
  }

  Prng prng_;
  WorkerRecords workers_;
  std::vector<ShardRecord> shards_;
  std::size_t grants_ = 0;
};

RC_GTEST_PROP(AssignmentProperty, JoinOrLeave_MovesTheFewestShards, (std::uint64_t seed)) {
  AssignedGroup group(seed);
  for (int i = 0; i < 20; ++i) {
    group.expect_balance_in_fewest_moves();
    group.join_leave_or_kill();
  }
}

RC_GTEST_PROP(AssignmentProperty, OverlappingChanges_EndInBalance, (std::uint64_t seed)) {
  AssignedGroup group(seed);
  for (int i = 1; i <= 20; ++i) {
    if (i % 3 != 0) group.step();
    group.join_leave_or_kill();
    if (i % 5 == 0) group.expect_balance_in_fewest_moves();
  }
}

// Members of different versions must choose alike.
TEST(ShardAssignment, Choices_NeverChange) {
  WorkerRecords workers;
  for (std::uint64_t lease = 1; lease <= 3; ++lease) workers[LeaseId(lease)];
  std::vector<ShardRecord> shards(14);
  std::string owners;
  for (const auto& [number, lease] : assign_shards(workers, shards, SIZE_MAX).granted) {
    owners += std::to_string(lease.value());
    shards[number].owner = lease;
    workers[lease].shards.insert(number);
  }
  EXPECT_EQ(owners, "21332131231232");
  workers[LeaseId(4)];
  EXPECT_EQ(assign_shards(workers, shards, SIZE_MAX).wanted,
            (std::vector<std::uint32_t>{11, 2, 12}));
}

}  // namespace
}  // namespace coord::service
