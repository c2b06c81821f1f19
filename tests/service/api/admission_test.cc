// Every call passes admission control, which is given the caller and what the call touches.
#include <capnp/dynamic.h>
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <array>
#include <string>
#include <vector>

#include "tests/service/api/cluster.h"
#include "tests/service/state/commands.h"

namespace coord::service {
namespace {

class Admission : public testing::Test {
 protected:
  Admission() {
    member_.admit = [this](const Caller& caller, const ListAccesses& list) -> Status {
      caller_ = caller;
      const auto accesses = list();
      for (const Access& access : accesses.value()) seen_.push_back(describe(access));
      return make_error(ErrorCode::kPermissionDenied, "not admitted");
    };
  }

  static std::string describe(const Access& access) {
    constexpr std::array kActions = {"read",   "write", "show",    "lock",
                                     "leases", "lease", "inspect", "administer"};
    return fmt::format("{} {}{}{}{}", kActions.at(static_cast<std::size_t>(access.action)),
                       access.elections ? "election " : "", access.range.begin,
                       access.range.kind == KeyRange::Kind::kPrefix ? "*" : "",
                       access.lease.is_zero() ? "" : std::to_string(access.lease.value()));
  }

  template <class Request>
  std::string accesses_of(Request& request) {
    cluster_.wait(request.send());
    return fmt::format("{}", fmt::join(std::exchange(seen_, {}), ", "));
  }

  std::string write(const commands::WriteFill& fill) {
    auto request = member_.kv().writeRequest();
    fill(request.initWrites(1)[0]);
    return accesses_of(request);
  }

  // By reflection, so that a method that is added without the check fails here.
  void expect_all_refused(capnp::DynamicCapability::Client service, capnp::InterfaceSchema type) {
    for (const auto parent : type.getSuperclasses()) expect_all_refused(service, parent);
    for (const auto method : type.getMethods()) {
      std::string answer;
      try {
        const auto response = cluster_.wait(service.newRequest(method).send());
        answer = response.get("failure").as<schema::Failure>().getMessage().cStr();
      } catch (const kj::Exception& exception) {
        if (exception.getType() == kj::Exception::Type::UNIMPLEMENTED) continue;
        answer = exception.getDescription().cStr();
      }
      ++methods_;
      EXPECT_TRUE(answer.ends_with("not admitted"))
          << method.getProto().getName().cStr() << ": " << answer;
    }
  }

  TestCluster cluster_{1};
  TestMember& member_ = cluster_.leader();
  Caller caller_;
  std::vector<std::string> seen_;
  int methods_ = 0;
};

TEST_F(Admission, Refusal_StopsEveryMethodOfEveryService) {
  auto bootstrap = member_.api().client_capability({.address = "client:2"});
  expect_all_refused(kj::cp(bootstrap), capnp::Schema::from<schema::Coord>());
  const Admit refusing = std::exchange(member_.admit, admit_all);
  const auto login = cluster_.wait(bootstrap.loginRequest().send());
  member_.admit = refusing;
  const capnp::DynamicStruct::Reader services = login.getServices();
  for (const auto field : services.getSchema().getFields()) {
    if (!field.getType().isInterface()) continue;
    expect_all_refused(services.get(field).as<capnp::DynamicCapability>(),
                       field.getType().asInterface());
    EXPECT_EQ(caller_.address, "client:2");
  }
  expect_all_refused(member_.forward(), capnp::Schema::from<schema::Forward>());
  EXPECT_EQ(caller_.kind, Caller::Kind::kMember);
  EXPECT_GE(methods_, 36);
}

TEST_F(Admission, Write_ListsEverythingItTouches) {
  namespace c = commands;
  const Revision before = member_.state().revision();
  EXPECT_EQ(write(c::put("a", "1")), "write a");
  EXPECT_EQ(write(c::put("a", "1", {.lease = 7, .want_previous = true})),
            "read a, write a, lease 7");
  EXPECT_EQ(write(c::in_session(3, 1, c::guarded(c::lock("l"), 9, c::erase(c::prefix("a/"))))),
            "lease 3, lock l, write a/*");
  EXPECT_EQ(write(c::cas_absent("a", "1")), "read a, write a");
  EXPECT_EQ(write(c::txn(
                {.compares = {c::exists("a"), c::count_is(c::prefix("b"), c::Operator::EQUAL, 1)},
                 .then = {c::op_get(c::single("c")), c::op_sequential_put("d", "1")},
                 .otherwise = {c::op_txn({.then = {c::op_increment("e", 1)}})}})),
            "read a, read b*, read c, write d*, read e, write e");
  EXPECT_EQ(write(c::acquire(c::election("e"), 4)), "lock election e, lease 4");
  EXPECT_EQ(write(c::proclaim("e", 4, 1, "v")), "lock election e, lease 4");
  EXPECT_EQ(write(c::revoke(4)), "lease 4");
  EXPECT_EQ(write(c::break_hold(c::lock("l"), 1)), "administer l");
  EXPECT_EQ(member_.state().revision(), before);
}

TEST_F(Admission, ReadsAndWatches_ListTheirRanges) {
  auto read = member_.kv().readRequest();
  commands::single("a")(read.initReads(1)[0].initRange());
  EXPECT_EQ(accesses_of(read), "read a");

  const Admit refusing = std::exchange(member_.admit, admit_all);
  auto share = member_.watch().shareRequest();
  struct Sink final : schema::WatchSink::Server {};
  share.setSink(kj::heap<Sink>());
  auto watch = cluster_.wait(share.send()).getWatch().watchRequest();
  member_.admit = refusing;
  commands::prefix("b/")(watch.initRequest().initRanges(1)[0]);
  EXPECT_EQ(accesses_of(watch), "read b/*");
}

}  // namespace
}  // namespace coord::service
