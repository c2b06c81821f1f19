// What users may do: rights on keys and locks, the owners of leases, and refusals in sessions.
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "service/state/limits.h"
#include "tests/service/state/access_fixture.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

class Rights : public AccessFixture {
 protected:
  std::string by_ann(const WriteFill& write) { return code(write_as("ann", write)); }
  bool ann_reads(const KeyRange& range) {
    const Access read{.action = Access::Action::kReadKeys, .range = range};
    return access().check({.user = "ann"}, read).ok();
  }
  std::string renewal(std::string_view user, std::uint64_t lease) {
    return code(access().check_renewal({.user = user}, LeaseId(lease)));
  }
};

TEST_F(Rights, RefusedWrite_FailsAlone_AndNamesUserRightAndRange) {
  administer({allow("ann", Right::kWrite, prefix("app/"))});
  const auto results =
      m_.apply(as("ann", writes({put("app/a", "1"), put("x", "1"), erase(prefix("ap")),
                                 acquire(election("e"), 1), put("app/b", "2")})))
          .writes;
  EXPECT_EQ(expect<Error>(results[1]),
            make_error(ErrorCode::kPermissionDenied,
                       R"(user "ann" lacks the write right on the key "x")"));
  EXPECT_EQ(expect<Error>(results[2]).message,
            R"(user "ann" lacks the write right on all keys with the prefix "ap")");
  EXPECT_EQ(expect<Error>(results[3]).message,
            R"(user "ann" lacks the lock right on the election "e")");
  EXPECT_EQ(m_.read(with_prefix("")), "app/a=1 app/b=2");
}

TEST_F(Rights, Refusal_NamesTheRuleThatDenies_OnlyIfItOverlaps) {
  administer({allow("ann", Right::kWrite, prefix("app/")), grant_role("ann", "bob"),
              deny("bob", Right::kRead, prefix("app/")),
              deny("bob", Right::kWrite, prefix("app/secret/"))});
  for (const WriteFill& write : {erase(prefix("app/")), put("app/secret/a", "1")}) {
    EXPECT_TRUE(expect<Error>(write_as("ann", write))
                    .message.ends_with(
                        R"(: the role "bob" denies it on all keys with the prefix "app/secret/")"));
  }
  EXPECT_EQ(expect<Error>(write_as("ann", put("ap", "1"))).message,
            R"(user "ann" lacks the write right on the key "ap")");
}

TEST_F(Rights, Writes_NeedAKnownUser_OnlyWhileEnabled) {
  for (const std::string user : {"", "eve"}) {
    EXPECT_EQ(code(write_as(user, txn({}))), "unauthenticated");
    EXPECT_EQ(code(write_as(user, revoke(0))), "unauthenticated");
  }
  EXPECT_EQ(code(write_as("root", put("a", "1"), "no such token")), "unauthenticated");
  administer({disable_auth()});
  EXPECT_EQ(code(write_as("eve", put("a", "1"), "no such token")), "ok");
}

TEST_F(Rights, Range_NeedsAllOfIt_FromAnyRoles_AndNoDeny) {
  administer(
      {allow("ann", Right::kRead, half_open("a", "m")), allow("bob", Right::kRead, to_end("m"))});
  const KeyRange from_c{.kind = KeyRange::Kind::kToEnd, .begin = "c"};
  EXPECT_FALSE(ann_reads(from_c));
  administer({grant_role("ann", "bob")});
  EXPECT_TRUE(ann_reads(from_c));
  administer({deny("bob", Right::kRead, single("d"))});
  EXPECT_FALSE(ann_reads(from_c));
  EXPECT_FALSE(ann_reads(with_prefix("d")));
  EXPECT_TRUE(ann_reads(key("da")));
  EXPECT_TRUE(ann_reads({.kind = KeyRange::Kind::kHalfOpen, .begin = "a", .end = "d"}));
}

TEST_F(Rights, WritesThatRevealValues_NeedTheReadRight) {
  const std::vector<WriteFill> revealing = {
      put("k", "1", {.want_previous = true}),
      erase(single("k"), true),
      cas_absent("k", "1"),
      txn({.compares = {exists("k")}}),
      txn({.compares = {count_is(prefix("k"), Operator::EQUAL, 1)}}),
      txn({.then = {op_get(single("k"), {.count_only = true})}}),
      txn({.then = {op_increment("k", 0)}}),
      txn({.then = {op_put("k", "1", {.want_previous = true})}}),
      txn({.then = {op_erase(prefix("k"), true)}})};
  administer({allow("ann", Right::kWrite)});
  for (const auto& write : revealing) EXPECT_EQ(by_ann(write), "permissionDenied");
  administer({allow("ann", Right::kRead, prefix("k"))});
  for (const auto& write : revealing) EXPECT_EQ(by_ann(write), "ok");
}

TEST_F(Rights, Transaction_IsCheckedInBranchesThatDoNotRun) {
  administer({allow("ann", Right::kWrite, single("a"))});
  const auto nested = op_txn({.otherwise = {op_put("b", "1")}});
  EXPECT_EQ(by_ann(txn({.then = {op_put("a", "1")}, .otherwise = {nested}})), "permissionDenied");
  EXPECT_EQ(by_ann(txn({.then = {op_sequential_put("a", "1")}})), "permissionDenied");
  EXPECT_EQ(m_.read(with_prefix("")), "");
}

TEST_F(Rights, InvalidRanges_KeepTheirOwnErrors) {
  EXPECT_EQ(by_ann(put("", "1")), "emptyKey");
  EXPECT_EQ(by_ann(erase(half_open("b", "a"))), "reversedRange");
  EXPECT_EQ(by_ann(erase(half_open("a", "a"))), "ok");
}

TEST_F(Rights, LocksAndGuards_NeedTheLockRight_AndBreakingNeedsAdmin) {
  administer({allow("ann", Right::kWrite), allow("bob", Right::kLock, prefix("l"))});
  write_as("ann", grant(1));
  write_as("bob", grant(2));
  const std::uint64_t token = token_of(write_as("bob", acquire(lock("l"), 2))).value();
  const std::vector<WriteFill> locking = {guarded(lock("l"), token, put("a", "1")),
                                          acquire(lock("l"), 1), cancel(lock("l"), 1),
                                          acquire(election("l"), 1), release(election("l"), 1)};
  for (const auto& write : locking) EXPECT_EQ(by_ann(write), "permissionDenied");
  EXPECT_EQ(by_ann(proclaim("l", 1, 1, "v")), "permissionDenied");
  administer({grant_role("ann", "bob")});
  for (const auto& write : locking) EXPECT_EQ(by_ann(write), "ok");
  EXPECT_EQ(by_ann(break_hold(lock("l"), token)), "permissionDenied");
  EXPECT_EQ(code(write_as("root", break_hold(lock("l"), token))), "ok");
}

TEST_F(Rights, MirrorKeys_AreReadable_WithTheLockRight) {
  administer({allow("ann", Right::kLock, prefix("jobs/")),
              deny("ann", Right::kLock, single("jobs/x")), deny("ann", Right::kRead)});
  EXPECT_TRUE(ann_reads(key("_coord/lock/jobs/a")));
  EXPECT_TRUE(ann_reads(with_prefix("_coord/election/jobs/a")));
  EXPECT_FALSE(ann_reads(with_prefix("_coord/lock/jobs/")));
  EXPECT_FALSE(ann_reads(key("_coord/lock/other")));
  EXPECT_FALSE(ann_reads(key("jobs/a")));
  administer({allow("ann", Right::kRead, prefix("")), deny("ann", Right::kLock)});
  EXPECT_TRUE(ann_reads(with_prefix("_coord/")));
}

TEST_F(Rights, Lease_CanBeUsedByItsOwnerAndAdministratorsOnly) {
  administer({allow("ann", Right::kWrite), allow("ann", Right::kRead), allow("ann", Right::kLock),
              grant_role("bob", "ann")});
  write_as("ann", grant(1, {.nonce = 5, .session = true}));
  const std::uint64_t token = token_of(write_as("ann", acquire(election("e"), 1))).value();
  const std::vector<WriteFill> uses = {grant(1, {.nonce = 5}),
                                       put("a", "1", {.lease = 1}),
                                       cas_absent("b", "1", 1),
                                       txn({.otherwise = {op_increment("n", 1, 1)}}),
                                       txn({.then = {op_sequential_put("s", "1", 1)}}),
                                       in_session(1, 1, put("c", "1")),
                                       proclaim("e", 1, token, "v"),
                                       acquire(lock("l"), 1),
                                       cancel(lock("l"), 1),
                                       release(lock("l"), 1),
                                       revoke(1)};
  m_.restart();
  EXPECT_EQ(renewal("bob", 1), "permissionDenied");
  EXPECT_EQ(renewal("ann", 1), "ok");
  EXPECT_EQ(renewal("root", 1), "ok");
  EXPECT_EQ(renewal("", 1), "unauthenticated");
  EXPECT_EQ(renewal("ann", 2), "leaseNotFound");
  EXPECT_EQ(code(write_as("root", uses.front())), "ok");
  EXPECT_EQ(m_.state().lease(LeaseId(1))->owner, "ann");
  for (const auto& use : uses) {
    EXPECT_EQ(code(write_as("bob", use)), "permissionDenied");
    EXPECT_EQ(by_ann(use), "ok");
  }
  EXPECT_EQ(code(write_as("bob", revoke(1))), "leaseNotFound");
}

TEST_F(Rights, LeaseFromBeforeEnabling_BelongsToItsUser_OrElseToAdministrators) {
  administer({disable_auth()});
  write_as("ann", grant(1));
  write_as("", grant(2));
  write_as("ann", grant(3), "no such token");
  administer({enable_auth()});
  EXPECT_EQ(by_ann(revoke(1)), "ok");
  EXPECT_EQ(by_ann(revoke(2)), "permissionDenied");
  EXPECT_EQ(by_ann(revoke(3)), "permissionDenied");
  EXPECT_EQ(code(write_as("root", revoke(2))), "ok");
}

TEST_F(Rights, UserAddedAgain_InheritsNothing) {
  administer({allow("ann", Right::kWrite)});
  write_as("ann", grant(1));
  administer({remove_user("ann"), add_user("ann")});
  EXPECT_EQ(by_ann(put("a", "1")), "permissionDenied");
  EXPECT_EQ(by_ann(revoke(1)), "permissionDenied");
  EXPECT_EQ(renewal("ann", 1), "permissionDenied");
  EXPECT_FALSE(access().owns("ann", *m_.state().lease(LeaseId(1))));
}

TEST_F(Rights, Renewal_IsRefused_WhileTheLeaseClaimsALockWithoutTheRight) {
  administer({allow("ann", Right::kLock)});
  write_as("root", grant(2));
  write_as("root", acquire(lock("awaited"), 2));
  write_as("ann", grant(1));
  std::vector<WriteFill> claims = {acquire(lock("awaited"), 1), acquire(election("e"), 1)};
  for (int i = 0; i < 300; ++i) claims.push_back(acquire(lock(fmt::format("job/{}", i)), 1));
  m_.apply(as("ann", writes(claims)));
  for (const std::string name : {"awaited", "e", "job/0", "job/150", "job/99"}) {
    EXPECT_EQ(renewal("ann", 1), "ok");
    administer({deny("ann", Right::kLock, single(name))});
    m_.tables().take_steps();
    EXPECT_EQ(renewal("ann", 1), "permissionDenied") << name;
    EXPECT_LT(m_.tables().take_steps().reads, 10u);
    EXPECT_EQ(renewal("ann", 1), "permissionDenied") << "a refusal is not cached as a pass";
    EXPECT_EQ(renewal("root", 1), "ok");
    administer({unset_rules("ann", {{Right::kLock, single(name)}})});
  }
  administer({deny("ann", Right::kLock, single("job/15x"))});
  EXPECT_EQ(renewal("ann", 1), "ok");
  m_.tables().take_steps();
  EXPECT_EQ(renewal("ann", 1), "ok");
  EXPECT_EQ(m_.tables().take_steps().reads, 1u) << "the lease's record";
}

TEST_F(Rights, LargeDelete_IsFinished_EvenIfTheRightIsRevoked) {
  std::vector<WriteFill> puts;
  for (std::size_t i = 0; i <= limits::kWriteKeysMax; ++i)
    puts.push_back(put(std::to_string(i), ""));
  m_.apply(as("root", writes(puts)));
  administer({allow("ann", Right::kWrite)});
  const auto removal = expect<Unfinished>(write_as("ann", erase(prefix(""))));
  administer({remove_user("ann")});
  EXPECT_EQ(expect<DeleteResult>(m_.apply(next_batch(removal.number)).writes.at(0)).deleted,
            puts.size());
}

class SessionRights : public AccessFixture {
 protected:
  SessionRights() {
    administer({allow("ann", Right::kRead, prefix("n")), allow("ann", Right::kWrite, prefix("n"))});
    write_as("ann", grant(1, {.session = true}));
  }
  static WriteFill increment(std::uint64_t sequence, std::uint64_t first_outstanding = 0) {
    return in_session(1, sequence, first_outstanding, txn({.then = {op_increment("n", 1)}}));
  }
};

TEST_F(SessionRights, Retry_GetsItsReply_EvenAfterARevocation) {
  const WriteResult first = write_as("ann", increment(1));
  administer({revoke_role("ann", "ann")});
  EXPECT_EQ(show(write_as("ann", increment(1))), show(first));
  EXPECT_EQ(code(write_as("ann", increment(2))), "permissionDenied");
  administer({grant_role("ann", "ann")});
  EXPECT_EQ(code(write_as("ann", increment(2))), "permissionDenied") << "it was reported as final";
  EXPECT_EQ(code(write_as("ann", increment(3, 3))), "ok");
  EXPECT_EQ(m_.get("n"), "n=2");
}

TEST_F(SessionRights, EndedLogin_LeavesTheRequestOpen_AndNeverDeniesThatItWasApplied) {
  log_in("ann", "old", 500);
  const WriteResult first = write_as("ann", increment(1), "old");
  m_.set_now(500);
  const auto retried = expect<Error>(write_as("ann", increment(1), "old"));
  EXPECT_EQ(retried.code, ErrorCode::kUnauthenticated);
  EXPECT_EQ(retried.outcome, Outcome::kUnknown);
  EXPECT_EQ(expect<Error>(write_as("ann", increment(2), "old")).outcome, Outcome::kNotApplied);
  log_in("ann", "new", 500);
  EXPECT_EQ(show(write_as("ann", increment(1), "new")), show(first));
  EXPECT_EQ(code(write_as("ann", increment(2), "new")), "ok");
  EXPECT_EQ(m_.get("n"), "n=2");
}

TEST_F(SessionRights, OtherUser_NeitherReadsNorChangesTheReplies) {
  administer({grant_role("bob", "ann")});
  const WriteResult first = write_as("ann", increment(1));
  for (const auto& write : {increment(1), increment(2), increment(9, 9)}) {
    EXPECT_EQ(code(write_as("bob", write)), "permissionDenied");
  }
  EXPECT_EQ(show(write_as("ann", increment(1))), show(first));
  EXPECT_EQ(code(write_as("ann", increment(2))), "ok");
  EXPECT_EQ(m_.get("n"), "n=2");
}

TEST_F(SessionRights, Owner_CannotFetchTheReplyOfAnAdministrator) {
  write_as("root", put("secret", "s"));
  const auto swap = in_session(1, 1, put("secret", "t", {.want_previous = true}));
  EXPECT_EQ(expect<PutResult>(write_as("root", swap)).previous.value().value, "s");
  for (const std::string user : {"ann", "root"}) {
    const auto again = expect<Error>(write_as(user, swap));
    EXPECT_EQ(again.code, ErrorCode::kReplyDiscarded);
    EXPECT_EQ(again.outcome, Outcome::kApplied);
  }
}

}  // namespace
}  // namespace coord::service
