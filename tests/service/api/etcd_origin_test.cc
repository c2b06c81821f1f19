// What the API does for etcd's clients: their limits, and alarms.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

#include "schema/limits.h"
#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

namespace c = commands;
using testing::HasSubstr;

TestClient logged_in(TestCluster& cluster, TestMember& member, bool etcd = true) {
  TestClient client(cluster, member, {.address = "client:1", .profile = {.etcd = etcd}});
  EXPECT_EQ(client.log_in(), "ok");
  return client;
}

TEST(EtcdOrigin, LargerWrites_PassTheLeader_AndNativeClientsCanReadAndDeleteThem) {
  TestCluster cluster(3);
  TestClient etcd = logged_in(cluster, cluster.follower());
  TestClient native = logged_in(cluster, cluster.follower(), false);
  const std::string key(limits::kEtcdKeyBytesMax, 'k');
  const std::string value(limits::kEtcdValueBytesMax, 'v');
  EXPECT_EQ(etcd.write(c::put(key, value)), "ok");
  EXPECT_EQ(etcd.write(c::put(key + "k", "")), "keyTooLarge");
  EXPECT_EQ(etcd.write(c::put("k", value + "v")), "valueTooLarge");
  EXPECT_EQ(native.write(c::put(key, "")), "keyTooLarge");
  EXPECT_EQ(native.read(key), "ok");
  EXPECT_EQ(native.write(c::erase(c::single(key), true)), "ok");
}

TEST(EtcdOrigin, Client_CannotClaimIt) {
  TestCluster cluster(3);
  for (TestMember* member : {&cluster.leader(), &cluster.follower()}) {
    auto request = member->kv().writeRequest();
    request.initOrigin().setEtcd(true);
    fill_put(request.initWrites(1)[0], std::string(limits::kEtcdKeyBytesMax, 'k'), "");
    EXPECT_EQ(verdict_of(cluster.wait(request.send()).getResults()[0].getFailure()), "keyTooLarge");
  }
}

TEST(EtcdOrigin, Operations_AreCountedByTheLongestList_AndInTotal) {
  TestCluster cluster(1);
  TestClient etcd = logged_in(cluster, cluster.leader());
  const auto of_size = [](std::size_t size, const c::OperationFill& operation) {
    return c::TxnParts{std::vector(size, c::exists("k")), std::vector(size, operation),
                       std::vector(size, operation)};
  };
  const auto get = c::op_get(c::single("k"));
  EXPECT_EQ(etcd.write(c::txn(of_size(128, get))), "ok");
  EXPECT_EQ(etcd.write(c::txn({.otherwise = std::vector(129, get)})), "tooManyOperations");
  EXPECT_EQ(etcd.write(c::txn(of_size(2, c::op_txn(of_size(126, get))))), "ok");
  EXPECT_EQ(etcd.write(c::txn(of_size(2, c::op_txn(of_size(127, get))))), "tooManyOperations");
  EXPECT_EQ(etcd.write(c::txn(of_size(8, c::op_txn(of_size(100, get))))), "tooManyOperations");
}

TEST(EtcdOrigin, KeptValue_AddsNothingToAQuota) {
  TestCluster cluster(1, {.prefixes = {.keys = {{"a", 1}}, .bytes = {}}});
  TestClient etcd = logged_in(cluster, cluster.leader());
  EXPECT_EQ(etcd.write(c::put("a", "1")), "ok");
  EXPECT_EQ(etcd.write(c::put("ab", "", {.keep_value = true})), "keyNotFound");
}

TEST(Alarms, Raised_RefusesNewData_AndWarns_UntilItIsCleared) {
  TestCluster cluster(3);
  TestMember& follower = cluster.follower();
  TestClient client = logged_in(cluster, follower);
  auto raise = follower.maintenance().alarmsRequest();
  raise.initRaise(1)[0].setMember(2);
  const auto raised = cluster.wait(raise.send());
  EXPECT_EQ(raised.getBefore().size(), 0u);
  ASSERT_EQ(raised.getAfter().size(), 1u);
  EXPECT_EQ(client.write(c::put("a", "1")), "storageFull");
  EXPECT_EQ(client.write(c::erase(c::single("a"))), "ok");
  const auto status = cluster.wait(follower.cluster().statusRequest().send());
  EXPECT_THAT(status.getStatus().getWarnings()[0].cStr(),
              HasSubstr("NOSPACE is raised for n2; clear it with"));
  auto clear = follower.maintenance().alarmsRequest();
  clear.setClear(raised.getAfter());
  EXPECT_EQ(cluster.wait(clear.send()).getAfter().size(), 0u);
  EXPECT_EQ(client.write(c::put("a", "1")), "ok");
}

TEST(Alarms, FullDisk_IsListed_UntilItHasRoom) {
  TestCluster cluster(3);
  TestMember& follower = cluster.follower();
  const auto list = [&] {
    cluster.run(milliseconds(1100));
    return cluster.wait(follower.maintenance().alarmsRequest().send());
  };
  follower.space_status = {.amount = SpaceStatus::Amount::kNone, .reason = "full"};
  const auto full = list();
  ASSERT_EQ(full.getAfter().size(), 1u);
  EXPECT_EQ(full.getAfter()[0].getMember(), follower.id().value());
  follower.space_status = {};
  EXPECT_EQ(list().getAfter().size(), 0u);
}

}  // namespace
}  // namespace coord::service
