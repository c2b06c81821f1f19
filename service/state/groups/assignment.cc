#include "service/state/groups/assignment.h"

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

// Two workers never have the same weight for a shard, because each step is a bijection. Inline
// arithmetic, because one log entry can need 250,000 weights.
std::uint64_t rendezvous_weight(LeaseId worker, std::size_t shard) {
  constexpr std::uint64_t kOdd = 0x9e3779b97f4a7c15u;
  std::uint64_t n = worker.value() * kOdd + shard;
  n = (n ^ (n >> 32)) * kOdd;
  return (n ^ (n >> 29)) * kOdd;
}

// Appends the shards that the worker keeps beyond `share`: those with its lowest weights.
void want_back(const WorkerRecords::value_type& entry, std::size_t share,
               std::span<const ShardRecord> shards, std::vector<std::uint32_t>& wanted) {
  const auto& [lease, worker] = entry;
  if (worker.kept() <= share) return;
  std::vector<std::pair<std::uint64_t, std::uint32_t>> kept;
  for (const std::uint32_t number : worker.shards) {
    if (!shards[number].wanted) kept.emplace_back(rendezvous_weight(lease, number), number);
  }
  std::ranges::sort(kept);
  for (std::size_t i = 0; i + share < kept.size(); ++i) wanted.push_back(kept[i].second);
}

struct WorkerLoad {
  LeaseId lease;
  std::size_t kept = 0;
};

std::vector<ShardMoves::Grant> grant_free(std::vector<WorkerLoad> loads,
                                          std::span<const ShardRecord> shards, std::size_t max) {
  std::vector<ShardMoves::Grant> granted;
  for (std::uint32_t number = 0; number < shards.size() && granted.size() < max; ++number) {
    if (!shards[number].is_free()) continue;
    WorkerLoad* best = &loads.front();
    std::uint64_t best_weight = 0;
    for (WorkerLoad& load : loads) {
      if (load.kept > best->kept) continue;
      const std::uint64_t weight = rendezvous_weight(load.lease, number);
      if (load.kept == best->kept && weight < best_weight) continue;
      best = &load;
      best_weight = weight;
    }
    ++best->kept;
    granted.push_back({.number = number, .worker = best->lease});
  }
  return granted;
}

}  // namespace

ShardMoves assign_shards(const WorkerRecords& workers, std::span<const ShardRecord> shards,
                         std::size_t grants_max) {
  ShardMoves moves;
  std::vector<WorkerLoad> loads;
  for (const auto& entry : workers) {
    if (entry.second.leaving) {
      want_back(entry, 0, shards, moves.wanted);
    } else {
      loads.push_back({.lease = entry.first, .kept = entry.second.kept()});
    }
  }
  if (loads.empty()) return moves;
  const std::size_t smaller = shards.size() / loads.size();
  std::size_t larger_left = shards.size() % loads.size();
  for (WorkerLoad& load : loads) {
    if (load.kept <= smaller) continue;
    const std::size_t share = larger_left > 0 ? smaller + 1 : smaller;
    larger_left -= share - smaller;
    if (load.kept > share) want_back(*workers.find(load.lease), share, shards, moves.wanted);
    load.kept = share;
  }
  moves.granted = grant_free(std::move(loads), shards, grants_max);
  return moves;
}

}  // namespace coord::service
