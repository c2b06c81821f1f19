// Corruption at rest: damage to bytes that were already durable.
//
// Only members of a set chosen once per run are damaged. The set is a minority of every voter set,
// so a quorum always has a good copy of each committed entry. The newest group of records is never
// damaged: its loss cannot be distinguished from an incomplete write (raft/storage/recovery.md). A
// member must detect all other damage before relying on the data, and halt.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "raft/base/prng.h"
#include "raft/core/core.h"
#include "tests/raft/storage/fault_file_system.h"

namespace coord::sim {

// The members whose disks may be damaged.
std::vector<MemberId> draw_damageable(Prng& rng, const raft::Configuration& configuration);

// Damages a log segment. Returns a description, or nullopt if there was nothing to damage.
std::optional<std::string> damage(raft::testing::FaultFileSystem& files, Prng& rng);

}  // namespace coord::sim
