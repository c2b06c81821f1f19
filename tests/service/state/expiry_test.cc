// Keys with a TTL of their own, and writes that keep a key's lease.
#include <gtest/gtest.h>

#include <map>
#include <string>

#include "raft/base/prng.h"
#include "service/state/limits.h"
#include "tests/service/state/access_fixture.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

// Without a TTL, it keeps the lease.
OperationFill op_expiring(std::optional<std::uint64_t> ttl_ms, const OperationFill& operation) {
  return [ttl_ms, operation](schema::Operation::Builder builder) {
    auto expiring = builder.initExpiring();
    expiring.setTtlMs(ttl_ms.value_or(0));
    expiring.setKeepLease(!ttl_ms);
    operation(expiring.initOperation());
  };
}
WriteFill put_with_ttl(const std::string& name, std::uint64_t ttl_ms) {
  return txn({.then = {op_expiring(ttl_ms, op_put(name, "0"))}});
}
WriteFill count_with_ttl(const std::string& name, std::optional<std::uint64_t> ttl_ms) {
  return txn({.then = {op_expiring(ttl_ms, op_increment(name, 1))}});
}

class KeyTtl : public testing::Test {
 protected:
  KeyTtl() { m_.apply(raise_level(kKeyTtlLevel)); }

  void sweep_at(std::uint64_t clock_ms) {
    m_.set_clock(clock_ms);
    m_.apply(advance_locks());
  }
  KeyValue item(std::string_view name, Revision at = {}) {
    return m_.state()
        .range({.range = key(name), .revision = at, .bytes_max = SIZE_MAX})
        ->items.at(0);
  }
  std::size_t keys() { return m_.tables().size(Table::kKeys); }

  Machine m_;
};

TEST_F(KeyTtl, Increment_KeepsALease_WithOrWithoutATtl) {
  m_.write_all(
      {grant(7), put("n", "0", {.lease = 7}), count_with_ttl("n", 5), count_with_ttl("n", {})});
  sweep_at(100);
  EXPECT_EQ(m_.get("n"), "n=2");
  m_.write(revoke(7));
  EXPECT_EQ(error_of(m_.write(count_with_ttl("n", {}))), ErrorCode::kKeyNotFound);
  EXPECT_EQ(keys(), 0u);
}

TEST_F(KeyTtl, PlainIncrement_KeepsTheExpiry_FromItsLevelOn_UnlessItNamesALease) {
  const auto count = [&](const std::string& name, std::uint64_t lease = 0) {
    expect<TxnResult>(m_.write(txn({.then = {op_increment(name, 1, lease)}})));
  };
  m_.write_all({grant(7), grant(8), put_with_ttl("before", 50), put_with_ttl("timed", 50),
                put_with_ttl("moved", 50), put("leased", "0", {.lease = 7})});
  count("before");
  m_.apply(raise_level(kKeptExpiryLevel));
  for (const char* name : {"timed", "leased", "missing"}) count(name);
  count("moved", 8);
  EXPECT_EQ(item("leased").lease, LeaseId(7));
  EXPECT_EQ(item("moved").lease, LeaseId(8));
  sweep_at(51);
  EXPECT_EQ(m_.read(with_prefix("")), "before=1 leased=1 missing=1 moved=1");
  EXPECT_EQ(error_of(m_.write(count_with_ttl("timed", {}))), ErrorCode::kKeyNotFound);
}

TEST_F(KeyTtl, ConflictingOptionsAndBadTtls_AreRefused) {
  m_.write_all({grant(7), put("a", "1")});
  for (const OperationFill& operation :
       {op_expiring(5, op_put("a", "", {.lease = 7})),
        op_expiring(5, op_put("a", "", {.keep_lease = true})), op_expiring({}, op_put("a", "")),
        op_expiring({}, op_increment("a", 1, 7)), op_expiring(5, op_erase(single("a"))),
        op_expiring(5, op_expiring(5, op_put("a", ""))),
        op_expiring(UINT64_MAX, op_put("a", ""))}) {
    EXPECT_EQ(error_of(m_.write(txn({.then = {operation}}))), ErrorCode::kInvalidArgument);
  }
  EXPECT_EQ(error_of(m_.write(put_with_ttl("a", 0))), ErrorCode::kZeroTtl);
  Machine older;
  older.apply(raise_level(kWorkerIdsLevel));
  EXPECT_EQ(error_of(older.write(put_with_ttl("a", 5))), ErrorCode::kUnsupported);
}

TEST_F(KeyTtl, TimeLeft_IsInThePast_AndInARetriedReply) {
  const Revision first = m_.write(put_with_ttl("a", 100)).revision;
  m_.set_clock(30);
  const WriteFill replace = in_session(7, 1, put("a", "1", {.want_previous = true}));
  m_.write_all({grant(7, {.session = true}), replace});
  m_.restart();
  EXPECT_EQ(item("a").remaining_ms, 0u);
  EXPECT_EQ(item("a", first).remaining_ms, 70u);
  EXPECT_EQ(expect<PutResult>(m_.write(replace)).previous, item("a", first));
}

TEST_F(KeyTtl, ManyDueKeys_GoInBatches_AndWithNewOnesIfTheyLag) {
  for (int i = 0; i < 1000; ++i) m_.write(put_with_ttl(fmt::format("old{:03}", i), 10));
  sweep_at(11);
  const std::size_t left = keys();
  EXPECT_GT(left, 700u);
  EXPECT_LT(left, 900u);
  m_.set_clock(11 + limits::kExpiryLagMsMax);
  m_.set_author("ann");
  for (int i = 0; i < 100; ++i) m_.write(put_with_ttl(fmt::format("new{:03}", i), 10));
  EXPECT_EQ(keys(), left);
  EXPECT_EQ(m_.state().author_of({m_.state().revision(), 0}), "");
}

// The twin restarts all the time, and is never asked what is due.
TEST_F(KeyTtl, RandomWrites_MatchAModel_AndLeaveNothingBehind) {
  struct Counter {
    int value = 0;
    std::uint64_t until_ms = UINT64_MAX;  // the last millisecond in which it must exist
  };
  std::map<std::string, Counter> model;
  Machine twin;
  twin.apply(raise_level(kKeyTtlLevel));
  Prng prng(1);
  for (std::uint64_t now = 1; now < 3000; now += prng.below(3)) {
    const std::string name = std::to_string(prng.below(6));
    const std::uint64_t ttl = prng.between(1, 40);
    CommandFill command = advance_locks();
    switch (prng.below(9)) {
      case 0:
        command = writes({put_with_ttl(name, ttl)});
        model[name] = {0, now + ttl};
        break;
      case 1:
        command = writes({count_with_ttl(name, ttl)});
        if (!model.contains(name) || model[name].until_ms < now) model[name] = {0, now + ttl};
        ++model[name].value;
        break;
      case 2:
        command = writes({put(name, "5", {.keep_lease = true}),
                          txn({.then = {op_put(name, "7", {.keep_lease = true})}}),
                          count_with_ttl(name, {})});
        if (model.contains(name)) model[name].value = 8;
        break;
      case 3:
        command = writes({txn({.then = {op_increment(name, 1)}})});
        model[name] = {model[name].value + 1, UINT64_MAX};
        break;
      case 4:
        command = writes({erase(prefix(name))});
        model.erase(name);
        break;
      case 5:  // fails
        command = writes(
            {txn({.then = {op_expiring(ttl, op_put(name, "text")), op_increment(name, 1)}})});
        break;
      default:
        std::erase_if(model, [now](const auto& each) { return each.second.until_ms < now; });
    }
    twin.restart();
    for (Machine* machine : {&m_, &twin}) {
      machine->set_clock(now);
      machine->apply(command);
    }
    std::size_t expiring = 0;
    for (const auto& [each, counter] : model) {
      ASSERT_EQ(item(each).value, std::to_string(counter.value)) << now;
      const bool expires = counter.until_ms != UINT64_MAX;
      ASSERT_EQ(item(each).remaining_ms, expires ? std::max(counter.until_ms, now + 1) - now : 0);
      expiring += expires ? 1 : 0;
    }
    ASSERT_EQ(keys(), model.size()) << now;
    ASSERT_EQ(m_.tables().size(Table::kLeaseKeys), expiring) << now;
    ASSERT_EQ(m_.state().locks_due_ms().has_value(), expiring != 0) << now;
  }
  EXPECT_EQ(m_.state().lease_count(), 0u);
  EXPECT_EQ(m_.state().position().digest, twin.state().position().digest);
}

using KeyTtlAccess = AccessFixture;

TEST_F(KeyTtlAccess, Counter_IsSharedByRight_AndExpiresWithoutItsCreator) {
  m_.apply(raise_level(kKeyTtlLevel));
  administer({allow("ann", Right::kRead), allow("ann", Right::kWrite), allow("bob", Right::kRead)});
  EXPECT_EQ(code(write_as("ann", count_with_ttl("n", 10))), "ok");
  EXPECT_EQ(code(write_as("bob", count_with_ttl("n", 10))), "permissionDenied");
  administer({allow("bob", Right::kWrite), remove_user("ann")});
  EXPECT_EQ(code(write_as("bob", count_with_ttl("n", 99))), "ok");
  EXPECT_EQ(m_.get("n"), "n=2");
  m_.set_clock(11);
  m_.apply(advance_locks());
  EXPECT_EQ(m_.tables().size(Table::kKeys), 0u);
}

}  // namespace
}  // namespace coord::service
