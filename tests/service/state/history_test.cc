#include <gtest/gtest.h>

#include <array>

#include "service/state/limits.h"
#include "service/state/records.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests
using Lines = std::vector<std::string>;

Lines changes_from(Machine& m, std::uint64_t from, std::size_t bytes_max, Revision* next) {
  Lines lines;
  const auto result = m.state().changes_since(
      Revision(from), bytes_max, [&](Revision revision, std::span<const Change> changes) {
        for (const Change& change : changes) {
          EXPECT_EQ(change.mod_revision, revision);
          lines.push_back(to_line(change));
        }
      });
  if (!result.ok()) return {std::string(to_string(result.error().code))};
  if (next != nullptr) *next = *result;
  return lines;
}

Lines changes_from(Machine& m, std::uint64_t from) {
  return changes_from(m, from, 1 << 20, nullptr);
}

// What each change from `from` on replaced.
Lines previous_from(Machine& m, std::uint64_t from) {
  Lines lines;
  const auto look = [&](Revision, std::span<const Change> changes) {
    for (const Change& change : changes) {
      const auto previous = m.state().previous_of(change);
      lines.push_back(fmt::format("{}: {}", change.key, previous ? previous->value : "-"));
      if (!previous) continue;
      EXPECT_EQ(previous->key, change.key);
      lines.back() += fmt::format(" v{} c{} m{}", previous->version, previous->create_revision,
                                  previous->mod_revision);
    }
  };
  EXPECT_TRUE(m.state().changes_since(Revision(from), 1 << 20, look).ok());
  return lines;
}

void make_history(Machine& m) {
  m.write_all({put("a", "1"), put("b", "1"), put("a", "2"),
               txn({.then = {op_put("c", "1"), op_erase(single("a")), op_put("b", "2")}}),
               put("a", "3")});
}

class GivenAHistory : public ::testing::Test {
 protected:
  GivenAHistory() { make_history(m); }

  Machine m;
};

TEST_F(GivenAHistory, ChangesSince_MatchesWhatTheObserverReceived) {
  const Lines told = m.observer().take();
  EXPECT_EQ(changes_from(m, 0), told);
  EXPECT_EQ(changes_from(m, 1), told);
  EXPECT_EQ(changes_from(m, 4), Lines(told.begin() + 3, told.end()));
  EXPECT_EQ(told.size(), 7u);
  EXPECT_EQ(told[3], "4: put c=1 v1 c4 prev0");
  EXPECT_EQ(told[4], "4: delete a prev3");
  EXPECT_EQ(told[5], "4: put b=2 v2 c2 prev2");
}

TEST_F(GivenAHistory, ChangesSince_SplitsARevision_OnlyWhenItAloneExceedsTheLimit) {
  const Lines told = m.observer().take();
  const auto parts = [&](ChangeId from, std::size_t bytes_max) {
    Lines found;
    const auto next = m.state().changes_since(
        from, bytes_max, [&](Revision revision, std::span<const Change> changes) {
          found.push_back(
              fmt::format("{}.{}+{}", revision, changes.front().number, changes.size()));
        });
    found.push_back(fmt::format("next {}.{}", next->revision, next->number));
    return found;
  };
  EXPECT_EQ(parts({Revision(3), 0}, 300), (Lines{"3.0+1", "next 4.0"}));
  EXPECT_EQ(parts({Revision(4), 0}, 1), (Lines{"4.0+1", "next 4.1"}));
  EXPECT_EQ(parts({Revision(4), 1}, 1), (Lines{"4.1+1", "next 4.2"}));
  EXPECT_EQ(parts({Revision(4), 2}, 1), (Lines{"4.2+1", "next 5.0"}));
  EXPECT_EQ(parts({Revision(4), 3}, 1), (Lines{"5.0+1", "next 6.0"}));
  EXPECT_EQ(parts({Revision(4), 1}, SIZE_MAX), (Lines{"4.1+2", "5.0+1", "next 6.0"}));
  EXPECT_EQ(parts({Revision(9), 2}, 1), (Lines{"next 9.2"}));
}

// The work of a call is bounded by what it returns, so the total is linear in the number of
// changes: a watcher of a huge delete does not block others.
TEST(History, ChangesSince_HasConstantCostPerCall_ForAnyRevisionSize) {
  for (const int keys : {100, 1000, 10'000}) {
    SCOPED_TRACE(keys);
    Machine m;
    for (int i = 0; i < keys; ++i) m.write(put(fmt::format("key/{:06}", i), "value"));
    m.write(erase(prefix("key/")));
    ChangeId next{m.state().revision(), 0};
    std::size_t calls = 0;
    std::size_t found = 0;
    while (next.revision <= m.state().revision()) {
      m.tables().take_steps();
      const auto result = m.state().changes_since(
          next, 10'000,
          [&](Revision, std::span<const Change> changes) { found += changes.size(); });
      ASSERT_TRUE(result.ok());
      next = *result;
      ++calls;
      EXPECT_LE(m.tables().take_steps().reads, 100u);
    }
    EXPECT_EQ(found, static_cast<std::size_t>(keys));
    EXPECT_LE(calls, static_cast<std::size_t>(keys / 50 + 1));
  }
}

// A key that is used as a counter has one change per increment.
TEST(History, OldRevisionOfABusyKey_IsFoundInFewSteps) {
  for (const int changes : {100, 1000, 30'000}) {
    SCOPED_TRACE(changes);
    Machine m;
    m.apply(raise_level());
    std::vector<std::uint64_t> revisions;
    for (int i = 0; i < changes; ++i) {
      m.write_all({i % 7 == 3 ? erase(single("hot")) : put("hot", std::to_string(i)),
                   put("cold", std::to_string(i))});
      revisions.push_back(m.state().revision().value() - 1);
    }
    for (int i = 0; i < changes; i += changes / 50) {
      m.tables().take_steps();
      EXPECT_EQ(m.get("hot", Revision(revisions[static_cast<std::size_t>(i)])),
                i % 7 == 3 ? "" : fmt::format("hot={}", i));
      EXPECT_LE(m.tables().take_steps().reads, 200u);
    }
  }
}

TEST(History, OldRevisionOfABusyKeyAtLevel1_IsFoundInBoundedSlices) {
  Machine m;
  const Revision old = m.write_all({put("hot", "old"), put("hotter", "older")}).back().revision;
  for (int i = 0; i < 20'000; ++i) m.write_all({put("hot", "new"), put("hotter", "newer")});
  const auto values = [&](const KeyRange& range) {
    Lines found;
    RangeResult slice;
    do {
      m.tables().take_steps();
      slice = m.state()
                  .range({.range = range,
                          .revision = old,
                          .cursor = slice.cursor,
                          .scan_max = 100,
                          .resume = slice.resume})
                  .value();
      EXPECT_LE(m.tables().take_steps().reads, 1200u);
      for (const KeyValue& item : slice.items) found.push_back(item.value);
    } while (slice.more);
    return found;
  };
  EXPECT_EQ(values(key("hot")), Lines{"old"});
  EXPECT_EQ(values(with_prefix("hot")), (Lines{"old", "older"}));
}

TEST(History, PageOfOldRecords_EndsAtTheScanLimit) {
  Machine m;
  m.apply(raise_level());
  const Revision old = m.write_all({put("a", "1"), put("b", "1"), put("c", "1")}).back().revision;
  for (int i = 0; i < 60; ++i) m.write_all({put("a", "2"), put("b", "2"), put("c", "2")});
  m.tables().take_steps();
  const auto page = m.state().range({.range = with_prefix(""), .revision = old, .scan_max = 50});
  EXPECT_EQ(page->items.size(), 1u);
  EXPECT_TRUE(page->more);
  EXPECT_GT(page->scanned, 50u);
  EXPECT_LE(m.tables().take_steps().reads, 70u);
}

TEST_F(GivenAHistory, ChangesSince_ReturnsWholeRevisions_AtLeastOne) {
  Revision next;
  EXPECT_EQ(changes_from(m, 4, 1, &next).size(), 3u);
  EXPECT_EQ(next, Revision(5));
  EXPECT_EQ(changes_from(m, 3, 100, &next).size(), 1u) << "the next one has three changes";
  EXPECT_EQ(next, Revision(4));
  EXPECT_EQ(changes_from(m, 5, 1, &next).size(), 1u);
  EXPECT_EQ(next, Revision(6));
  EXPECT_EQ(changes_from(m, 6, 1, &next).size(), 0u);
  EXPECT_EQ(next, Revision(6));
  EXPECT_EQ(changes_from(m, 100, 1, &next).size(), 0u);
  EXPECT_EQ(next, Revision(100));
}

TEST_F(GivenAHistory, PreviousOf_IsWhatAChangeReplaced) {
  EXPECT_EQ(previous_from(m, 1), (Lines{"a: -", "b: -", "a: 1 v1 c1 m1", "c: -", "a: 2 v2 c1 m3",
                                        "b: 1 v1 c2 m2", "a: -"}));
}

TEST(Compaction, ReadsFromTheCompactionRevisionOn_AreUnchanged) {
  for (std::uint64_t compact_to = 1; compact_to <= 5; ++compact_to) {
    Machine m;
    make_history(m);
    std::vector<std::string> before;
    for (std::uint64_t r = compact_to; r <= 5; ++r)
      before.push_back(m.read(with_prefix(""), Revision(r)));
    const Lines changes = changes_from(m, compact_to);
    m.apply(compact(compact_to));
    for (std::uint64_t r = compact_to; r <= 5; ++r) {
      EXPECT_EQ(m.read(with_prefix(""), Revision(r)), before[r - compact_to])
          << compact_to << " " << r;
    }
    EXPECT_EQ(changes_from(m, compact_to), changes);
    if (compact_to > 1) {
      EXPECT_EQ(m.read(with_prefix(""), Revision(compact_to - 1)), "compacted");
      EXPECT_EQ(changes_from(m, compact_to - 1), Lines{"compacted"});
      EXPECT_EQ(m.state()
                    .range({.range = with_prefix(""), .revision = Revision(compact_to - 1)})
                    .error()
                    .revision,
                Revision(compact_to));
    }
    EXPECT_EQ(m.state().compacted(), Revision(compact_to));
    EXPECT_EQ(m.read(with_prefix("")), "a=3 b=2 c=1");
  }
}

TEST_F(GivenAHistory, PreviousValueOfTheFirstKeptChange_IsKept) {
  const Change second{
      .key = "a", .mod_revision = Revision(3), .previous_mod_revision = Revision(1)};
  EXPECT_EQ(m.state().previous_of(second)->value, "1");
  m.apply(compact(4));
  EXPECT_EQ(previous_from(m, 4), (Lines{"c: -", "a: 2 v2 c1 m3", "b: 1 v1 c2 m2", "a: -"}));
  EXPECT_EQ(m.state().previous_of(second), std::nullopt) << "the change has been compacted";
  m.apply(compact(5));
  m.write(put("b", "3"));
  EXPECT_EQ(previous_from(m, 6), Lines{"b: 2 v2 c2 m4"}) << "which has been compacted";
}

// The record counts of the keyspace's tables: keys, changes, deletes.
using Sizes = std::array<std::size_t, 3>;
Sizes sizes(Machine& m) {
  return {m.tables().size(Table::kKeys), m.tables().size(Table::kChanges),
          m.tables().size(Table::kDeletes)};
}

// The size of a change with a short key and a short value.
constexpr std::uint64_t kChangeBytes = limits::kChangeBytesMin;

// The tables hold exactly what keyspace.h describes.
TEST_F(GivenAHistory, LeavesNothingBehind) {
  EXPECT_EQ(sizes(m), (Sizes{3, 7, 1}));
  m.write(erase(single("c")));  // 6
  m.apply(compact(6));
  EXPECT_EQ(sizes(m), (Sizes{3, 1, 1})) << "a, b, and the tombstone of c";
  m.write(put("a", "4"));  // 7
  m.apply(compact(7));
  EXPECT_EQ(sizes(m), (Sizes{2, 1, 0}));
  m.write_all({put("d", "1"), erase(single("d"))});  // 8, 9
  m.write(put("b", "9"));                            // 10
  m.apply(compact(10));
  EXPECT_EQ(sizes(m), (Sizes{2, 1, 0}));
}

TEST_F(GivenAHistory, OfTheFutureOrThePast_DoesNothing) {
  m.observer().take();
  m.apply(compact(6));
  m.apply(compact(0));
  EXPECT_EQ(m.state().compacted(), Revision(0));
  m.apply(compact(3));
  m.apply(compact(3));
  m.apply(compact(2));
  EXPECT_EQ(m.state().compacted(), Revision(3));
  EXPECT_EQ(m.observer().take(), Lines{"compacted 3"});
}

TEST(Compaction, RecreatedKey_HasNoOlderHistory) {
  Machine m;
  m.write_all({put("a", "1"), erase(single("a")), put("b", "1")});
  m.apply(compact(3));
  EXPECT_EQ(sizes(m), (Sizes{1, 1, 0}));
  m.write_all({put("a", "2"), put("a", "3")});
  EXPECT_EQ(m.read(with_prefix(""), Revision(3)), "b=1");
  EXPECT_EQ(m.read(with_prefix(""), Revision(4)), "a=2 b=1");
}

TEST(Compaction, Step_RespectsTheByteLimit_InWholeRevisions) {
  Machine m;
  make_history(m);  // 1, 1, 1, 3 and 1 changes
  const auto step = [&](std::uint64_t from, std::uint64_t target, std::uint64_t bytes,
                        std::size_t deletes = SIZE_MAX) {
    return m.state()
        .compaction_step(Revision(from), Revision(target), deletes, bytes)
        .compact_to.value();
  };
  EXPECT_EQ(step(2, 5, 1 * kChangeBytes), 3u);
  EXPECT_EQ(step(2, 5, 2 * kChangeBytes), 4u);
  EXPECT_EQ(step(2, 5, 4 * kChangeBytes), 4u) << "a revision is not split";
  EXPECT_EQ(step(2, 5, 5 * kChangeBytes), 5u);
  EXPECT_EQ(step(2, 5, 0), 3u) << "one revision at least";
  EXPECT_EQ(step(4, 5, 0), 5u);
  EXPECT_EQ(step(0, 5, UINT64_MAX), 5u);
  EXPECT_EQ(step(0, 2, UINT64_MAX), 2u);
  EXPECT_EQ(step(3, 3, 0), 3u);
  m.apply(compact(4));
  EXPECT_EQ(step(0, 5, 0), 5u) << "starts at the compaction revision";
  EXPECT_EQ(step(0, 3, 0), 3u);
}

TEST(Compaction, Step_RespectsTheDeleteLimit) {
  Machine m;
  m.write_all({put("a", "1"), put("b", "1"), put("c", "1"), put("d", "1")});  // 1 to 4
  m.write(erase(single("a")));                                                // 5
  m.write(erase(prefix("")));                                                 // 6: three
  m.write_all({put("a", "1"), erase(single("a")), put("a", "1")});            // 7 to 9
  const auto step = [&](std::uint64_t from, std::size_t deletes) {
    return m.state()
        .compaction_step(Revision(from), Revision(9), deletes, UINT64_MAX)
        .compact_to.value();
  };
  EXPECT_EQ(step(0, 0), 5u);
  EXPECT_EQ(step(0, 1), 6u);
  EXPECT_EQ(step(0, 3), 6u) << "a revision is not split";
  EXPECT_EQ(step(0, 4), 8u);
  EXPECT_EQ(step(0, 5), 9u);
  EXPECT_EQ(step(6, 0), 7u) << "one revision at least";
}

TEST(Compaction, OfManyChanges_TakesOneEntry) {
  Machine m;
  for (int i = 0; i < 2000; ++i) m.write(put(fmt::format("k{}", i % 7), std::string(2000, 'x')));
  EXPECT_EQ(sizes(m), (Sizes{7, 2000, 0}));
  m.apply(compact(2000));
  EXPECT_EQ(sizes(m), (Sizes{7, 1, 0}));
}

// Tombstones are erased in batches.
TEST(Compaction, OfManyDeletedKeys_ErasesAllTombstones) {
  Machine machine;
  std::vector<commands::WriteFill> puts;
  std::vector<commands::WriteFill> erasures;
  for (int i = 0; i < 600; ++i) {
    const std::string key = "key " + std::to_string(i);
    puts.push_back(commands::put(key, "v"));
    erasures.push_back(commands::erase(commands::single(key)));
  }
  machine.write_all(puts);
  machine.write_all(erasures);
  machine.write(commands::put("last", "v"));
  machine.apply(commands::compact(machine.state().revision().value()));
  EXPECT_EQ(machine.tables().contents()[static_cast<std::size_t>(Table::kKeys)].size(), 1u);
}

// ---------------------------------------------------------------------------------------------
// Time, clock and author: from level 2 on

TEST(Level, IsOneUntilItIsRaised_AndChangesHaveNoTimeThen) {
  Machine m;
  m.set_now(5000);
  m.set_clock(7);
  m.set_author("me");
  m.write(put("a", "1"));
  EXPECT_EQ(m.state().level(), 1);
  EXPECT_EQ(m.state().clock_ms(), 0u);
  EXPECT_EQ(m.state().revision_at(6000).error().code, ErrorCode::kUnsupported);
  const auto history = m.state().history({.key = "a"});
  ASSERT_EQ(history->items.size(), 1u);
  EXPECT_EQ(history->items[0].time_ms, 0u);
  EXPECT_EQ(history->items[0].author, "");
}

TEST(Level, OnceRaised_StaysAcrossRestarts) {
  Machine m;
  m.apply(raise_level());
  EXPECT_EQ(m.state().level(), 2);
  m.apply(raise_level(1));
  m.restart();
  EXPECT_EQ(m.state().level(), 2) << "and is never lowered";
}

TEST(Level, RaisedInAnEmptyState_MakesItRevisionOne) {
  Machine m;
  std::vector<Revision> told;
  m.observer().tell([&](Revision revision, std::span<const Change>) { told.push_back(revision); });
  m.apply(raise_level());
  EXPECT_EQ(told, std::vector{Revision(1)});
  EXPECT_EQ(m.state().revision(), Revision(1));
  EXPECT_EQ(m.read(with_prefix(""), Revision(1)), "");
  EXPECT_EQ(changes_from(m, 0), Lines{});
  m.apply(compact(1));
  EXPECT_EQ(m.state().compaction_step(Revision(), Revision(1), 1, 1).compact_to, Revision(1));
  m.write(put("a", "1"));
  EXPECT_EQ(m.state().revision(), Revision(2));
  EXPECT_EQ(m.read(with_prefix(""), Revision(1)), "");
  EXPECT_EQ(changes_from(m, 1), Lines{"2: put a=1 v1 c2 prev0"});
  m.apply(raise_level());
  EXPECT_EQ(m.state().revision(), Revision(2));
}

TEST(Level, Raised_ResetsTheDigest) {
  Machine a;
  Machine b;
  a.write(put("a", "1"));
  b.write(put("a", "1", {.want_previous = true}));  // the same content from a different log
  EXPECT_NE(a.state().position().digest, b.state().position().digest);
  a.apply(raise_level());
  b.apply(raise_level());
  EXPECT_EQ(a.state().position().digest, b.state().position().digest);
  a.write(put("a", "2"));
  b.write(put("a", "3"));
  EXPECT_NE(a.state().position().digest, b.state().position().digest);
}

TEST(Time, IsMonotonic) {
  Machine m;
  m.set_now(5000);
  m.apply(raise_level());
  m.set_now(9000);
  m.set_clock(90);
  m.write(put("a", "1"));  // 2
  m.restart();
  m.set_now(6000);
  m.set_clock(60);
  m.write(put("a", "2"));  // 3
  EXPECT_EQ(m.state().clock_ms(), 90u);
  const auto history = m.state().history({.key = "a"});
  ASSERT_EQ(history->items.size(), 2u);
  EXPECT_EQ(history->items[0].time_ms, 9000u);
  m.write(grant(1));
  EXPECT_EQ(m.state().lease(LeaseId(1))->granted_at_ms, 9000u);
}

TEST(Time, MapsToTheRevisionAtThatTime) {
  Machine m;
  m.set_now(1000);
  m.write(put("a", "0"));  // 1
  m.set_now(2000);
  m.apply(raise_level());
  for (std::uint64_t n = 1; n <= 50; ++n) {  // 2 to 51
    m.set_now(2000 + 10 * n);
    m.write(put("a", std::to_string(n)));
  }
  const auto at = [&](std::uint64_t ms) { return m.state().revision_at(ms); };
  EXPECT_EQ(at(1999).error().code, ErrorCode::kCompacted)
      << "times are known only since the level was raised";
  EXPECT_EQ(at(1999).error().message, "the oldest time that can be read is 1970-01-01T00:00:02Z");
  EXPECT_EQ(*at(2000), Revision(1));
  EXPECT_EQ(*at(2009), Revision(1));
  for (std::uint64_t n = 1; n <= 50; ++n) {
    EXPECT_EQ(*at(2000 + 10 * n), Revision(1 + n));
    EXPECT_EQ(*at(2009 + 10 * n), Revision(1 + n));
  }
  m.apply(compact(31));
  EXPECT_EQ(*at(2300), Revision(31));
  EXPECT_EQ(at(2299).error().code, ErrorCode::kCompacted);
  EXPECT_EQ(at(2299).error().message, "the oldest time that can be read is 1970-01-01T00:00:03Z");
  EXPECT_EQ(at(2299).error().revision, Revision(31));
  EXPECT_EQ(*at(1u << 30), Revision(51));
}

TEST(Time, BeforeTheFirstKey_IsTheEmptyState) {
  Machine m;
  m.set_now(2000);
  m.apply(raise_level());
  EXPECT_EQ(*m.state().revision_at(2000), Revision(1));
  m.set_now(3000);
  m.write(put("a", "1"));
  EXPECT_EQ(*m.state().revision_at(2999), Revision(1));
  EXPECT_EQ(m.read(with_prefix(""), Revision(1)), "");
}

// Like the state of a cluster that was restored from a backup.
TEST(Time, IsKnownFromTheStart_WhenTheStateHasNoHistory) {
  Machine m;
  m.set_now(2000);
  m.apply(raise_level());
  m.write(put("a", "1"));
  m.state().save();
  const std::string bytes(*m.tables().get(Table::kMeta, kMetaKey));
  Meta meta = read_record<Meta>(Table::kMeta, kMetaKey, bytes);
  meta.revision = meta.compacted = Revision(1000);
  std::string record;
  encode(meta, record);
  m.tables().put(Table::kMeta, kMetaKey, record);
  m.tables().erase_before(Table::kChanges, ChangeKey({Revision(1000), 0}));
  m.state().reload();
  EXPECT_EQ(m.state().revision_at(1999).error().code, ErrorCode::kCompacted);
  EXPECT_EQ(*m.state().revision_at(5000), Revision(1000));
  m.set_now(6000);
  m.write(put("a", "2"));
  EXPECT_EQ(*m.state().revision_at(5999), Revision(1000));
  EXPECT_EQ(*m.state().revision_at(6000), Revision(1001));
  EXPECT_EQ(m.read(with_prefix(""), Revision(1000)), "a=1");
}

TEST(Clock, FindsRevisionsByAge) {
  Machine m;
  m.write(put("a", "0"));  // 1, at level 1
  m.apply(raise_level());
  for (std::uint64_t n = 1; n <= 20; ++n) {  // 2 to 21
    m.set_clock(10 * n);
    m.write(put("a", std::to_string(n)));
  }
  EXPECT_EQ(m.state().newest_by_clock(9), Revision(1));
  EXPECT_EQ(m.state().newest_by_clock(10), Revision(2));
  EXPECT_EQ(m.state().newest_by_clock(19), Revision(2));
  EXPECT_EQ(m.state().newest_by_clock(1000), Revision(21));
  m.apply(compact(10));
  EXPECT_EQ(m.state().newest_by_clock(89), Revision());
  EXPECT_EQ(m.state().newest_by_clock(90), Revision(10));
}

TEST(Size, FindsTheOldestRevisionWithinAByteLimit) {
  Machine m;
  EXPECT_EQ(m.state().oldest_within(0), Revision(0));
  make_history(m);  // 1, 1, 1, 3 and 1 changes
  EXPECT_EQ(m.state().oldest_within(7 * kChangeBytes), Revision(0));
  EXPECT_EQ(m.state().oldest_within(7 * kChangeBytes - 1), Revision(2));
  EXPECT_EQ(m.state().oldest_within(4 * kChangeBytes), Revision(4));
  EXPECT_EQ(m.state().oldest_within(3 * kChangeBytes), Revision(5));
  EXPECT_EQ(m.state().oldest_within(0), Revision(5)) << "the newest revision stays";
}

// ---------------------------------------------------------------------------------------------
// The history of one key

Lines versions_of(Machine& m, std::string_view key, std::size_t limit = 0) {
  Lines lines;
  std::string cursor;
  do {
    const auto page = m.state().history({.key = key, .limit = limit, .cursor = cursor});
    if (!page.ok()) return {std::string(to_string(page.error().code))};
    EXPECT_TRUE(limit == 0 || page->items.size() <= limit);
    for (const KeyVersion& item : page->items) {
      lines.push_back(item.deleted ? fmt::format("{}: deleted by {}", item.revision, item.author)
                                   : fmt::format("{}: {} v{} c{} by {}", item.revision, item.value,
                                                 item.version, item.create_revision, item.author));
      lines.back() += fmt::format(" at {}", item.time_ms);
    }
    cursor = page->cursor;
  } while (!cursor.empty());
  return lines;
}

TEST(HistoryOfAKey, ListsValueAuthorAndTime) {
  Machine m;
  m.set_now(1);
  m.apply(raise_level());
  const auto by = [&](std::string author, std::uint64_t now, const WriteFill& write) {
    m.set_author(std::move(author));
    m.set_now(now);
    m.write(write);
  };
  by("ann", 10, put("a", "1"));      // 2
  by("bob", 20, put("b", "other"));  // 3
  by("bob", 30, put("a", "2"));      // 4
  by("", 40, erase(single("a")));    // 5
  by("ann", 50, put("a", "3"));      // 6
  const Lines all = {"6: 3 v1 c6 by ann at 50", "5: deleted by  at 40", "4: 2 v2 c2 by bob at 30",
                     "2: 1 v1 c2 by ann at 10"};
  EXPECT_EQ(versions_of(m, "a"), all);
  for (std::size_t limit = 1; limit < 5; ++limit) EXPECT_EQ(versions_of(m, "a", limit), all);
  EXPECT_EQ(versions_of(m, "none"), Lines{});
  EXPECT_EQ(versions_of(m, ""), Lines{"emptyKey"});
  m.apply(compact(4));
  EXPECT_EQ(versions_of(m, "a", 1), (Lines{all[0], all[1], all[2], "2: 1 v1 c2 by  at 10"}))
      << "what 4 replaced is kept with it";
  EXPECT_EQ(versions_of(m, "b"), Lines{"3: other v1 c3 by  at 20"})
      << "and so is the current version";
  m.apply(compact(6));
  EXPECT_EQ(versions_of(m, "a"), Lines{all[0]});
  m.write(erase(single("a")));
  m.write(put("b", "2"));
  m.apply(compact(8));
  EXPECT_EQ(versions_of(m, "a"), Lines{});
}

TEST(HistoryOfAKey, PagesAreBounded) {
  Machine m;
  const std::string large(limits::kResponseBytesMax / 2, 'x');
  for (int i = 0; i < 5; ++i) m.write(put("large", large));
  const auto page = m.state().history({.key = "large"});
  EXPECT_EQ(page->items.size(), 1u);
  EXPECT_NE(page->cursor, "");
  for (std::size_t i = 0; i < limits::kHistoryItemsMax + 1; ++i) m.write(put("small", "1"));
  EXPECT_EQ(m.state().history({.key = "small"})->items.size(), limits::kHistoryItemsMax);
  EXPECT_EQ(m.state().history({.key = "small", .limit = SIZE_MAX})->items.size(),
            limits::kHistoryItemsMax);
}

TEST(HistoryOfAKey, Cursor_IsValidOnlyForItsKey_AndEndsAtTheCompactionRevision) {
  Machine m;
  make_history(m);
  const auto code = [&](std::string_view key, std::string_view cursor) {
    const auto page = m.state().history({.key = key, .limit = 1, .cursor = cursor});
    return page.ok() ? "ok" : std::string(to_string(page.error().code));
  };
  const std::string cursor = m.state().history({.key = "a", .limit = 1})->cursor;
  EXPECT_EQ(code("a", cursor), "ok");
  EXPECT_EQ(code("b", cursor), "invalidArgument");
  EXPECT_EQ(code("a", "nonsense"), "invalidArgument");
  EXPECT_EQ(code("a", std::string(12, '\xff')), "invalidArgument");
  m.write(put("b", "3"));
  m.apply(compact(6));
  const auto rest = m.state().history({.key = "a", .cursor = cursor});
  EXPECT_TRUE(rest->items.empty());
  EXPECT_EQ(rest->cursor, "");
  EXPECT_EQ(rest->compacted, Revision(6));
}

TEST(HistoryBytes, CountTheChangesThatAreKept) {
  Machine m;
  m.apply(raise_level());
  EXPECT_EQ(m.state().history_bytes(), 0u);
  m.write_all({put("a", "1"), put("b", "2"), put("c", "3")});
  EXPECT_EQ(m.state().history_bytes(), 3 * limits::kChangeBytesMin);
  m.apply(compact(m.state().revision().value()));
  EXPECT_EQ(m.state().history_bytes(), limits::kChangeBytesMin);
}

CommandFill found_from_clock() {
  return [](schema::Command::Builder command) {
    raise_level(kClockStartLevel)(command);
    command.setStartsFromClock(true);
  };
}

TEST(FoundedFromTheClock, RepeatsNoNumberOfAnEarlierCluster_AndKnowsItsWholeHistory) {
  constexpr std::uint64_t kNowMs = 1'800'000'000'000;
  const auto found = [](Machine& machine, std::uint64_t now_ms) {
    machine.set_now(now_ms);
    machine.apply(found_from_clock());
    machine.restart();
    const auto result =
        expect<TxnResult>(machine.write(txn({.then = {op_sequential_put("q/", "")}})));
    return std::get<std::string>(result.results.at(0).value);
  };
  Machine earlier;
  Machine later;
  const std::string earlier_key = found(earlier, kNowMs);
  EXPECT_GT(found(later, kNowMs + 1000), earlier_key);
  EXPECT_GT(later.state().founded_at().value(), earlier.state().revision().value() + 100'000);
  EXPECT_EQ(later.read(with_prefix(""), earlier.state().revision()), "compacted");
  EXPECT_EQ(later.state().compacted(), later.state().founded_at());
  EXPECT_EQ(later.state().restored_at(), later.state().founded_at()) << "for quiet watches";
  EXPECT_EQ(later.state().revision(), later.state().founded_at().next());
}

TEST(FoundedFromTheClock, SurvivesAClockOf1970_AndLeavesExistingDataAlone) {
  Machine early;
  early.apply(found_from_clock());
  EXPECT_EQ(early.state().revision(), Revision(2));
  Machine used;
  used.set_now(1'800'000'000'000);
  used.write(put("k", "v"));
  used.apply(found_from_clock());
  EXPECT_EQ(used.state().revision(), Revision(1));
}

}  // namespace
}  // namespace coord::service
