// Validation of --initial-cluster for a member that already has data.
#include "service/settings/initial_cluster.h"

#include <gtest/gtest.h>

#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

const MemberList kInitial{{"n1", "h:1"}, {"n2", "h:2"}, {"n3", "h:3"}};

ErrorCode refusal(const MemberList& list, const MemberList& initial, const MemberList& known) {
  const Status status = check_member_list(list, "n1", initial, known);
  return status.ok() ? ErrorCode{} : status.error().code;
}
bool accepted(const MemberList& list, const MemberList& initial, const MemberList& known) {
  return check_member_list(list, "n1", initial, known).ok();
}

TEST(MemberLists, InitialAndCurrentList_AreAccepted) {
  const MemberList now{{"n1", "h:1"}, {"n4", "h:4"}, {"n5", "h:5"}};
  EXPECT_TRUE(accepted(kInitial, kInitial, now));
  EXPECT_TRUE(accepted(now, kInitial, now));
}

TEST(MemberLists, ListAheadOrBehind_IsAccepted) {
  EXPECT_TRUE(accepted({{"n1", "h:1"}, {"n2", "h:2"}, {"n3", "h:33"}}, kInitial, kInitial))
      << "moved";
  EXPECT_TRUE(accepted({{"n1", "h:11"}, {"n2", "h:2"}, {"n3", "h:3"}}, kInitial, kInitial))
      << "itself";
  EXPECT_TRUE(accepted({{"n1", "h:1"}, {"n2", "h:2"}}, kInitial, kInitial)) << "one removed";
  EXPECT_TRUE(accepted({{"n1", "h:1"}, {"n3", "h:3"}, {"n4", "h:4"}}, kInitial, kInitial))
      << "replaced";
}

TEST(MemberLists, ListOfAnotherCluster_IsRejected_EvenOnAReusedMachine) {
  EXPECT_EQ(refusal({{"n1", "g:1"}, {"n2", "g:2"}, {"n3", "g:3"}}, kInitial, kInitial),
            ErrorCode::kWrongCluster);
  EXPECT_EQ(refusal({{"n1", "h:1"}, {"n2", "g:2"}, {"n3", "g:3"}}, kInitial, kInitial),
            ErrorCode::kWrongCluster)
      << "only its own entry matches";
  EXPECT_EQ(refusal({{"n1", "h:1"}}, kInitial, kInitial), ErrorCode::kWrongCluster);
  EXPECT_EQ(refusal(kInitial, {}, {}), ErrorCode::kWrongCluster)
      << "it joined, and was never added";
}

TEST(MemberLists, OnlyMember_MayChangeItsAddress) {
  EXPECT_TRUE(accepted({{"n1", "h:11"}}, {{"n1", "h:1"}}, {{"n1", "h:1"}}));
  EXPECT_TRUE(accepted({{"n1", "h:11"}}, kInitial, {{"n1", "h:1"}})) << "the others were removed";
  EXPECT_EQ(refusal(kInitial, {{"n1", "h:1"}}, {{"n1", "h:1"}}), ErrorCode::kWrongCluster);
}

TEST(MemberLists, AreComparedByName) {
  EXPECT_EQ(difference(kInitial, kInitial), "");
  EXPECT_EQ(difference(kInitial, {{"n2", "h:22"}, {"n3", "h:3"}, {"n4", "h:4"}}),
            "n1 missing, n2=h:22 instead of n2=h:2, n4=h:4 added");
}

TEST(KnownMembers, ComeFromTheNewestConfiguration) {
  Identity identity{
      .cluster = ClusterId(1), .member = MemberId(1), .name = "n1", .incarnation = {}};
  identity.add_initial(MemberId(1), "n1", "h:1");
  identity.add_initial(MemberId(2), "n2", "h:2");
  const auto of = [](std::map<MemberId, std::string> addresses) {
    raft::Configuration configuration;
    for (const auto& [id, address] : addresses) configuration.voters.push_back(id);
    configuration.addresses = std::move(addresses);
    return configuration;
  };
  raft::Restored restored;
  restored.configuration = of({{MemberId(1), "h:1"}, {MemberId(2), "h:2"}});
  const auto later = of({{MemberId(1), "h:1"}, {MemberId(2), "h:22"}, {MemberId(7), "h:7"}});
  restored.entries.push_back({.id = {.term = Term(1), .index = Index(1)},
                              .type = raft::EntryType::kConfiguration,
                              .payload = raft::encode(later)});
  restored.entries.push_back(
      {.id = {.term = Term(1), .index = Index(2)}, .type = raft::EntryType::kNoop, .payload = {}});
  Machine machine;
  // The third member's name is in the log, but has not been applied yet.
  const MemberList list{{"n1", "h:1"}, {"n2", "h:22"}, {"n7", "h:7"}};
  EXPECT_EQ(known_members(identity, restored, machine.state(), list), list);
  EXPECT_EQ(known_members(identity, restored, machine.state(), {}),
            (MemberList{{"n1", "h:1"}, {"n2", "h:22"}, {"member 7", "h:7"}}));
}

}  // namespace
}  // namespace coord::service
