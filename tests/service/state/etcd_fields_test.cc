// What feature level 3 adds for etcd's clients. state_property_test.cc compares the meaning of the
// fields with a model; the cases here are those at the limits, and between levels.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "schema/selection.h"
#include "service/state/limits.h"
#include "tests/service/state/access_fixture.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

class EtcdFields : public testing::Test {
 protected:
  EtcdFields() { m_.apply(raise_level(kEtcdLevel)); }

  RangeResult get_in_txn(RangeFill range, GetOptions options) {
    const auto result = m_.write(txn({.then = {op_get(std::move(range), options)}}));
    return std::get<RangeResult>(expect<TxnResult>(result).results.at(0).value);
  }
  void put_mebibytes(int count) {
    for (int i = 0; i < count; ++i)
      m_.write(put(std::to_string(i), std::string(limits::kMiB - 1, 'v')));
  }

  Machine m_;
};

TEST(EtcdFieldsBelowTheirLevel, Fields_AreIgnored_AsByAnOlderMember) {
  Machine m;
  m.apply(raise_level(2));
  m.write(put("a", "new", {.keep_value = true}));
  m.write(txn({.then = {op_put("b", "1"), op_get(single("a"), {.revision = 99}),
                        op_txn({.compares = {exists("b")}, .then = {op_put("c", "1")}})},
               .compares_first = true}));
  EXPECT_EQ(m.read(with_prefix("")), "a=new b=1 c=1");
  m.apply(publish_member({MemberId(1), "n1", "p", "c", "http://c"}));
  EXPECT_EQ(m.state().members().at(0).client_url, "");
  EXPECT_TRUE(m.apply(change_alarms({{MemberId(1)}})).failure);
  EXPECT_TRUE(m.state().alarms().empty());
}

TEST_F(EtcdFields, RevisionOne_CanBeReadAndCompacted_ThoughItHasNoChange) {
  EXPECT_EQ(m_.state().revision(), Revision(1));
  EXPECT_EQ(m_.state().compaction_step({}, Revision(1), 1, 1).compact_to, Revision(1));
  m_.apply(compact(1));
  m_.restart();
  EXPECT_EQ(m_.state().compacted(), Revision(1));
  EXPECT_EQ(m_.write(put("a", "1")).revision, Revision(2));
  EXPECT_EQ(m_.read(with_prefix(""), Revision(1)), "");
  EXPECT_EQ(get_in_txn(prefix(""), {.revision = 1}).count, 0u);
}

TEST_F(EtcdFields, SkipReserved_ReadsNoReservedKey_OnAnyPage) {
  m_.write_all({grant(1), put("A", "1"), put("_coord0", "2"), put("z", "3")});
  for (int i = 0; i < 50; ++i) m_.write(acquire(lock(std::to_string(i)), 1));
  RangeQuery query{.range = with_prefix(""), .skip_reserved = true};
  EXPECT_EQ(m_.state().range(query)->scanned, 3u);
  query.limit = 1;
  const auto first = m_.state().range(query);
  query.cursor = first->cursor;
  EXPECT_EQ(m_.state().range(query)->items.at(0).key, "_coord0");
  EXPECT_EQ(m_.state().range({.range = key("_coord/lock/1"), .skip_reserved = true})->count, 0u);
  EXPECT_EQ(m_.state().range({.range = with_prefix("")})->count, 53u);
}

TEST_F(EtcdFields, ComparesFirst_RaisesTheReplyLimit_AndASelectionIsNeverCut) {
  put_mebibytes(8);
  const auto get_all = op_get(prefix(""), {.selection = Selection()});
  EXPECT_EQ(error_of(m_.write(txn({.then = {get_all}}))), ErrorCode::kRequestTooLarge);
  EXPECT_FALSE(m_.write(txn({.then = {get_all}, .compares_first = true})).failed());
  const auto erase_all = op_erase(prefix(""), true);
  m_.write(put("x", ""));
  EXPECT_EQ(error_of(m_.write(txn({.then = {erase_all}, .compares_first = true}))),
            ErrorCode::kRequestTooLarge);
  m_.write(erase(single("x")));
  EXPECT_FALSE(m_.write(txn({.then = {erase_all}, .compares_first = true})).failed());
}

TEST_F(EtcdFields, ComparesFirst_DecidesOnTheStateBeforeTheTransaction) {
  const auto if_a_exists = op_txn({.compares = {exists("a")}, .then = {op_put("b", "1")}});
  m_.write(txn({.then = {op_put("a", "1"), if_a_exists}, .compares_first = true}));
  EXPECT_EQ(m_.read(with_prefix("")), "a=1");
  TxnParts keep{.then = {op_put("c", "1"), op_put("c", "", {.keep_value = true})},
                .compares_first = true};
  EXPECT_EQ(error_of(m_.write(txn(keep))), ErrorCode::kKeyNotFound);
  keep.compares_first = false;
  m_.write(txn(keep));
  EXPECT_EQ(m_.get("c"), "c=1");
}

TEST_F(EtcdFields, KeptValues_AreLimited_InOneTransaction) {
  put_mebibytes(1);
  const auto keep = op_put("0", "", {.keep_value = true});
  EXPECT_FALSE(m_.write(txn({.then = std::vector(8, keep)})).failed());
  EXPECT_EQ(error_of(m_.write(txn({.then = std::vector(9, keep)}))), ErrorCode::kRequestTooLarge);
}

TEST_F(EtcdFields, ScanLimit_CountsOwnKeysAndOldVersions) {
  TxnParts own{.compares_first = true};
  for (int i = 0; i < 400; ++i) own.then.push_back(op_put(std::to_string(i), ""));
  own.then.insert(own.then.end(), 251, op_get(prefix(""), {.count_only = true}));
  EXPECT_EQ(error_of(m_.write(txn(own))), ErrorCode::kTooManyOperations);

  m_.write_all(std::vector(60, put("a", "1")));
  const auto oldest = op_get(single("a"), {.revision = 2});
  EXPECT_FALSE(m_.write(txn({.then = std::vector(10, oldest)})).failed());
  EXPECT_EQ(error_of(m_.write(txn({.then = std::vector(1700, oldest)}))),
            ErrorCode::kTooManyOperations);
}

TEST_F(EtcdFields, ScanLimit_CountsTheBytesOfValuesThatAreCompared) {
  put_mebibytes(4);
  const auto first_by = [&](Selection::Attribute attribute, std::size_t times) {
    const GetOptions options{.limit = 1, .keys_only = true, .selection = {{.sort_by = attribute}}};
    return m_.write(txn({.then = std::vector(times, op_get(prefix(""), options))}));
  };
  EXPECT_FALSE(first_by(Selection::Attribute::kValue, 6).failed());
  EXPECT_EQ(error_of(first_by(Selection::Attribute::kValue, 7)), ErrorCode::kTooManyOperations);
  EXPECT_FALSE(first_by(Selection::Attribute::kVersion, 100).failed());

  for (int i = 0; i < 21; ++i)
    m_.write(put("more" + std::to_string(i), std::string(limits::kMiB - 1, 'v')));
  const auto all_are = [&](Operator op, const std::string& operand) {
    return m_.write(txn({.compares = {for_each_key(prefix(""), value_is("", op, operand))}}));
  };
  EXPECT_EQ(error_of(all_are(Operator::EQUAL, std::string(limits::kMiB - 1, 'v'))),
            ErrorCode::kTooManyOperations);
  EXPECT_FALSE(all_are(Operator::GREATER, "short").failed());
}

TEST_F(EtcdFields, ComparesFirst_AllowsDeeperNesting) {
  const auto nested = [](std::size_t depth) {
    TxnParts parts;
    while (--depth > 0) parts = {.then = {op_txn(parts)}};
    parts.compares_first = true;
    return txn(parts);
  };
  EXPECT_FALSE(m_.write(nested(limits::kEtcdTransactionDepthMax)).failed());
  EXPECT_EQ(error_of(m_.write(nested(limits::kEtcdTransactionDepthMax + 1))),
            ErrorCode::kTooManyOperations);
}

TEST_F(EtcdFields, UnreadableRevision_FailsTheTransaction_WithoutItsWrites) {
  m_.write_all({put("a", "1"), put("a", "2")});
  m_.apply(compact(3));
  const auto put_and_get = [&](std::uint64_t revision) {
    return error_of(
        m_.write(txn({.then = {op_put("b", "1"), op_get(single("a"), {.revision = revision})},
                      .compares_first = true})));
  };
  EXPECT_EQ(put_and_get(2), ErrorCode::kCompacted);
  EXPECT_EQ(put_and_get(4), ErrorCode::kFutureRevision);
  EXPECT_EQ(m_.read(with_prefix("")), "a=2");
}

TEST_F(EtcdFields, Url_SurvivesARestart) {
  const MemberRecord member{MemberId(1), "n1", "p", "c", "http://c"};
  m_.apply(publish_member(member));
  m_.restart();
  EXPECT_EQ(m_.state().members(), std::vector{member});
}

TEST_F(EtcdFields, Alarms_AreABoundedSet_ThatSurvivesARestart) {
  const Alarm full{MemberId(2), Alarm::Kind::kNoSpace};
  const Alarm corrupt{MemberId(1), Alarm::Kind::kCorrupt};
  EXPECT_EQ(m_.apply(change_alarms({full, corrupt, full})).alarms_after,
            (std::vector{corrupt, full}));
  std::vector<Alarm> many;
  for (std::uint64_t i = 0; i < limits::kAlarmsMax; ++i) many.push_back({MemberId(10 + i)});
  EXPECT_EQ(m_.apply(change_alarms(many, {full})).failure->code, ErrorCode::kTooManyOperations);
  EXPECT_EQ(m_.apply(change_alarms({{MemberId(1), Alarm::Kind{9}}})).failure->code,
            ErrorCode::kUnsupported);
  m_.restart();
  EXPECT_EQ(m_.apply(change_alarms({}, {corrupt, full})).alarms_before,
            (std::vector{corrupt, full}));
  m_.restart();
  EXPECT_TRUE(m_.state().alarms().empty());
}

TEST(Selector, Limit_BoundsWhatIsKept_AndTiesAreInKeyOrder) {
  Selector<KeyValue> selector({.sort_by = Selection::Attribute::kVersion, .descending = true}, 3);
  for (std::uint64_t i = 0; i < 90; ++i) {
    KeyValue item;
    item.key = std::to_string(99 - i);
    item.version = i % 10;
    selector.offer(item);
    ASSERT_LE(selector.kept().size(), 3u);
  }
  EXPECT_TRUE(selector.more());
  std::string keys;
  for (const KeyValue& item : selector.kept()) keys += item.key + " ";
  EXPECT_EQ(keys, "10 20 30 ");
}

TEST(Selector, ItemDroppedForItsSize_IsNotSkippedByASmallerOne) {
  Selector<KeyValue> selector({}, 0, 1000);
  for (const std::string key : {"a", "b", "c", "d"}) {
    KeyValue item;
    item.key = key;
    item.value.resize(key == "c" ? 900 : 1);
    selector.offer(item);
  }
  EXPECT_TRUE(selector.more());
  EXPECT_EQ(selector.kept().rbegin()->key, "b");
}

using EtcdFieldsAccess = AccessFixture;

TEST_F(EtcdFieldsAccess, CompareOfEachKey_NeedsTheRightToReadTheRange) {
  administer({allow("ann", Right::kRead, prefix("a"))});
  const auto compare = [&](RangeFill range) {
    return code(write_as("ann", txn({.compares = {for_each_key(std::move(range), exists("a"))}})));
  };
  EXPECT_EQ(compare(prefix("ab")), "ok");
  EXPECT_EQ(compare(half_open("a", "c")), "permissionDenied");
}

}  // namespace
}  // namespace coord::service
