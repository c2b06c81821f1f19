// The two decisions of members with a cluster file. A member named x listens at x:1.
#include <gtest/gtest.h>

#include <string>
#include <string_view>

#include "service/membership/applicant_step.h"
#include "service/membership/roster_step.h"
#include "service/settings/initial_cluster.h"

namespace coord::service {
namespace {

constexpr ClusterId kOurs{7};
constexpr ClusterId kEarlier{8};

std::string address_of(char name) {
  return std::string(1, name) + ":1";
}

MemberList list_of(std::string_view names) {
  MemberList list;
  for (const char name : names) list.emplace(std::string(1, name), address_of(name));
  return list;
}

raft::Identification server_named(char name, ClusterId cluster, std::string_view list = "abc") {
  raft::Identification server;
  server.cluster = cluster;
  server.member = MemberId(1000);
  server.name = std::string(1, name);
  server.empty = server.enrolment.applies = cluster.is_zero();
  server.initial_cluster = to_text(list_of(list));
  return server;
}

template <class Facts>
raft::Identification& answers(Facts& facts, const raft::Identification& server) {
  return *facts.found.insert_or_assign(address_of(server.name[0]), server).first->second;
}

template <class Facts>
testing::AssertionResult waits(const Facts& facts, const std::string& why) {
  const auto step = next_step(facts);
  if (step.kind == decltype(step.kind){} && step.text.find(why) != std::string::npos) {
    return testing::AssertionSuccess();
  }
  return testing::AssertionFailure() << static_cast<int>(step.kind) << ": " << step.text;
}

// All of a, b and c are blank and ready to found a cluster; a decides.
class Applying : public testing::Test {
 protected:
  Applying() {
    for (const char name : {'b', 'c'})
      answers(facts_, server_named(name, {})).enrolment.founds = kOurs;
  }
  raft::Identification& peer(char name) { return *facts_.found.at(address_of(name)); }
  ApplicantStep::Kind kind() const { return next_step(facts_).kind; }

  static constexpr std::uint64_t kDeadline = 1;
  ApplicantFacts facts_{.name = "a",
                        .file = {.members = list_of("abc"), .found_before_ms = kDeadline},
                        .founds = kOurs,
                        .was_asked = true};
};

TEST_F(Applying, AllBlank_FoundsOnceAllOfferTheSame) {
  EXPECT_EQ(kind(), ApplicantStep::Kind::kFound);
  peer('c').enrolment.founds = kEarlier;
  EXPECT_EQ(kind(), ApplicantStep::Kind::kOffer);
  facts_.founds = {};
  EXPECT_EQ(kind(), ApplicantStep::Kind::kPrepare);
}

TEST_F(Applying, AllDisksLostAfterTheDeadline_Waits) {
  facts_.file.found_before_ms = facts_.wall_ms = 5000;
  EXPECT_TRUE(waits(facts_, "found-before"));
  --facts_.wall_ms;
  EXPECT_EQ(kind(), ApplicantStep::Kind::kFound);
}

TEST_F(Applying, NoDeadline_FoundsNothing_ButJoins) {
  facts_.file.found_before_ms.reset();
  for (const std::uint64_t now_ms : {0, 3'599'999}) {
    facts_.wall_ms = now_ms;
    EXPECT_TRUE(waits(facts_, "found-before = 1970-01-01T02:00:00"));
  }
  answers(facts_, server_named('c', kOurs)).enrolment = {.leader_address = "c:1",
                                                         .vacancies = "a=a:1"};
  EXPECT_EQ(kind(), ApplicantStep::Kind::kJoin);
}

TEST_F(Applying, SilentOrDifferentMember_PreventsFounding_AndReadingTheBackup) {
  facts_.founds = {};
  answers(facts_, server_named('c', {}, "abcd"));
  EXPECT_TRUE(waits(facts_, "c has another list"));
  peer('c').name = "d";
  EXPECT_TRUE(waits(facts_, "d answers at c:1"));
  facts_.found.at("c:1") = make_error(ErrorCode::kUnreachable, "c:1 is down");
  EXPECT_TRUE(waits(facts_, "c:1 is down"));
}

TEST_F(Applying, DataAnywhere_PreventsFounding) {
  facts_.is_blank = false;
  EXPECT_TRUE(waits(facts_, "snapshot recover"));
  facts_.is_blank = true;
  peer('c').empty = false;
  EXPECT_TRUE(waits(facts_, "snapshot recover"));
  answers(facts_, server_named('c', kOurs)).enrolment.problem = "two are lost";
  EXPECT_TRUE(waits(facts_, "c reports: two are lost"));
}

TEST_F(Applying, FileThatMayBeCutOff_FoundsOnlyIfOthersConfirmIt) {
  facts_.file.may_be_cut_off = true;
  EXPECT_EQ(kind(), ApplicantStep::Kind::kFound);
  facts_.found.clear();
  const std::string deadline = "found-before = 2200-01-01T00:00:00Z\n";
  for (const char* cut :
       {"members = a=a:1", "members:\n- a=a:1\n", "members = a=a:1\nrestore-from = "}) {
    facts_.file = parse_cluster_file(deadline + cut, "f").value();
    EXPECT_TRUE(waits(facts_, "# end")) << cut;
    facts_.file = parse_cluster_file(deadline + cut + "\n# end", "f").value();
    EXPECT_EQ(kind(), ApplicantStep::Kind::kFound) << cut;
  }
  facts_.file_is_changing = true;
  EXPECT_TRUE(waits(facts_, "being written"));
}

TEST_F(Applying, ProcessThatNobodyHasAsked_TakesNoPlace) {
  facts_.was_asked = false;
  EXPECT_EQ(kind(), ApplicantStep::Kind::kOffer);
  answers(facts_, server_named('c', kOurs)).enrolment = {.leader_address = "c:1",
                                                         .vacancies = "a=a:1"};
  EXPECT_TRUE(waits(facts_, "no other process runs as a"));
}

TEST_F(Applying, DialledByAnUnlistedMember_DoesNotFound) {
  facts_.dialled_by = "g:1";
  EXPECT_TRUE(waits(facts_, "g:1"));
}

TEST_F(Applying, Vacancy_IsTakenOnlyAtItsAddress_AndWithoutAnotherClustersData) {
  answers(facts_, server_named('b', kEarlier));
  raft::Enrolment& leader = answers(facts_, server_named('c', kOurs)).enrolment;
  leader.leader_address = "c:1";
  EXPECT_TRUE(waits(facts_, "to admit"));
  leader.vacancies = "a=elsewhere:1";
  EXPECT_TRUE(waits(facts_, "to admit"));
  leader.vacancies = "a=a:1";
  EXPECT_EQ(next_step(facts_).cluster, kOurs);
  facts_.holds = kOurs;
  EXPECT_EQ(kind(), ApplicantStep::Kind::kJoin);
  facts_.holds = ClusterId(9);
  EXPECT_TRUE(waits(facts_, "never erased"));
  facts_.file.members.erase("a");
  EXPECT_TRUE(waits(facts_, "until it is listed"));
}

TEST_F(Applying, Learner_IsNoFounder_ButMustBeKnownToBeBlank) {
  facts_.file = {.members = list_of("abcd"), .learners = {"d"}, .found_before_ms = kDeadline};
  facts_.found.emplace("d:1", make_error(ErrorCode::kUnreachable, "d:1 is down"));
  EXPECT_TRUE(waits(facts_, "d:1 is down"));
  answers(facts_, server_named('d', {})).initial_cluster = encode_list(facts_.file);
  EXPECT_EQ(kind(), ApplicantStep::Kind::kFound);
  peer('d').empty = false;
  EXPECT_TRUE(waits(facts_, "snapshot recover"));
  answers(facts_, server_named('d', kEarlier));
  EXPECT_TRUE(waits(facts_, "to have a leader"));
  answers(facts_, server_named('d', {}, "d"));
  EXPECT_TRUE(waits(facts_, "d has another list"));
}

TEST_F(Applying, AsALearner_NeverFounds) {
  facts_.file.learners = {"a"};
  peer('b').initial_cluster = peer('c').initial_cluster = encode_list(facts_.file);
  EXPECT_TRUE(waits(facts_, "waits for the voters"));
}

// The leader is a, and all voters are up and have its file.
class Leading : public testing::Test {
 protected:
  void given(std::string_view voters, std::string_view listed) {
    facts_ = {.cluster = kOurs, .self = MemberId('a'), .file = {.members = list_of(listed)}};
    for (const char name : voters) {
      facts_.members.push_back({.id = MemberId(static_cast<std::uint64_t>(name)),
                                .name = std::string(1, name),
                                .address = address_of(name),
                                .list = to_text(list_of(listed))});
    }
  }
  void list_as_learners(std::string_view names) {
    for (const char name : names) facts_.file.learners.insert(std::string(1, name));
    for (RosterFacts::Member& each : facts_.members) each.list = encode_list(facts_.file);
  }
  RosterFacts::Member& member(char name) {
    return facts_.members.at(static_cast<std::size_t>(name - 'a'));
  }
  void gone(char name) {
    member(name).is_active = false;
    member(name).is_gone = true;
  }
  // Empty if it changes nothing.
  std::string step() const {
    const RosterStep next = next_step(facts_);
    return next.kind == RosterStep::Kind::kNone ? "" : next.text.substr(0, next.text.find(','));
  }

  RosterFacts facts_;
};

TEST_F(Leading, SilenceAlone_RemovesNobody) {
  given("abc", "abc");
  gone('c');
  EXPECT_EQ(next_step(facts_).text, "");
  EXPECT_EQ(vacancies(facts_), MemberList());
}

TEST_F(Leading, NewName_IsAddedThenPromoted) {
  given("abc", "abcd");
  EXPECT_EQ(vacancies(facts_), list_of("d"));
  EXPECT_EQ(addresses_to_ask(facts_), std::set<std::string>{"d:1"});
  answers(facts_, server_named('d', {}, "abcd"));
  EXPECT_TRUE(waits(facts_, "about to join"));
  answers(facts_, server_named('d', kOurs));
  EXPECT_EQ(step(), "adding d");
  given("abcd", "abcd");
  member('d').is_voter = member('d').is_caught_up = false;
  EXPECT_TRUE(waits(facts_, "catching up"));
  member('d').is_caught_up = true;
  EXPECT_EQ(step(), "promoting d");
}

TEST_F(Leading, LostDisk_IsReplacedAfterSilence_UnlessAnotherClustersIsThere) {
  given("abc", "abc");
  member('c').is_active = false;
  answers(facts_, server_named('c', {}));
  EXPECT_TRUE(waits(facts_, "silent"));
  gone('c');
  EXPECT_EQ(step(), "replacing c");
  answers(facts_, server_named('c', {})).enrolment.holds = kEarlier;
  EXPECT_EQ(step(), "");
  answers(facts_, server_named('c', kEarlier));
  EXPECT_TRUE(waits(facts_, "another cluster"));
  answers(facts_, server_named('c', {}, "ab"));
  EXPECT_EQ(step(), "");
  answers(facts_, server_named('c', {}, "cde"));
  EXPECT_TRUE(waits(facts_, "same cluster file"));
}

TEST_F(Leading, OldProcessElsewhere_DoesNotEvictItsSuccessor) {
  given("abc", "abc");
  gone('c');
  facts_.found.emplace("old:1", server_named('c', {}));
  answers(facts_, server_named('c', kOurs)).member = member('c').id;
  EXPECT_EQ(step(), "");
}

TEST_F(Leading, NewNameAtAnOldAddress_ReplacesItsMember) {
  given("abc", "abd");
  gone('c');
  member('c').address = "d:1";
  answers(facts_, server_named('d', kOurs));
  EXPECT_EQ(step(), "replacing c");
}

TEST_F(Leading, VoterThatDisagrees_BlocksAllChanges_UntilItIsGone) {
  given("abcde", "abcdf");
  answers(facts_, server_named('f', kOurs));
  member('d').list = "";
  EXPECT_TRUE(waits(facts_, "d has no cluster-file"));
  member('d').list = member('e').list = member('c').list = to_text(list_of("abcde"));
  EXPECT_TRUE(waits(facts_, "c has another cluster file"));
  for (const char name : {'c', 'd', 'e'}) gone(name);
  EXPECT_TRUE(waits(facts_, "no majority"));
  EXPECT_EQ(vacancies(facts_), MemberList());
  member('c').list = member('a').list;
  EXPECT_EQ(step(), "adding f");
}

TEST_F(Leading, Unlisted_SilentOnesGoFirst_AndTheLeaderHandsOver) {
  given("abcde", "bcd");
  EXPECT_EQ(step(), "removing e");
  member('b').is_active = false;
  EXPECT_TRUE(waits(facts_, "b is down"));
  given("abcde", "abc");
  gone('e');
  EXPECT_EQ(step(), "removing e");
  given("abcd", "bcd");
  EXPECT_EQ(step(), "handing over leadership");
}

TEST_F(Leading, DoubtfulList_RemovesNoVoter) {
  given("abc", "ab");
  EXPECT_TRUE(waits(facts_, "fewer than three"));
  given("abcdefg", "abc");
  EXPECT_TRUE(waits(facts_, "omits a majority"));
  given("abcd", "abcx");
  EXPECT_TRUE(waits(facts_, "x is not a voter"));
  given("abcd", "abc");
  facts_.file.may_be_cut_off = true;
  EXPECT_TRUE(waits(facts_, "half-written"));
}

TEST_F(Leading, ListedLearner_IsNotPromoted_AndIsReplacedLikeAVoter) {
  given("abcd", "abcd");
  list_as_learners("d");
  member('d').is_voter = false;
  EXPECT_EQ(next_step(facts_).text, "");
  gone('d');
  EXPECT_EQ(next_step(facts_).text, "");
  answers(facts_, server_named('d', {})).initial_cluster = encode_list(facts_.file);
  EXPECT_EQ(step(), "replacing d");
}

TEST_F(Leading, Learners_NeitherHoldUpVoters_NorStandInForThem) {
  given("abcd", "abcx");
  list_as_learners("x");
  EXPECT_EQ(step(), "removing d");
  given("abc", "abx");
  list_as_learners("x");
  EXPECT_TRUE(waits(facts_, "fewer than three"));
  given("abc", "abcde");
  list_as_learners("d");
  for (const char name : {'d', 'e'}) answers(facts_, server_named(name, kOurs));
  EXPECT_EQ(step(), "adding e");
}

TEST_F(Leading, Demotion_WaitsForTheRemainingVoters_AndTheLeaderGoesLast) {
  given("abcde", "abcde");
  list_as_learners("ab");
  EXPECT_EQ(step(), "demoting b");
  member('c').is_active = false;
  EXPECT_TRUE(waits(facts_, "b is not demoted, because c is down"));
  member('c').is_active = true;
  member('c').is_voter = false;
  EXPECT_EQ(step(), "promoting c");
  member('c').is_voter = true;
  member('b').is_voter = false;
  EXPECT_EQ(step(), "handing over leadership");
}

TEST_F(Leading, VoterWithOtherRolesInItsFile_BlocksTheChange) {
  given("abcd", "abcd");
  list_as_learners("d");
  member('b').list = to_text(list_of("abcd"));
  EXPECT_TRUE(waits(facts_, "b has another cluster file than the leader (d listed as a voter)"));
}

TEST_F(Leading, SwappedAddresses_AreRecordedTogether_OnceBothAnswer) {
  given("abc", "abc");
  std::swap(member('b').address, member('c').address);
  answers(facts_, server_named('b', kOurs)).member = member('b').id;
  EXPECT_EQ(step(), "");
  answers(facts_, server_named('c', kOurs)).member = member('c').id;
  EXPECT_EQ(next_step(facts_).text, "moving b to b:1, c to c:1");
}

TEST_F(Leading, LostMajority_IsReportedOnlyForMembersThatAnswerWithoutData) {
  given("abc", "abc");
  answers(facts_, server_named('b', {}));
  EXPECT_TRUE(lost_majority(facts_).empty());
  answers(facts_, server_named('c', {}));
  EXPECT_EQ(lost_majority(facts_), (std::vector<std::string>{"b", "c"}));
}

}  // namespace
}  // namespace coord::service
