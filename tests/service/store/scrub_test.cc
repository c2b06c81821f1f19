#include "service/store/scrub.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <functional>
#include <string>

#include "service/store/snapshot.h"
#include "tests/service/store/fixture.h"

namespace coord::service {
namespace {

TEST(PeriodicScrub, FindsNothing_BetweenTheStepsOfCheckpointsReclaimingAndReplacing) {
  Fixture f;
  f.open();
  int passes = 0;
  const std::function<void()> step = [&] {
    f.store->scrub_some(3, [&](const Result<bool>& completed) {
      ASSERT_TRUE(completed.ok()) << completed.error().message;
      passes += *completed ? 1 : 0;
      f.queue.post()(step);
    });
  };
  step();
  for (int round = 0; round < 3; ++round) {
    const auto key = [round](int i) { return fmt::format("{}{:05}", round, i); };
    for (int i = 0; i < 3000; ++i) {
      for (const Table table : {kTable, Table::kValues})
        f.store->put(table, key(i), std::string(300, 'v'));
    }
    f.checkpoint();
    const std::uint64_t full = f.store->stats().disk.file_bytes;
    for (int i = 0; i < 3000; ++i) {
      if (i % 10 == 0) continue;
      for (const Table table : {kTable, Table::kValues}) f.store->erase(table, key(i));
    }
    f.checkpoint();
    f.reclaim();
    EXPECT_LT(f.store->stats().disk.file_bytes, full / 3);
    const auto later = *StateBuilder::begin(opener(f.files), f.directory.path() / "in");
    later->put(Table::kValues, "0", "value");
    f.store->replace(*later->finish({}, {}), [] {});
    f.finish();
  }
  EXPECT_GT(passes, 2);
  EXPECT_TRUE(f.failures.empty()) << f.failures.front().message;
}

TEST(PeriodicScrub, SpreadsALargerStateOverMoreSteps_AndFindsAMissingRecord) {
  const TemporaryDirectory directory;
  const auto builder = *StateBuilder::begin(open_state, directory.path());
  for (int i = 0; i < 50'000; ++i) builder->put(kTable, fmt::format("{:05}", i), "value");
  const auto database = *builder->finish({}, {});
  Scrub periodic;
  const auto steps_of_pass = [&](std::uint64_t seconds_max) {
    for (int steps = 1;; ++steps) {
      const auto completed = periodic.step(*database, seconds_max);
      if (!completed.ok() || *completed) return completed.ok() ? steps : -1;
    }
  };
  EXPECT_NEAR(steps_of_pass(86'400), 48, 3);
  EXPECT_NEAR(steps_of_pass(20), 20, 1);
  const auto write = database->write();
  write->erase(kTable, "00100");
  write->commit();
  EXPECT_EQ(steps_of_pass(20), -1);
}

TEST(Damage, OfTheDataFileInUse_StopsTheCheckpointThatWouldDeleteValues) {
  namespace fs = std::filesystem;
  for (const bool overwrites : {false, true}) {
    Fixture f;
    f.open();
    const fs::path file = f.store->data_file();
    const fs::path aside = f.directory.path() / "aside";
    f.store->put(Table::kValues, "1", "value");
    f.checkpoint();
    fs::copy_file(file, aside);
    f.store->put(kTable, "a", "1");
    f.checkpoint();
    f.store->erase(Table::kValues, "1");
    if (overwrites) {
      fs::resize_file(aside, fs::file_size(file));
      fs::copy_file(aside, file, fs::copy_options::overwrite_existing);
    } else {
      fs::rename(file, aside);
    }
    f.checkpoint();
    EXPECT_EQ(f.failures.size(), 1u);
    EXPECT_TRUE(fs::exists(f.directory.path() / "0000000000000001.values"));
  }
}

}  // namespace
}  // namespace coord::service
