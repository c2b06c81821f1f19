// The limits on the work of one log entry. Entries are applied on the event loop, so none may take
// long, whatever the size of the state. The tests count steps.
#include <gtest/gtest.h>

#include "service/state/limits.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

constexpr std::size_t kMax = limits::kWriteKeysMax;

std::string name(std::size_t i) {
  return fmt::format("big/{:06}", i);
}

class Bounded : public ::testing::Test {
 protected:
  Bounded() { m.apply(raise_level()); }

  // Level 1 has no limit, so it is the fastest way to create that many keys.
  void fill(std::size_t keys, std::uint64_t lease = 0) {
    std::vector<WriteFill> puts;
    for (std::size_t i = 0; i < keys; ++i) puts.push_back(put(name(i), "v", {.lease = lease}));
    m.write_all(std::move(puts));
    m.observer().take();
  }
  std::size_t keys() const { return count("big/"); }
  std::size_t count(std::string_view prefix) const {
    return m.state().range({.range = with_prefix(prefix), .count_only = true})->count;
  }

  // The cost of one entry. A deleted key is read twice, in its range and by itself, and causes
  // three writes. A key with a lease also updates the lease.
  void expect_bounded() {
    const auto steps = m.tables().take_steps();
    EXPECT_LE(steps.reads, 4 * kMax + 100);
    EXPECT_LE(steps.writes, 5 * kMax + 100);
  }
  // Proposes batches until the result is final, as a leader does.
  WriteResult finish(WriteResult result) {
    while (const auto* removal = std::get_if<Unfinished>(&result.value)) {
      m.tables().take_steps();
      result = m.apply(next_batch(removal->number)).writes.at(0);
      expect_bounded();
      ++entries;
    }
    return result;
  }
  WriteResult begin(const WriteFill& write) {
    m.tables().take_steps();
    WriteResult result = m.write(write);
    expect_bounded();
    entries = 1;
    return result;
  }

  mutable Machine m;
  std::size_t entries = 0;
};

TEST_F(Bounded, Delete_TakesOneEntry_WhenAtTheLimit) {
  fill(kMax);
  const Revision before = m.state().revision();
  EXPECT_EQ(expect<DeleteResult>(begin(erase(prefix("big/")))).deleted, kMax);
  EXPECT_EQ(m.state().revision(), before.next());
  EXPECT_TRUE(m.state().removals().empty());
}

// Each deleted value is copied to the history.
TEST_F(Bounded, Delete_TakesSmallerBatches_WhenItIsNotAtomicAnywayAndValuesAreLarge) {
  const auto entries_to_delete = [&](std::size_t size) {
    fill(size);
    for (std::size_t i = 0; i < 20; ++i) m.write(put(name(i), std::string(limits::kMiB, 'v')));
    EXPECT_EQ(expect<DeleteResult>(finish(begin(erase(prefix("big/"))))).deleted, size);
    EXPECT_EQ(keys(), 0u);
    return entries;
  };
  EXPECT_EQ(entries_to_delete(kMax + 1), 2u);
  m.apply(raise_level(kEtcdLevel));
  EXPECT_EQ(entries_to_delete(kMax), 1u);
  EXPECT_EQ(entries_to_delete(kMax + 1), 21u);
}

TEST_F(Bounded, Delete_ContinuesInLaterEntries_WhenOverTheLimit) {
  for (const std::size_t size : {kMax + 1, 5 * kMax / 2, 10 * kMax}) {
    SCOPED_TRACE(size);
    fill(size);
    const Revision before = m.state().revision();
    const WriteResult result = finish(begin(erase(prefix("big/"))));
    const std::size_t parts = (size + kMax - 1) / kMax;
    EXPECT_EQ(expect<DeleteResult>(result).deleted, size);
    EXPECT_EQ(entries, parts);
    EXPECT_EQ(result.revision.value(), before.value() + parts) << "the revision of the last batch";
    EXPECT_EQ(m.state().revision(), result.revision);
    EXPECT_EQ(keys(), 0u);
    EXPECT_TRUE(m.state().removals().empty());
  }
}

TEST_F(Bounded, Delete_ContinuesInLaterEntries_WhenThereAreManyTombstones) {
  const std::size_t size = limits::kWriteKeysScannedMax + 10;
  fill(size);
  finish(begin(erase(prefix("big/"))));
  m.write(put(name(size), "last"));
  m.tables().take_steps();
  const WriteResult first = m.write(erase(prefix("big/")));
  EXPECT_LE(m.tables().take_steps().reads, limits::kWriteKeysScannedMax + 100);
  EXPECT_EQ(expect<DeleteResult>(finish(first)).deleted, 1u);
}

TEST_F(Bounded, RevisionsWithinALargeDelete_AreKnown_UntilTheyAreCompacted) {
  fill(kMax + 1);
  m.apply(raise_level(kDeleteSpansLevel));
  const auto is_whole = [&](std::string_view prefix, Revision at) {
    return m.state().check_whole_deletes(with_prefix(prefix), at).ok();
  };
  const Revision before = m.state().revision();
  const WriteResult begun = begin(erase(prefix("big/")));
  EXPECT_FALSE(is_whole("big/", before.next()));
  m.write(put("other", "v"));
  const Revision last = finish(begun).revision;
  m.restart();
  for (Revision at = before.next(); at < last; at = at.next()) {
    EXPECT_EQ(m.state().check_whole_deletes(with_prefix("big/0"), at).error().revision, before);
    EXPECT_FALSE(is_whole("", at));
    EXPECT_TRUE(is_whole("big0", at) && is_whole("a", at));
    EXPECT_TRUE(m.state().check_whole_deletes(key(name(0)), at).ok());
  }
  EXPECT_TRUE(is_whole("big/", before) && is_whole("big/", last));
  const std::size_t records = m.tables().size(Table::kMeta);
  m.apply(compact(last.value() - 1));
  EXPECT_FALSE(is_whole("big/", Revision(last.value() - 1)));
  m.apply(compact(last.value()));
  EXPECT_EQ(m.tables().size(Table::kMeta), records - 1);
}

TEST_F(Bounded, Delete_KeepsKeysWrittenMeanwhile) {
  fill(2 * kMax);
  m.write(put("_", "not in the range"));
  const WriteResult first = begin(erase(to_end("big/")));
  m.write_all({put(name(0), "new"), put(name(2 * kMax - 1), "new"), put("c", "new")});
  EXPECT_EQ(expect<DeleteResult>(finish(first)).deleted, 2 * kMax - 1);
  EXPECT_EQ(m.read(with_prefix("")),
            fmt::format("_=not in the range {}=new {}=new c=new", name(0), name(2 * kMax - 1)));
}

TEST_F(Bounded, Delete_RecordsItsAuthorInEveryBatch) {
  fill(kMax + 1);
  m.set_author("ann");
  const WriteResult first = begin(erase(prefix("big/")));
  m.set_author("");
  finish(first);
  EXPECT_EQ(m.state().history({.key = name(kMax)})->items.at(0).author, "ann");
}

TEST_F(Bounded, RetryInASession_GetsTheFinalResult) {
  m.write(grant(7, {.session = true}));
  fill(5 * kMax / 2);
  const WriteFill write = in_session(7, 1, erase(prefix("big/")));
  const WriteResult first = begin(write);
  const std::uint64_t removal = expect<Unfinished>(first).number;
  EXPECT_EQ(expect<Unfinished>(m.write(write)).number, removal) << "it is under way";
  m.restart();
  EXPECT_EQ(keys(), 3 * kMax / 2) << "a retry deletes nothing by itself";
  m.write(put(name(3), "new"));
  const WriteResult last = finish(m.write(write));
  EXPECT_EQ(expect<DeleteResult>(last).deleted, 5 * kMax / 2);
  for (int i = 0; i < 2; ++i) {
    const WriteResult again = m.write(write);
    EXPECT_EQ(expect<DeleteResult>(again).deleted, 5 * kMax / 2);
    EXPECT_EQ(again.revision, last.revision);
    m.restart();
  }
  EXPECT_EQ(keys(), 1u);
  const Error late = expect<Error>(m.apply(next_batch(removal)).writes.at(0));
  EXPECT_EQ(late.outcome, Outcome::kApplied) << "another leader has finished it";
}

TEST_F(Bounded, ConcurrentDeletes_AreIndependent) {
  fill(3 * kMax);
  const auto firsts = m.write_all(
      {erase(half_open("big/", name(3 * kMax / 2))), erase(to_end(name(3 * kMax / 2)))});
  EXPECT_EQ(keys(), 2 * kMax) << "both together changed as much as one entry may";
  const std::uint64_t one = expect<Unfinished>(firsts[0]).number;
  EXPECT_LT(one, expect<Unfinished>(firsts[1]).number);
  EXPECT_EQ(expect<DeleteResult>(finish(firsts[1])).deleted, 3 * kMax / 2);
  EXPECT_EQ(expect<DeleteResult>(finish(firsts[0])).deleted, 3 * kMax / 2);
  EXPECT_EQ(keys(), 0u);
}

TEST_F(Bounded, GuardedDelete_StopsWhenTheLockIsLost) {
  m.write(grant(1));
  fill(2 * kMax);
  const LockToken token = token_of(m.write(acquire(lock("l"), 1)));
  const WriteResult first = begin(guarded(lock("l"), token.value(), erase(prefix("big/"))));
  m.write(release(lock("l"), 1));
  const Error error = expect<Error>(finish(first));
  EXPECT_EQ(error.code, ErrorCode::kStaleToken);
  EXPECT_EQ(error.outcome, Outcome::kUnknown) << "half of it was deleted";
  EXPECT_EQ(keys(), kMax);
  EXPECT_TRUE(m.state().removals().empty());
}

TEST_F(Bounded, DeleteThatReturnsAllValues_IsRefusedIfItIsLarge) {
  fill(kMax + 1);
  const Error error = expect<Error>(begin(erase(prefix("big/"), true)));
  EXPECT_EQ(error.code, ErrorCode::kTooManyOperations);
  EXPECT_EQ(error.outcome, Outcome::kNotApplied);
  EXPECT_EQ(keys(), kMax + 1);
  m.write(erase(single(name(0))));
  EXPECT_EQ(expect<DeleteResult>(begin(erase(prefix("big/"), true))).previous.size(), kMax);
}

TEST_F(Bounded, TransactionThatChangesTooMuch_IsRefused) {
  fill(kMax);
  const Revision before = m.state().revision();
  const Error error =
      expect<Error>(begin(txn({.then = {op_put("a", "1"), op_erase(prefix("big/"))}})));
  EXPECT_EQ(error.code, ErrorCode::kTooManyOperations);
  EXPECT_EQ(error.outcome, Outcome::kNotApplied);
  EXPECT_EQ(m.state().revision(), before);
  EXPECT_EQ(keys(), kMax);
  EXPECT_TRUE(expect<TxnResult>(begin(txn({.then = {op_erase(prefix("big/"))}}))).succeeded);
  EXPECT_EQ(m.state().revision(), before.next());
}

TEST_F(Bounded, Count_StopsWhenItIsDecided) {
  fill(2 * kMax);
  const auto counted = [&](Operator op, std::uint64_t n) {
    m.tables().take_steps();
    const auto result =
        expect<TxnResult>(m.write(txn({.compares = {count_is(prefix("big/"), op, n)}})));
    EXPECT_LE(m.tables().take_steps().reads, n + 10);
    return fmt::format("{} {}", result.succeeded, result.succeeded ? 0 : result.met_count);
  };
  EXPECT_EQ(counted(Operator::GREATER_OR_EQUAL, 1), "true 0");
  EXPECT_EQ(counted(Operator::GREATER, 0), "true 0");
  EXPECT_EQ(counted(Operator::EQUAL, 3), "false 4");
  EXPECT_EQ(counted(Operator::LESS, 3), "false 4");
  EXPECT_EQ(counted(Operator::EQUAL, 2 * kMax), "true 0");
  EXPECT_EQ(counted(Operator::GREATER, 2 * kMax), fmt::format("false {}", 2 * kMax));
}

TEST_F(Bounded, Transaction_HasOneScanLimitForAllOperations) {
  fill(6 * kMax);
  const auto looks = [&](std::vector<CompareFill> compares, std::vector<OperationFill> then) {
    m.tables().take_steps();
    const WriteResult result =
        m.write(txn({.compares = std::move(compares), .then = std::move(then)}));
    EXPECT_LE(m.tables().take_steps().reads, limits::kWriteKeysScannedMax + 100);
    if (!result.failed()) return std::string("fine");
    EXPECT_EQ(expect<Error>(result).outcome, Outcome::kNotApplied);
    return std::string(to_string(error_of(result)));
  };
  const auto all = count_is(prefix("big/"), Operator::EQUAL, 6 * kMax);
  const auto read = op_get(prefix("big/"), {.count_only = true});
  EXPECT_EQ(looks({all}, {}), "fine");
  EXPECT_EQ(looks({}, {read}), "fine");
  EXPECT_EQ(looks({all, all}, {}), "tooManyOperations");
  EXPECT_EQ(looks({all}, {read}), "tooManyOperations");
  EXPECT_EQ(looks({}, {read, op_txn({.compares = {all}})}), "tooManyOperations");
  EXPECT_EQ(looks({all}, {op_get(prefix("big/"), {.limit = 10})}), "fine");
}

TEST_F(Bounded, LeaseWithManyKeys_EndsInBatches_AndReleasesLocksFirst) {
  m.write_all({grant(1), grant(2), acquire(lock("l"), 1), acquire(lock("l"), 2)});
  fill(5 * kMax / 2, 1);
  m.tables().take_steps();
  m.apply(expire({m.expiry(1)}));
  expect_bounded();
  EXPECT_FALSE(m.state().lease(LeaseId(1)));
  EXPECT_EQ(m.state().lock(lock("l"))->holders.at(0).lease, LeaseId(2));
  EXPECT_NEAR(static_cast<double>(keys()), 1.5 * kMax, 2) << "the lock has its keys, too";
  EXPECT_EQ(error_of(m.write(grant(1))), ErrorCode::kLeaseExists);
  m.restart();
  ASSERT_EQ(m.state().removals().size(), 1u);
  m.write(put(name(5 * kMax / 2 - 1), "of nobody"));
  finish({m.state().revision(), m.state().removals().at(0).removal});
  EXPECT_EQ(m.read(with_prefix("big/")), name(5 * kMax / 2 - 1) + "=of nobody");
  EXPECT_FALSE(m.write(grant(1)).failed());
  EXPECT_EQ(m.state().lease_keys(LeaseId(1)).size(), 0u);
}

TEST_F(Bounded, ManyLeasesInOneEntry_EndInBatches) {
  for (std::uint64_t id = 1; id <= 3; ++id) {
    std::vector<WriteFill> puts{grant(id)};
    for (std::size_t i = 0; i < kMax; ++i) {
      puts.push_back(put(fmt::format("big/{}/{}", id, i), "v", {.lease = id}));
    }
    m.write_all(std::move(puts));
  }
  m.tables().take_steps();
  m.apply(expire({m.expiry(1), m.expiry(2), m.expiry(3)}));
  expect_bounded();
  EXPECT_EQ(m.state().lease_count(), 0u);
  EXPECT_EQ(keys(), 2 * kMax);
  while (!m.state().removals().empty()) {
    finish({m.state().revision(), m.state().removals().front().removal});
  }
  EXPECT_EQ(keys(), 0u);
  EXPECT_EQ(m.tables().size(Table::kLeaseKeys), 0u);
}

TEST_F(Bounded, Revoke_Completes_WhenAllKeysAreDeleted) {
  m.write_all({grant(1), grant(7, {.session = true})});
  fill(2 * kMax, 1);
  const WriteFill write = in_session(7, 1, revoke(1));
  const WriteResult first = begin(write);
  EXPECT_EQ(keys(), kMax);
  expect<LeaseRevokeResult>(finish(first));
  EXPECT_EQ(keys(), 0u);
  expect<LeaseRevokeResult>(m.write(write));
}

TEST_F(Bounded, LeaseWithManyLocks_EndsInBatches) {
  std::vector<WriteFill> all{grant(1)};
  for (std::size_t i = 0; i < kMax + 10; ++i) all.push_back(acquire(lock(name(i)), 1));
  m.write_all(std::move(all));
  m.apply(expire({m.expiry(1)}));
  EXPECT_EQ(m.state().locks(false, "", "", SIZE_MAX).size(), 10u);
  finish({m.state().revision(), m.state().removals().at(0).removal});
  EXPECT_EQ(m.tables().size(Table::kLocks), 0u);
}

TEST_F(Bounded, Compaction_OfOneLargeRevision_RunsInBatches) {
  for (const std::size_t size : {kMax / 10, kMax}) {
    fill(size);
    m.write(erase(prefix("big/")));
    m.write(put("a", "1"));
    const Revision line = m.state().revision();
    std::size_t steps = 0;
    do {
      m.tables().take_steps();
      m.apply(compact(line.value()));
      EXPECT_LE(m.tables().take_steps().reads, 3 * limits::kCompactDeletesMax + 10);
      EXPECT_EQ(m.state().compacted(), line);
      EXPECT_EQ(m.get(name(5)), "") << "as before";
      ++steps;
    } while (m.state().compacting());
    EXPECT_EQ(steps, size / limits::kCompactDeletesMax + 1);
    EXPECT_EQ(m.tables().size(Table::kKeys), 1u);
    EXPECT_EQ(m.tables().size(Table::kChanges), 1u);
    EXPECT_EQ(m.tables().size(Table::kDeletes), 0u);
  }
}

// Commands of level 1 keep their meaning: one entry does everything.
TEST(Unbounded, BelowLevel2_OneEntryDoesItAll) {
  Machine m;
  std::vector<WriteFill> puts{grant(1)};
  for (std::size_t i = 0; i < 2 * kMax; ++i) puts.push_back(put(name(i), "v"));
  m.write_all(puts);
  const auto count = count_is(prefix("big/"), Operator::EQUAL, 3);
  EXPECT_EQ(expect<TxnResult>(m.write(txn({.compares = {count}}))).met_count, 2 * kMax);
  EXPECT_EQ(expect<DeleteResult>(m.write(erase(prefix("big/")))).deleted, 2 * kMax);
  m.write_all(puts);
  EXPECT_TRUE(expect<TxnResult>(m.write(txn({.then = {op_erase(prefix("big/"))}}))).succeeded);
  m.write_all(puts);
  m.apply(raise_level());
  // Proposed before the level was raised, by a leader without the limit.
  const auto old = [](schema::Command::Builder command) {
    writes({erase(prefix("big/"))})(command);
    command.setVersion(1);
  };
  EXPECT_EQ(expect<DeleteResult>(m.apply(old).writes.at(0)).deleted, 2 * kMax);
}

}  // namespace
}  // namespace coord::service
