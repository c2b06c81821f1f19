#include "service/state/groups/assignment.h"

#include <algorithm>
#include <functional>
#include <utility>

namespace coord::service {

namespace {

// An active worker, and the shards that count as its own.
struct WorkerLoad {
  LeaseId lease;
  ShareId share = 0;
  std::size_t kept = 0;
  std::vector<std::uint32_t> shared = {};  // the shards of its share, and those that it lends
  bool has_moved_shard = false;            // that is on offer

  // Two workers without ids never have the same weight for a shard, because each step is a
  // bijection. Inline arithmetic, because one log entry can need 250,000 weights.
  std::uint64_t rendezvous_weight(std::size_t shard) const {
    constexpr std::uint64_t kOdd = 0x9e3779b97f4a7c15u;
    std::uint64_t n = (share != 0 ? share : lease.value()) * kOdd + shard;
    n = (n ^ (n >> 32)) * kOdd;
    return (n ^ (n >> 29)) * kOdd;
  }
};

// Whether the shard should go to other workers for its failures. Not after its owner has ended,
// until its next move: it would end one worker without an error handler after another.
bool is_on_offer(const ShardRecord& shard) {
  return !shard.setback.failed_at.is_zero();
}

// One call of assign_shards().
class Assigner final {
 public:
  Assigner(const WorkerRecords& workers, std::span<const ShardRecord> shards)
      : workers_(workers), shards_(shards), heirs_(shards.size()), waits_(shards.size()) {}

  ShardMoves run(std::size_t grants_max) && {
    for (const auto& [lease, worker] : workers_) {
      if (worker.is_active()) {
        loads_.push_back({lease, worker.share, worker.share == 0 ? worker.kept() : 0});
      } else {
        give_back({.lease = lease, .kept = worker.kept()}, 0);
      }
    }
    const std::size_t count = shards_.size() - count_shares();
    count_loans();
    if (count < loads_.size() && std::ranges::all_of(loads_, &WorkerLoad::share)) {
      std::ranges::sort(loads_, std::greater(), &WorkerLoad::share);
      for (; loads_.size() > count; loads_.pop_back()) give_back(loads_.back(), 0);
    }
    if (loads_.empty()) return std::move(moves_);
    balance(count);
    grant_free(grants_max);
    return std::move(moves_);
  }

 private:
  // Adds the shards of shares to their active workers' loads. Returns how many have no such worker.
  std::size_t count_shares() {
    std::map<ShareId, WorkerLoad*> active;
    for (WorkerLoad& load : loads_) {
      if (load.share != 0) active.emplace(load.share, &load);
    }
    std::size_t waiting = 0;
    for (std::uint32_t number = 0; number < shards_.size(); ++number) {
      if (shards_[number].share == 0) continue;
      if (const auto heir = active.find(shards_[number].share); heir != active.end()) {
        heirs_[number] = heir->second->lease;
        heir->second->shared.push_back(number);
        ++heir->second->kept;
      } else {
        waits_[number] = true;
        ++waiting;
      }
    }
    return waiting;
  }

  // Moves the lent shards from their owners' loads to their lenders'.
  void count_loans() {
    for (std::uint32_t number = 0; number < shards_.size(); ++number) {
      const ShardRecord& shard = shards_[number];
      if (shard.setback.moves == 0) continue;
      WorkerLoad* const owner = shard.is_kept() ? find_load(shard.owner) : nullptr;
      if (WorkerLoad* const lender = find_load(shard.setback.lender)) {
        heirs_[number] = lender->lease;
        lender->shared.push_back(number);
        ++lender->kept;
        if (owner != nullptr && owner->share == 0) --owner->kept;
      } else if (owner != nullptr && is_on_offer(shard)) {
        owner->has_moved_shard = true;
      }
    }
  }

  // Only while the loads are in the order of their leases.
  WorkerLoad* find_load(LeaseId lease) {
    const auto found = std::ranges::lower_bound(loads_, lease, {}, &WorkerLoad::lease);
    return found != loads_.end() && found->lease == lease ? &*found : nullptr;
  }

  void balance(std::size_t count) {
    std::ranges::stable_sort(loads_, {}, &WorkerLoad::has_moved_shard);
    const std::size_t smaller = count / loads_.size();
    std::size_t larger_left = count % loads_.size();
    for (WorkerLoad& load : loads_) {
      if (load.kept <= smaller) continue;
      const std::size_t quota = larger_left > 0 ? smaller + 1 : smaller;
      larger_left -= quota - smaller;
      give_back(load, quota);
      load.kept = quota;
    }
  }

  // Takes the shards that the worker keeps beyond `quota`: those with its lowest weights.
  void give_back(const WorkerLoad& load, std::size_t quota) {
    if (load.kept <= quota) return;
    std::vector<std::pair<std::uint64_t, std::uint32_t>> kept;
    const auto add = [&](std::uint32_t shard) {
      std::uint64_t weight = load.rendezvous_weight(shard);
      if (shards_[shard].setback.moves > 0) weight = is_on_offer(shards_[shard]) ? 0 : UINT64_MAX;
      kept.emplace_back(weight, shard);
    };
    const WorkerRecord& worker = workers_.at(load.lease);
    std::ranges::for_each(load.shared, add);
    if (load.share == 0) {
      for (const std::uint32_t number : worker.shards) {
        const ShardRecord& shard = shards_[number];
        if (!shard.wanted && !(shard.is_lent() && worker.is_active())) add(number);
      }
    }
    std::ranges::sort(kept);
    for (std::size_t i = 0; i + quota < kept.size(); ++i) {
      const std::uint32_t number = kept[i].second;
      const ShardRecord& shard = shards_[number];
      const bool lends = shard.setback.lender == load.lease;
      // A borrower that is not active has given back everything already.
      if (lends ? shard.is_kept() && workers_.at(shard.owner).is_active()
                : shard.owner == load.lease) {
        moves_.wanted.push_back(number);
      }
      if (load.share == 0 && !lends) continue;
      moves_.unshared.push_back(number);
      heirs_[number] = LeaseId();
    }
  }

  void grant_free(std::size_t max) {
    for (std::uint32_t number = 0; number < shards_.size() && moves_.granted.size() < max;
         ++number) {
      if (!shards_[number].is_free() || waits_[number]) continue;
      const LeaseId heir = heirs_[number];
      const bool passes_on = shards_[number].is_lent() && is_on_offer(shards_[number]);
      moves_.granted.push_back({number, heir.is_zero() ? add_to_least_loaded(number)
                                        : passes_on    ? next_in_turn(number)
                                                       : heir});
    }
  }

  // The weights form a ring for each shard. By load, it would alternate between two sick workers.
  LeaseId next_in_turn(std::uint32_t number) const {
    const auto place = [number](LeaseId lease) {
      return WorkerLoad{.lease = lease}.rendezvous_weight(number);
    };
    const std::uint64_t start = place(shards_[number].setback.failed_at) + 1;
    const auto distance = [&](const auto& worker) {
      return std::pair(!worker.second.is_active(), place(worker.first) - start);
    };
    return std::ranges::min_element(workers_, {}, distance)->first;
  }

  LeaseId add_to_least_loaded(std::uint32_t number) {
    WorkerLoad* best = &loads_.front();
    std::uint64_t best_weight = 0;
    for (WorkerLoad& load : loads_) {
      if (load.kept > best->kept) continue;
      const std::uint64_t weight = load.rendezvous_weight(number);
      if (load.kept == best->kept && weight < best_weight) continue;
      best = &load;
      best_weight = weight;
    }
    ++best->kept;
    return best->lease;
  }

  const WorkerRecords& workers_;
  const std::span<const ShardRecord> shards_;
  std::vector<WorkerLoad> loads_;
  // By shard: the active worker of its share, or whether its share has none.
  std::vector<LeaseId> heirs_;
  std::vector<bool> waits_;
  ShardMoves moves_;
};

}  // namespace

ShardMoves assign_shards(const WorkerRecords& workers, std::span<const ShardRecord> shards,
                         std::size_t grants_max) {
  return Assigner(workers, shards).run(grants_max);
}

}  // namespace coord::service
