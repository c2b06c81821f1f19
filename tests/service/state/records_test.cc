// The bytes of records and the digest are the same on every machine and in every version: members
// compare digests, and data directories outlive the program that wrote them. A change that makes
// one of these tests fail needs a new record version, or a new version of the command.
#include "service/state/records.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "raft/base/hash.h"
#include "service/state/sessions.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

std::string hex(std::string_view bytes) {
  std::string text;
  for (const char c : bytes) fmt::format_to(std::back_inserter(text), "{:02x}", c & 0xff);
  return text;
}

template <class Record>
std::string round_trip(const Record& record) {
  std::string bytes;
  encode(record, bytes);
  Record decoded;
  EXPECT_TRUE(decode(bytes, decoded));
  std::string again;
  encode(decoded, again);
  EXPECT_EQ(hex(again), hex(bytes));
  // A truncated record is never decoded as something else, except for a key's shorter value.
  EXPECT_FALSE(decode(bytes.substr(0, 1), decoded));
  bytes[0] = 9;
  EXPECT_FALSE(decode(bytes, decoded)) << "an unknown version";
  return hex(again);
}

TEST(Records, KeyRecord) {
  EXPECT_EQ(round_trip(KeyRecord{.create_revision = Revision(1),
                                 .modified = {Revision(2), 3},
                                 .version = 4,
                                 .lease = LeaseId(5),
                                 .time_ms = 6,
                                 .value = "v"}),
            "02000100000000000000020000000000000003000000040000000000000005000000000000000600000000"
            "00000076");
  EXPECT_EQ(round_trip(KeyRecord{.deleted = true, .modified = {Revision(2), 3}, .time_ms = 6}),
            "02010000000000000000020000000000000003000000000000000000000000000000000000000600000000"
            "000000");
}

TEST(Records, ChangeRecord) {
  const ChangeRecord created{.offset = 1,
                             .clock_ms = 2,
                             .time_ms = 3,
                             .create_revision = Revision(4),
                             .version = 5,
                             .lease = LeaseId(6),
                             .author = "me",
                             .key = "k",
                             .value = "v"};
  EXPECT_EQ(
      round_trip(created),
      "0200010000000000000002000000000000000300000000000000040000000000000000000000000000000000"
      "000005000000000000000600000000000000020000006d65010000006b0100000076");
  const ChangeRecord deleted{.deleted = true,
                             .offset = 1,
                             .previous = {Revision(2), 3},
                             .key = "k",
                             .replaced = ReplacedRecord{.create_revision = Revision(4),
                                                        .version = 5,
                                                        .lease = LeaseId(6),
                                                        .time_ms = 7,
                                                        .value = "v"}};
  EXPECT_EQ(
      round_trip(deleted),
      "0203010000000000000000000000000000000000000000000000000000000000000002000000000000000300"
      "00000000000000000000000000000000000000000000010000006b0000000004000000000000000500000000"
      "0000000600000000000000070000000000000076");
}

// A member that migrated its history and one that applied the same log must have the same totals.
TEST(Records, SizeOfAChange_CountsWhatItReplaced_FromLevel2On) {
  const std::string value(1000, 'v');
  ChangeRecord change{.author = "me", .key = "key", .value = value};
  EXPECT_EQ(change_size(change, 1), 58u + 3 + 1000);
  EXPECT_EQ(change_size(change, 2), 58u + 3 + 1000);
  change.replaced = ReplacedRecord{.value = "0123456789"};
  EXPECT_EQ(change_size(change, 1), 58u + 3 + 1000);
  EXPECT_EQ(change_size(change, 2), 58u + 3 + 1000 + 10);
  change.value = {};
  EXPECT_EQ(change_size(change, 2), 512u);
}

TEST(Records, LeaseRecord) {
  LeaseRecord record;
  record.ttl = milliseconds(1);
  record.session = true;
  record.name = "n";
  record.host = "h";
  record.pid = 2;
  record.nonce = 3;
  record.granted_at_ms = 4;
  record.renewed_at = Index(5);
  record.attached_keys = 6;
  EXPECT_EQ(round_trip(record),
            "0101010000000000000003000000000000000400000000000000050000000000000006000000"
            "0000000002000000010000006e0100000068");
}

TEST(Records, LockAndItsWaiters) {
  EXPECT_EQ(round_trip(StoredLock{.mode = LockMode::kShared,
                                  .revision = Revision(1),
                                  .value = "v",
                                  .holders = {{LeaseId(2), LockToken(3), 4}}}),
            "0201010000000000000001000000760100000002000000000000000300000000000000040000000000"
            "0000");
  EXPECT_EQ(
      round_trip(LockWaiter{
          .lease = LeaseId(1), .since_ms = 2, .terms = {.mode = LockMode::kShared}, .value = "w"}),
      "01010000000000000002000000000000000177");
}

TEST(Records, WaiterKeysOfALock_AreContiguousAndOrdered) {
  const std::string zero(1, '\0');
  const std::vector<std::string> names = {"a",     "a" + zero, "a" + zero + zero, "a" + zero + "b",
                                          "a\x01", "ab"};
  std::vector<std::string> keys;
  for (const bool election : {false, true}) {
    for (const std::string& name : names) {
      for (const ClaimId id : {ClaimId{true, 1}, {true, 256}, {false, 1}, {false, 256}}) {
        keys.push_back(claim_key({election, name}, id));
        EXPECT_TRUE(keys.back().starts_with(claims_prefix({election, name})));
        EXPECT_EQ(lock_of_claim_key(keys.back()), (LockName{election, name}));
        EXPECT_EQ(claim_id(keys.back().substr(keys.back().size() - kClaimSuffixBytes)), id);
      }
    }
  }
  EXPECT_TRUE(std::is_sorted(keys.begin(), keys.end()));
  EXPECT_LT(lock_key({true, "\xff\xff"}), keys.front());
}

TEST(Records, ConfigurationRecord) {
  EXPECT_EQ(round_trip(ConfigurationRecord{.at = {Term(1), Index(2)}, .payload = "abc"}),
            "01"
            "0100000000000000"
            "0200000000000000"
            "616263");
}

TEST(Records, MemberAndMeta) {
  EXPECT_EQ(round_trip(MemberRecord{MemberId(1), "n", "p", "c"}),
            "01010000006e01000000700100000063");
  EXPECT_EQ(round_trip(Meta{.applied = {Term(1), Index(2)},
                            .digest = 3,
                            .revision = Revision(4),
                            .compacted = Revision(5),
                            .epoch = 6,
                            .last_sequential = 7,
                            .last_lease = LeaseId(8),
                            .leases = 9,
                            .change_bytes = 10,
                            .level = 11,
                            .clock_ms = 12,
                            .time_ms = 13,
                            .raised_ms = 14}),
            "02010000000000000002000000000000000300000000000000040000000000000005000000000000000600"
            "000000000000070000000000000008000000000000000900000000000000"
            "0a000000000000000b000c000000000000000d000000000000000e00000000000000");
}

TEST(Records, TableKeys_PreserveOrder) {
  EXPECT_EQ(hex(ChangeKey({Revision(258), 3})), "000000000000010200000003");
  EXPECT_EQ(change_id(ChangeKey({Revision(258), 3})), (ChangeId{Revision(258), 3}));
  EXPECT_LT(std::string_view(ChangeKey({Revision(255), 9})),
            std::string_view(ChangeKey({Revision(256), 0})));
  EXPECT_EQ(hex(holding_key(LeaseId(258), HoldingKind::kElection, "n")), "0000000000000102026e");
  EXPECT_EQ(holding_name(holding_key(LeaseId(258), HoldingKind::kElection, "n")), "n");
  EXPECT_EQ(hex(lock_key(election("n"))), "016e");
  EXPECT_EQ(lock_of_key(lock_key(election("n"))), election("n"));
  EXPECT_EQ(number_of_key(number_key(258)), 258u);
}

TEST(Replies, EveryKindOfResult_RoundTrips) {
  const KeyValue item{"k", "v", Revision(1), Revision(2), 3, LeaseId(4)};
  TxnResult inner;
  inner.succeeded = true;
  inner.results = {{std::int64_t{-5}}, {std::string("key")}};
  TxnResult outer;
  outer.failed_compare = 1;
  outer.met = item;
  outer.met_count = 2;
  outer.results = {{RangeResult{{item}, 5, true, "cursor", Revision(6)}},
                   {PutResult{item}},
                   {DeleteResult{1, {item, item}}},
                   {std::vector<TxnResult>{inner}}};
  Error error = make_error(ErrorCode::kCompacted, "message");
  error.outcome = Outcome::kUnknown;
  error.revision = Revision(7);
  const std::vector<WriteResult> results = {
      {Revision(1), error},
      {Revision(2), PutResult{item}},
      {Revision(2), PutResult{}},
      {Revision(3), DeleteResult{7, {item}}},
      {Revision(4), CompareAndSwapResult{false, item}},
      {Revision(5), outer},
      {Revision(6), LeaseGrantResult{LeaseId(1), milliseconds(2)}},
      {Revision(7), LeaseRevokeResult{}},
      {Revision(8), LockAcquireResult{Granted{LockToken(1)}}},
      {Revision(9), LockReleaseResult{}},
      {Revision(10), LockCancelResult{Queued{3}}},
      {Revision(11), LockCancelResult{NotQueued{}}},
      {Revision(12), ProclaimResult{}},
      {Revision(13), LockBreakResult{}}};
  std::string all;
  for (const WriteResult& result : results) {
    std::string bytes;
    encode_result(result, bytes);
    all += bytes;
    Decoder in(bytes);
    WriteResult decoded;
    ASSERT_TRUE(decode_result(in, decoded));
    EXPECT_TRUE(in.complete());
    EXPECT_EQ(show(decoded), show(result));
    EXPECT_EQ(weight(decoded), weight(result));
    EXPECT_EQ(decoded.value.index(), result.value.index());
    for (std::size_t size = 0; size < bytes.size(); ++size) {
      Decoder cut(std::string_view(bytes).substr(0, size));
      EXPECT_FALSE(decode_result(cut, decoded)) << size << " of " << bytes.size();
    }
  }
  EXPECT_EQ(hash64(all), 5990762902435198516u);
}

// Versions word their messages differently, and members of several versions compare digests.
TEST(Replies, WeightOfAnError_DoesNotDependOnItsMessage) {
  const WriteResult brief{Revision(1), make_error(ErrorCode::kCompacted, "no")};
  const WriteResult long_winded{Revision(1), make_error(ErrorCode::kCompacted, "not any more")};
  EXPECT_EQ(weight(brief), weight(long_winded));
}

TEST(Digest, DistinguishesLogsAndStates) {
  Machine a;
  Machine b;
  EXPECT_EQ(a.state().position().digest, b.state().position().digest);
  a.write(put("a", "1"));
  b.write(put("a", "2"));
  EXPECT_NE(a.state().position().digest, b.state().position().digest);
  // Applying the same entries from here on does not make the digests equal.
  a.write(put("a", "3"));
  b.write(put("a", "3"));
  EXPECT_NE(a.state().position().digest, b.state().position().digest);
}

TEST(Digest, DetectsACorruptedRecord) {
  Machine a;
  Machine b;
  a.write(put("a", "1"));
  b.write(put("a", "1"));
  std::string record(*b.tables().get(Table::kKeys, "a"));
  record[2] = 9;  // its create revision
  b.tables().put(Table::kKeys, "a", record);
  EXPECT_EQ(a.state().position().digest, b.state().position().digest);
  a.write(put("a", "2"));
  b.write(put("a", "2"));
  EXPECT_NE(a.state().position().digest, b.state().position().digest);
}

TEST(Digest, DetectsALostRecord) {
  Machine a;
  Machine b;
  a.write(put("a", "1"));
  b.write(put("a", "1"));
  b.tables().erase(Table::kKeys, "a");
  a.write(put("a", "2"));
  b.write(put("a", "2"));
  EXPECT_NE(a.state().position().digest, b.state().position().digest);
}

}  // namespace
}  // namespace coord::service
