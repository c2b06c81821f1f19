// From feature level 4: large values are stored once, tombstones are out of the way, and the work
// of an entry is bounded in bytes.
#include <gtest/gtest.h>

#include "service/state/limits.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

class LargeState : public ::testing::Test {
 protected:
  static std::string nth(std::size_t i) { return fmt::format("k/{:06}", i); }
  void raise() { m.apply(raise_level(kLargeStateLevel)); }
  void fill(std::size_t keys, std::size_t value_bytes, std::uint64_t lease = 0) {
    std::vector<WriteFill> puts;
    for (std::size_t i = 0; i < keys; ++i) {
      puts.push_back(put(nth(i), std::string(value_bytes, 'v'), {.lease = lease}));
    }
    m.write_all(std::move(puts));
    m.tables().take_steps();
  }
  // Runs the remaining batches. No entry may have written much more than the limit.
  WriteResult finish(WriteResult result) {
    while (true) {
      EXPECT_LT(m.tables().take_steps().bytes, limits::kWriteBytesMax + 2 * limits::kMiB);
      const auto* removal = std::get_if<Unfinished>(&result.value);
      if (removal == nullptr) return result;
      result = m.apply(next_batch(removal->number)).writes.at(0);
    }
  }
  void compact_all() {
    do m.apply(compact(m.state().revision().value()));
    while (m.state().compacting());
  }

  Machine m;
};

TEST_F(LargeState, UpdatesDeletesCountsAndListings_TouchNoLargeValue) {
  raise();
  fill(4, 100'000);
  const std::uint64_t modified = m.state().revision().value();
  m.write(txn({.compares = {mod_revision_is(nth(3), Operator::EQUAL, modified),
                            value_is(nth(3), Operator::NOT_EQUAL, "short")},
               .then = {op_put(nth(3), std::string(50'000, 'w'))}}));
  EXPECT_EQ(m.state().range({.range = with_prefix("k/"), .count_only = true})->count, 4u);
  EXPECT_EQ(m.state().range({.range = with_prefix("k/"), .keys_only = true})->value_bytes,
            350'000u);
  m.write(erase(prefix("k/")));
  const auto other_keys = [](std::string_view key) { return key == "other"; };
  EXPECT_TRUE(m.state()
                  .changes_since(
                      ChangeId(), SIZE_MAX, [](auto, auto) {}, other_keys)
                  .ok());
  const auto steps = m.tables().take_steps();
  EXPECT_EQ(steps.value_bytes_read, 0u);
  EXPECT_LT(steps.bytes, 52'000u);
  EXPECT_EQ(m.get(nth(3), Revision(modified)), nth(3) + "=" + std::string(100'000, 'v'));
}

TEST_F(LargeState, KeptValue_IsShared_AndOutlivesTheChangeThatWroteIt) {
  raise();
  fill(1, 1000);
  m.write_all({grant(1), put(nth(0), "", {.lease = 1, .keep_value = true}), put("other", "")});
  EXPECT_EQ(m.tables().size(Table::kValues), 1u);
  compact_all();
  EXPECT_EQ(m.get(nth(0)), nth(0) + "=" + std::string(1000, 'v'));
}

TEST_F(LargeState, CompactionRevision_KeepsReplacedValues_UnlessItIsLarge) {
  raise();
  for (const std::size_t keys : {3, 5000}) {
    fill(keys, 1000);
    m.write(erase(prefix("k/")));
    compact_all();
    const std::size_t kept = keys == 3 ? 1 : 0;
    EXPECT_EQ(m.tables().size(Table::kValues), kept * keys);
    EXPECT_EQ(m.state().history({.key = nth(0)})->items.size(), 1 + kept);
    const Change first{.mod_revision = m.state().revision(), .previous_mod_revision = Revision(1)};
    EXPECT_EQ(m.state().previous_of(first).has_value(), kept == 1);
  }
}

TEST_F(LargeState, DeleteOfOlderInlineValues_IsBoundedInBytes) {
  m.apply(raise_level(kEtcdLevel));
  m.write(grant(1));
  fill(160, limits::kMiB / 2, 1);
  raise();
  EXPECT_EQ(error_of(m.write(txn({.then = {op_erase(prefix("k/"))}}))),
            ErrorCode::kTooManyOperations);
  EXPECT_EQ(expect<DeleteResult>(finish(m.write(erase(half_open("k/", nth(80)))))).deleted, 80u);
  expect<LeaseRevokeResult>(finish(m.write(revoke(1))));
  EXPECT_EQ(m.tables().size(Table::kKeys), 0u);
  EXPECT_EQ(m.tables().size(Table::kLeaseKeys), 0u);
}

TEST_F(LargeState, NearlyFullDisk_SplitsDeletes_AndRejectsLargeTransactions) {
  raise();
  fill(1000, 400);
  const auto limited = [&](const WriteFill& write) {
    return m
        .apply([&](schema::Command::Builder command) {
          writes({write})(command);
          command.setDeleteBytesMax(100'000);
        })
        .writes.at(0);
  };
  EXPECT_EQ(error_of(limited(txn({.then = {op_erase(prefix("k/"))}}))), ErrorCode::kStorageFull);
  const WriteResult first = limited(erase(prefix("k/")));
  EXPECT_NEAR(static_cast<double>(m.tables().size(Table::kKeys)), 850, 10);
  EXPECT_EQ(expect<DeleteResult>(finish(first)).deleted, 1000u);
}

TEST_F(LargeState, Scans_PassNoOldTombstones) {
  raise();
  fill(3000, 1);
  const Revision full = m.state().revision();
  m.write(erase(half_open(nth(2), nth(2999))));
  const Revision few = m.state().revision();
  m.write_all({erase(single(nth(0))), erase(single(nth(1))), put(nth(1), "again")});
  for (const Revision at : {Revision(), few}) {
    EXPECT_LT(m.state().range({.range = with_prefix("k/"), .revision = at})->scanned, 10u);
  }
  EXPECT_EQ(m.read(with_prefix("k/"), few), "k/000000=v k/000001=v k/002999=v");
  EXPECT_EQ(m.state().range({.range = with_prefix("k/"), .revision = full})->count, 3000u);
}

TEST_F(LargeState, WriteDuringALargeDelete_FindsItsKeyDeleted) {
  raise();
  constexpr std::size_t kKeys = limits::kWriteKeysMax + 1;
  const std::string last = nth(kKeys - 1);
  m.write(grant(1));
  for (const bool by_lease : {false, true}) {
    fill(kKeys, 1, 1);
    const WriteResult first = m.write(by_lease ? revoke(1) : erase(prefix("k/")));
    ASSERT_NE(m.get(last), "");
    const WriteResult update =
        m.write(txn({.compares = {exists(last)}, .then = {op_put(last, "")}}));
    EXPECT_FALSE(expect<TxnResult>(update).succeeded);
    m.write(put(nth(kKeys - 2), "new"));
    m.restart();
    const WriteResult result = finish(first);
    EXPECT_TRUE(by_lease || expect<DeleteResult>(result).deleted == kKeys);
    const auto left = m.state().range({.range = with_prefix("k/")});
    ASSERT_EQ(left->count, 1u);
    EXPECT_EQ(left->items[0].version, 1u);
  }
}

}  // namespace
}  // namespace coord::service
