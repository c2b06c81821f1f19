// What compaction frees is used again.
#include <gtest/gtest.h>

#include "tests/service/server/kept_state.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the language of these tests

// Each round overwrites every key and compacts the history. After a warm-up the data file must stop
// growing.
TEST(Space, IsReused_AfterCompaction) {
  constexpr int kKeys = 500;
  constexpr std::uint64_t kKept = 800;
  StoredState stored_state;
  std::uint64_t after_warming_up = 0;
  for (int round = 0; round < 60; ++round) {
    for (int i = 0; i < kKeys; ++i) {
      stored_state.write(put("key" + std::to_string((i * 7919) % kKeys), std::string(300, 'x')));
    }
    const std::uint64_t newest = stored_state.state->revision().value();
    if (newest > kKept) {
      stored_state.apply(raft::EntryType::kCommand, encode(compact(newest - kKept), 1));
    }
    stored_state.checkpoint();
    if (round == 20) after_warming_up = stored_state.f.store->stats().disk.file_bytes;
  }
  EXPECT_GT(after_warming_up, 0u);
  EXPECT_LE(stored_state.f.store->stats().disk.file_bytes, after_warming_up);
  EXPECT_LT(stored_state.f.store->stats().disk.free_bytes, after_warming_up);
}

}  // namespace
}  // namespace coord::service
