// Every method that a client can reach, and every kind of write, is tried by five callers. They are
// found by reflection, so one that is added to the schema fails here until it has a row below.
#include <capnp/dynamic.h>
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

// Who may make a call. Each includes those after it, but a worker may take no backup.
enum class Allowed { kAnyone, kGuest, kBackup, kWorker, kRoot };
constexpr std::uint64_t kWorkersLease = 7;

std::string short_name(capnp::Schema type) {
  return type.getShortDisplayName().cStr();
}

// The interfaces that results can contain, starting from `type`.
void find_interfaces(capnp::Type type, std::set<std::uint64_t>& seen,
                     std::vector<capnp::InterfaceSchema>& found) {
  if (type.isList()) return find_interfaces(type.asList().getElementType(), seen, found);
  EXPECT_FALSE(type.isAnyPointer()) << "it could hold any capability";
  if (type.isStruct() && seen.insert(type.asStruct().getProto().getId()).second) {
    for (const auto field : type.asStruct().getFields()) {
      find_interfaces(field.getType(), seen, found);
    }
  }
  if (type.isInterface() && seen.insert(type.asInterface().getProto().getId()).second) {
    found.push_back(type.asInterface());
    for (const auto base : type.asInterface().getSuperclasses()) find_interfaces(base, seen, found);
    for (const auto method : type.asInterface().getMethods()) {
      find_interfaces(method.getResultType(), seen, found);
    }
  }
}

// The failure of a call, or of its first part.
Ruling verdict_in(capnp::DynamicStruct::Reader results) {
  const auto has = [&](const char* name) {
    return results.getSchema().findFieldByName(name) != nullptr && results.has(name);
  };
  if (has("failure")) return verdict_of(results.get("failure").as<schema::Failure>());
  if (!has("results")) return "ok";
  return verdict_in(results.get("results").as<capnp::DynamicList>()[0].as<capnp::DynamicStruct>());
}

struct MethodRow {
  Allowed allowed;
  std::function<void(capnp::DynamicStruct::Builder)> fill = [](capnp::DynamicStruct::Builder) {};
  Ruling if_allowed = "ok";
};

template <class Params, class Fill>
MethodRow row(Allowed allowed, Fill fill, Ruling if_allowed = "ok") {
  return {allowed, [fill](capnp::DynamicStruct::Builder params) { fill(params.as<Params>()); },
          std::move(if_allowed)};
}

struct WriteRow {
  Allowed allowed;
  commands::WriteFill fill;
  Ruling if_allowed = "ok";
};

class Rights : public testing::TestWithParam<Allowed> {
 protected:
  Rights() {
    TestClient worker = secured_.connect(secured_.leader, "worker");
    const auto verdicts = worker.write_all(
        {commands::grant(kWorkersLease, {.ttl_ms = 60'000}), commands::put("app/key", "1"),
         commands::acquire(commands::lock("app/lock"), kWorkersLease)});
    EXPECT_EQ(verdicts, std::vector<Ruling>(3, "ok"));
  }
  ~Rights() noexcept override {}

  static std::string user() {
    return std::vector<std::string>{"", "guest", "saver", "worker", "root"}.at(
        static_cast<std::size_t>(GetParam()));
  }
  static Ruling expected(Allowed allowed, const Ruling& if_allowed) {
    const bool is_excepted = allowed == Allowed::kBackup && GetParam() == Allowed::kWorker;
    if (GetParam() >= allowed && !is_excepted) return if_allowed;
    return user().empty() ? "unauthenticated" : "permissionDenied";
  }

  std::map<std::string, MethodRow> method_rows() {
    using enum Allowed;
    namespace s = schema;
    const auto lock = [](auto params) { params.initLock().setName(bytes("app/lock")); };
    const auto sink = [](auto params) { params.setSink(sink_for(nullptr)); };
    const std::uint64_t leader = secured_.leader.id().value();
    return {
        {"Coord.login", row<s::Coord::LoginParams>(kAnyone,
                                                   [](auto p) {
                                                     if (!user().empty())
                                                       TestClient::password(user())(
                                                           p.initCredentials());
                                                   })},
        {"Kv.write", row<s::Kv::WriteParams>(
                         kWorker, [](auto p) { fill_put(p.initWrites(1)[0], "app/key", "2"); })},
        {"Kv.read",
         row<s::Kv::ReadParams>(
             kWorker, [](auto p) { commands::prefix("app/")(p.initReads(1)[0].initRange()); })},
        {"Kv.history",
         row<s::Kv::HistoryParams>(kWorker, [](auto p) { p.setKey(bytes("app/key")); })},
        {"Kv.listKeys", row<s::Kv::ListKeysParams>(
                            kWorker, [](auto p) { p.initQuery().setPrefix(bytes("app/")); })},
        {"Kv.revisionAt", row<s::Kv::RevisionAtParams>(kGuest, [](auto p) { p.setAgo(true); })},
        {"Watch.watch", row<s::Watch::WatchParams>(kWorker,
                                                   [sink](auto p) {
                                                     commands::prefix("app/")(
                                                         p.initRequest().initRanges(1)[0]);
                                                     sink(p);
                                                   })},
        {"Watch.share", row<s::Watch::ShareParams>(kGuest, sink)},
        {"WatchHandle.cancel", {kWorker}},
        {"WatchHandle.hold", {kWorker}},
        {"WatchHandle.requestProgress", {kWorker}},
        {"Lease.renew",
         row<s::Lease::RenewParams>(kWorker, [](auto p) { p.initIds(1).set(0, kWorkersLease); })},
        {"Lease.get", row<s::Lease::GetParams>(kWorker, [](auto p) { p.setId(kWorkersLease); })},
        {"Lease.list", {kGuest}},
        {"Lease.evict", row<s::Lease::EvictParams>(kRoot, [](auto p) { p.setUser("nobody"); })},
        {"Lock.await", row<s::Lock::AwaitParams>(kWorker,
                                                 [lock](auto p) {
                                                   lock(p);
                                                   p.setLease(kWorkersLease);
                                                 })},
        {"Lock.show", row<s::Lock::ShowParams>(kWorker, lock)},
        {"Lock.history", row<s::Lock::HistoryParams>(kWorker, lock)},
        {"Lock.list",
         row<s::Lock::ListParams>(kWorker, [](auto p) { p.setPrefix(bytes("app/")); })},
        {"Lock.showJob", row<s::Lock::ShowJobParams>(
                             kWorker, [](auto p) { p.setName(bytes("app/j")); }, "lockNotFound")},
        {"Lock.listJobs",
         row<s::Lock::ListJobsParams>(kWorker, [](auto p) { p.setPrefix(bytes("app/")); })},
        {"Group.await", row<s::Group::AwaitParams>(kWorker,
                                                   [](auto p) {
                                                     p.setName(bytes("app/g"));
                                                     p.setLease(kWorkersLease);
                                                   })},
        {"Group.show", row<s::Group::ShowParams>(
                           kWorker, [](auto p) { p.setName(bytes("app/g")); }, "lockNotFound")},
        {"Group.list",
         row<s::Group::ListParams>(kWorker, [](auto p) { p.setPrefix(bytes("app/")); })},
        {"Cluster.members", {kGuest}},
        {"Cluster.status", {kGuest}},
        {"Cluster.statusOf",
         row<s::Cluster::StatusOfParams>(kGuest, [leader](auto p) { p.setMember(leader); })},
        {"Cluster.events", {kGuest}},
        {"Cluster.health", {kAnyone}},
        {"Maintenance.compact",
         row<s::Maintenance::CompactParams>(kRoot, [](auto p) { p.setRevision(2); })},
        {"Maintenance.snapshot", {kBackup}},
        {"Maintenance.recordBackup", {kBackup}},
        {"Maintenance.readLog", {kBackup}},
        {"Maintenance.changeSetting", {kRoot}},
        {"Maintenance.settings", {kGuest}},
        {"Maintenance.upgrade", row<s::Maintenance::UpgradeParams>(
                                    kRoot, [](auto p) { p.setStep(s::UpgradeStep::FINISH); })},
        {"Maintenance.logLevel", row<s::Maintenance::LogLevelParams>(
                                     kRoot, [](auto) {}, "unsupported")},
        {"Maintenance.alarms",
         row<s::Maintenance::AlarmsParams>(kRoot, [](auto p) { p.initClear(1); })},
        {"Maintenance.drain", row<s::Maintenance::DrainParams>(kRoot,
                                                               [leader](auto p) {
                                                                 p.setMember(leader);
                                                                 p.setUndo(true);
                                                               })},
        {"Maintenance.activity", {kGuest}},
        {"Maintenance.close",
         row<s::Maintenance::CloseParams>(kRoot, [](auto p) { p.setId("n1:c1"); })},
        {"Maintenance.logins", {kRoot}},
        {"SnapshotReader.read", {kBackup}},
        {"Membership.probe",
         row<s::Membership::ProbeParams>(
             kRoot, [](auto p) { p.setPeerAddress(TestCluster::address_of(MemberId(1))); })},
        {"Membership.change",
         row<s::Membership::ChangeParams>(
             kRoot, [](auto p) { p.initChange().setRemove(99); }, "memberNotFound")},
        {"Membership.progress", {kGuest}},
        {"Membership.transfer",
         row<s::Membership::TransferParams>(kRoot, [leader](auto p) { p.setTarget(leader); })},
        {"Auth.status", {kAnyone}},
        {"Auth.renew", {kGuest}},
        {"Auth.logout", {kGuest}},
        {"Auth.change",
         row<s::Auth::ChangeParams>(kRoot, [](auto p) { p.initChange().setAddRole("new"); })},
        {"Auth.users", {kRoot}},
        {"Auth.roles", {kRoot}},
    };
  }

  // Tries every member of the struct's union.
  void try_kinds(capnp::StructSchema type, const std::map<std::string, WriteRow>& rows) {
    secured_.enable();
    EXPECT_EQ(rows.size(), type.getUnionFields().size());
    for (const auto field : type.getUnionFields()) {
      const std::string name = field.getProto().getName().cStr();
      ASSERT_TRUE(rows.contains(name)) << name << " has no row";
      const WriteRow& kind = rows.at(name);
      EXPECT_EQ(client_.write(kind.fill), expected(kind.allowed, kind.if_allowed)) << name;
    }
  }

  TestClient add_saver_and_connect() {
    EXPECT_EQ(secured_.root.add_user("saver"), "ok");
    EXPECT_EQ(secured_.root.change([](auto out) { out.setAddRole("saver"); }), "ok");
    const auto allow_backups = [](schema::AuthChange::Builder out) {
      out.initSetRules().setName("saver");
      out.getSetRules().initRules(1)[0].setRight(schema::Right::BACKUP);
    };
    EXPECT_EQ(secured_.root.change(allow_backups), "ok");
    EXPECT_EQ(secured_.root.grant("saver", "saver"), "ok");
    // As a client of the tree, which may send all kinds of writes.
    TestMember& member = secured_.cluster.follower();
    TestClient client(secured_.cluster, member,
                      {.address = "client:1", .tree = member.api().endpoint.open_tree()});
    EXPECT_EQ(user().empty() ? client.log_in() : client.log_in(TestClient::password(user())), "ok");
    return client;
  }

  SecuredCluster secured_{3};
  TestClient client_ = add_saver_and_connect();
};

TEST_P(Rights, EveryMethod_IsRefused_UnlessTheCallerHasTheRight) {
  // Taken while access control is off, so that every caller has all capabilities.
  std::map<std::string, capnp::DynamicCapability::Client> capabilities;
  const auto watched = client_.watch("app/");
  capabilities.emplace("Coord", kj::cp(client_.bootstrap));
  capabilities.emplace("WatchHandle", kj::cp(*watched->handle));
  capabilities.emplace(
      "SnapshotReader",
      secured_.cluster.wait(client_.services().getMaintenance().snapshotRequest().send())
          .getSnapshot());
  const capnp::DynamicStruct::Reader services = client_.services();
  for (const auto field : services.getSchema().getFields()) {
    if (!field.getType().isInterface()) continue;
    capabilities.emplace(short_name(field.getType().asInterface()),
                         services.get(field).as<capnp::DynamicCapability>());
  }
  secured_.enable();

  // Tree.read is only a direct call: see tree_test.cc.
  std::set<std::uint64_t> seen = {capnp::typeId<schema::Tree>()};
  std::vector<capnp::InterfaceSchema> interfaces;
  find_interfaces(capnp::Schema::from<schema::Coord>(), seen, interfaces);
  auto rows = method_rows();
  for (const auto interface : interfaces) {
    for (const auto method : interface.getMethods()) {
      const std::string name = short_name(interface) + "." + method.getProto().getName().cStr();
      const auto found = rows.extract(name);
      ASSERT_FALSE(found.empty()) << name << " has no row";
      auto request = capabilities.at(short_name(interface)).newRequest(method);
      found.mapped().fill(request);
      Ruling verdict = verdict_in(secured_.cluster.wait(request.send()));
      if (name.starts_with("WatchHandle.")) verdict = watched->verdict;  // these have no results
      EXPECT_EQ(verdict, expected(found.mapped().allowed, found.mapped().if_allowed)) << name;
      if (name == "Auth.logout" && !user().empty()) {
        ASSERT_EQ(client_.log_in(TestClient::password(user())), "ok");
      }
    }
  }
  for (const auto& [name, unused] : rows) ADD_FAILURE() << name << " was not found";
}

TEST_P(Rights, Alarms_AreListed_ForEveryUser) {
  secured_.enable();
  EXPECT_EQ(client_.send(client_.services().getMaintenance().alarmsRequest()),
            expected(Allowed::kGuest, "ok"));
}

TEST_P(Rights, EveryWrite_IsRefused_UnlessTheCallerHasTheRight) {
  using enum Allowed;
  namespace c = commands;
  const auto write_node = [](schema::Write::Builder out) {
    out.setSession(99);
    out.setSequence(1);
    out.initTree(1)[0].setPath(bytes("/node"));
  };
  const auto attach = [](schema::Write::Builder out) {
    out.initSessionAttach().initPasswordHash(kPasswordHashBytes);
  };
  const auto join = [](schema::Write::Builder out) {
    out.initGroup().setName(bytes("app/g"));
    out.getGroup().setLease(8);
    out.getGroup().initJoin();
  };
  const auto call_job = [](schema::Write::Builder out) {
    out.initJob().setName(bytes("app/j"));
    out.getJob().setLease(8);
    out.getJob().initCall().setId(bytes("1"));
  };
  // The worker's lease is revoked on the way, so the later kinds find none.
  try_kinds(
      capnp::Schema::from<schema::Write>(),
      {{"put", {kWorker, c::put("app/key", "2")}},
       {"delete", {kWorker, c::erase(c::prefix("app/"))}},
       {"compareAndSwap", {kWorker, c::cas_absent("app/key", "3")}},
       {"txn", {kWorker, c::txn({.compares = {c::exists("app/key")}})}},
       {"leaseGrant", {kGuest, c::grant(8, {.ttl_ms = 60'000})}},
       {"leaseRevoke", {kWorker, c::revoke(kWorkersLease)}},
       {"lockAcquire", {kWorker, c::acquire(c::lock("app/l"), 8)}},
       {"lockAcquireWith",
        {kRoot, c::with_terms({.others = {"app/m", "other"}}, c::acquire(c::lock("app/n"), 8))}},
       {"lockRelease", {kWorker, c::release(c::lock("app/lock"), kWorkersLease), "lockNotHeld"}},
       {"lockCancel", {kWorker, c::cancel(c::lock("app/lock"), kWorkersLease)}},
       {"proclaim", {kWorker, c::proclaim("app/e", 8, 1, "v"), "lockNotHeld"}},
       {"lockBreak", {kRoot, c::break_hold(c::lock("app/l"), 1), "staleToken"}},
       {"group", {kWorker, join}},
       {"job", {kWorker, call_job}},
       {"tree", {kRoot, write_node, "sessionExpired"}},
       {"sessionAttach", {kGuest, attach, "sessionExpired"}}});
}

TEST_P(Rights, EveryOperation_IsRefused_UnlessTheCallerHasTheRight) {
  namespace c = commands;
  // In the branch that does not run.
  const auto in_txn = [](const c::OperationFill& operation) {
    return WriteRow{Allowed::kWorker, c::txn({.otherwise = {operation}})};
  };
  const auto expiring = [](schema::Operation::Builder out) {
    out.initExpiring().setTtlMs(60'000);
    c::op_put("app/key", "2")(out.getExpiring().initOperation());
  };
  try_kinds(capnp::Schema::from<schema::Operation>(),
            {{"get", in_txn(c::op_get(c::single("app/key")))},
             {"put", in_txn(c::op_put("app/key", "2"))},
             {"delete", in_txn(c::op_erase(c::single("app/key")))},
             {"increment", in_txn(c::op_increment("app/key", 1))},
             {"expiring", in_txn(expiring)},
             {"sequentialPut", in_txn(c::op_sequential_put("app/queue/", "1"))},
             {"txn", in_txn(c::op_txn({.then = {c::op_put("app/key", "2")}}))}});
}

std::string caller_name(const testing::TestParamInfo<Allowed>& caller) {
  return std::vector<std::string>{"Anonymous", "Guest", "Saver", "Worker", "Root"}.at(caller.index);
}

INSTANTIATE_TEST_SUITE_P(Callers, Rights,
                         testing::Values(Allowed::kAnyone, Allowed::kGuest, Allowed::kBackup,
                                         Allowed::kWorker, Allowed::kRoot),
                         caller_name);

}  // namespace
}  // namespace coord::service
