// Writes and renewals that several clients send to a follower at about the same time.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <vector>

#include "service/state/command_reader.h"
#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

using ::testing::ElementsAre;

class Relayed : public ::testing::Test {
 protected:
  using Sent = capnp::RemotePromise<schema::Kv::WriteResults>;

  Relayed() {
    secured_.enable();
    for (const char* user : {"root", "worker", "guest"}) {
      clients_.push_back(secured_.connect(follower_, user));
    }
    EXPECT_EQ(clients_[1].write(commands::grant(1, {.ttl_ms = 60'000})), "ok");
    EXPECT_EQ(clients_[0].write(commands::grant(2, {.ttl_ms = 60'000})), "ok");
    EXPECT_THAT(clients_[1].renew_all({1}), ElementsAre("ok"));
    secured_.leader.observes_proposals = [this](const Bytes& bytes) {
      CommandReader reader(bytes);
      ++entries_;
      if (reader.get().isWrites()) authors_.emplace_back(reader.get().getAuthor().cStr());
    };
    requests_ = 0;
  }
  ~Relayed() noexcept override {}

  schema::Kv::Client root() { return clients_[0].services().getKv(); }
  schema::Kv::Client worker() { return clients_[1].services().getKv(); }
  schema::Kv::Client guest() { return clients_[2].services().getKv(); }

  // Of the call, or else of its last write.
  Ruling verdict(Sent sent) { return last_verdict(cluster_.wait(kj::mv(sent))); }
  static Ruling last_verdict(const auto& response) {
    if (response.hasFailure()) return verdict_of(response.getFailure());
    const auto last = response.getResults()[response.getResults().size() - 1];
    return last.isFailure() ? verdict_of(last.getFailure()) : "ok";
  }
  auto send_renewal(TestClient& client, std::uint64_t lease, bool urgent = false) {
    auto request = client.services().getLease().renewRequest();
    request.initIds(1).set(0, lease);
    request.setUrgent(urgent);
    return request.send();
  }
  static Bytes flat_call(const commands::WriteFill& write) {
    capnp::MallocMessageBuilder message;
    auto params = message.initRoot<schema::Kv::WriteParams>();
    params.initOrigin().setUser("root");
    write(params.initWrites(1)[0]);
    return to_flat_bytes(message);
  }
  // As a follower would.
  capnp::Response<schema::SharedAnswers> share(const std::vector<Bytes>& calls) {
    auto request = secured_.leader.forward().writeEachRequest();
    auto list = request.initCalls(list_size(calls.size()));
    for (unsigned i = 0; i < list.size(); ++i) list.set(i, to_data(calls[i].view()));
    return cluster_.wait(request.send());
  }
  void start_of_tick() {
    while (cluster_.now().time_since_epoch() % milliseconds(10) != milliseconds(1)) cluster_.step();
  }

  std::vector<std::string> authors_;
  std::size_t entries_ = 0;
  SecuredCluster secured_{3};
  TestCluster& cluster_ = secured_.cluster;
  TestMember& follower_ = cluster_.follower();
  std::size_t& requests_ = cluster_.forwarded_requests;
  std::deque<TestClient> clients_;
};

TEST_F(Relayed, WritesOfSeveralUsers_ShareARequest_AndKeepTheirRightsAuthorsAndOutcomes) {
  auto allowed = send_writes(worker(), {commands::put("app/k", "1"), commands::put("app/k", "2")});
  auto denied = send_writes(guest(), {commands::put("app/k", "3")});
  auto beyond = send_writes(worker(), {commands::put("other", "4")});
  auto failing = send_writes(root(), {commands::in_session(99, 1, commands::put("other", "5"))});
  auto too_large =
      send_writes(root(), {commands::put(std::string(limits::kKeyBytesMax + 1, 'k'), "")});
  auto last = send_writes(root(), {commands::put("other", "6")});
  EXPECT_EQ(verdict(kj::mv(allowed)), "ok");
  EXPECT_EQ(verdict(kj::mv(denied)), "permissionDenied");
  EXPECT_EQ(verdict(kj::mv(beyond)), "permissionDenied");
  EXPECT_EQ(verdict(kj::mv(failing)), "sessionExpired");
  EXPECT_EQ(verdict(kj::mv(too_large)), "keyTooLarge");
  EXPECT_EQ(verdict(kj::mv(last)), "ok");
  EXPECT_THAT(authors_, ElementsAre("worker", "root", "root"));
  EXPECT_EQ(requests_, 1u);
}

TEST_F(Relayed, WriteThatMayQueue_GoesAlone_AndKeepsItsPlaceOnItsConnection) {
  auto before = send_writes(root(), {commands::put("k/1", "1")});
  auto removal = send_writes(root(), {commands::erase(commands::single("k/1"))});
  auto after = send_writes(root(), {commands::cas_absent("k/1", "2")});
  EXPECT_TRUE(cluster_.wait(kj::mv(after)).getResults()[0].getCompareAndSwap().getSucceeded());
  EXPECT_EQ(cluster_.wait(kj::mv(removal)).getResults()[0].getDelete().getDeleted(), 1u);
  EXPECT_EQ(requests_, 3u);
}

TEST_F(Relayed, WriteThatGoesAlone_DoesNotSplitTheRequestOfOtherConnections) {
  auto before = send_writes(worker(), {commands::put("app/a", "1")});
  auto removal = send_writes(root(), {commands::erase(commands::prefix("k/"))});
  EXPECT_EQ(verdict(send_writes(worker(), {commands::put("app/b", "1")})), "ok");
  EXPECT_EQ(verdict(kj::mv(removal)), "ok");
  EXPECT_EQ(requests_, 2u);
}

TEST_F(Relayed, LargeAnswers_ArriveWhole_ButOutsideTheSharedResponse) {
  const std::string value(200 * limits::kKiB, 'v');
  ASSERT_THAT(clients_[0].write_all({commands::put("a", value), commands::put("b", value)}),
              ElementsAre("ok", "ok"));
  std::vector<Sent> sent;
  for (const char* key : {"a", "b"}) {
    sent.push_back(send_writes(root(), {commands::put(key, "", {.want_previous = true})}));
  }
  for (Sent& each : sent) {
    const auto response = cluster_.wait(kj::mv(each));
    EXPECT_EQ(view(response.getResults()[0].getPut().getPrevious().getValue()), value);
  }

  const auto get = commands::txn({.then = {commands::op_get(commands::single("a"))}});
  ASSERT_EQ(clients_[0].write(commands::put("a", value)), "ok");
  const auto response = share({flat_call(get), flat_call(get)});
  EXPECT_TRUE(response.getAnswers()[0].isResults());
  EXPECT_TRUE(response.getAnswers()[1].isLarge());
}

TEST_F(Relayed, CallThatExhaustsItsReadLimit_FailsAlone) {
  capnp::MallocMessageBuilder message;
  auto pointers = message.getRoot<capnp::AnyPointer>().initAsAnyStruct(0, 8).getPointerSection();
  pointers[7].initAsListOfAnyStruct(0, 0, 1 << 20);  // one word, but each element counts as one
  const auto response = share({to_flat_bytes(message), flat_call(commands::put("k", "1"))});
  const auto verdict_at = [&response](unsigned i) {
    return last_verdict(response.getAnswers()[i].getResults().getAs<schema::Kv::WriteResults>());
  };
  ASSERT_TRUE(response.getAnswers()[0].getResults().getAs<schema::Kv::WriteResults>().hasFailure());
  EXPECT_EQ(verdict_at(0), "invalidArgument");
  EXPECT_EQ(verdict_at(1), "ok");
}

TEST_F(Relayed, TooManyWrites_AreRefusedByTheFollower) {
  auto request = root().writeRequest();
  request.initWrites(limits::kCallOperationsMax + 1);
  EXPECT_EQ(verdict(request.send()), "tooManyOperations");
  EXPECT_EQ(requests_, 0u);
}

TEST_F(Relayed, ShortDeadline_EndsOnlyItsOwnCall) {
  secured_.leader.lags = true;
  auto patient = send_writes(root(), {commands::put("k", "1")}, 5000);
  const Instant sent = cluster_.now();
  const auto hasty = cluster_.wait(send_writes(worker(), {commands::put("app/k", "2")}, 20));
  EXPECT_LT(cluster_.now() - sent, milliseconds(100));
  EXPECT_EQ(verdict_of_call(hasty), "deadlineExceeded");
  EXPECT_EQ(hasty.getFailure().getOutcome(), schema::Outcome::UNKNOWN);
  secured_.leader.lags = false;
  EXPECT_EQ(verdict(kj::mv(patient)), "ok");
  EXPECT_EQ(requests_, 1u);
}

TEST_F(Relayed, CancelledCall_LeavesTheOthers) {
  auto cancelled = send_writes(root(), {commands::put("k", "1")}).ignoreResult();
  auto kept = send_writes(worker(), {commands::put("app/k", "2")});
  cluster_.scope().poll();
  cancelled = nullptr;
  EXPECT_EQ(verdict(kj::mv(kept)), "ok");
  EXPECT_THAT(authors_, ElementsAre("worker"));
}

TEST_F(Relayed, LostLeader_LeavesEveryOutcomeUnknown) {
  secured_.leader.lags = true;
  std::vector<Sent> sent;
  sent.push_back(send_writes(root(), {commands::put("k", "")}));
  sent.push_back(send_writes(worker(), {commands::put("app/k", "")}));
  cluster_.run(milliseconds(5));
  cluster_.isolate(secured_.leader.id());
  for (Sent& each : sent) {
    EXPECT_EQ(cluster_.wait(kj::mv(each)).getFailure().getOutcome(), schema::Outcome::UNKNOWN);
  }
}

TEST_F(Relayed, RenewalsOfSeveralTurns_ShareARequest_AndKeepTheirRightsAndOutcomes) {
  start_of_tick();
  auto own = send_renewal(clients_[1], 1);
  cluster_.run(milliseconds(3));
  auto foreign = send_renewal(clients_[1], 2);
  cluster_.run(milliseconds(3));
  auto missing = send_renewal(clients_[0], 3);
  EXPECT_EQ(cluster_.wait(kj::mv(own)).getResults()[0].getTtlMs(), 60'000u);
  EXPECT_EQ(last_verdict(cluster_.wait(kj::mv(foreign))), "permissionDenied");
  EXPECT_EQ(last_verdict(cluster_.wait(kj::mv(missing))), "leaseNotFound");
  EXPECT_EQ(requests_, 1u);
}

TEST_F(Relayed, SteadyRenewals_CostTenRequestsAndEntriesASecond_AndWaitOnlyOnce) {
  std::vector<kj::Promise<void>> renewals;
  for (const Instant end = cluster_.now() + seconds(1); cluster_.now() < end; cluster_.step()) {
    auto check = [this, sent = cluster_.now()](auto&& response) {
      EXPECT_EQ(last_verdict(response), "ok");
      EXPECT_LE(cluster_.now() - sent, milliseconds(110));
    };
    renewals.push_back(send_renewal(clients_[1], 1).then(kj::mv(check)).eagerlyEvaluate(nullptr));
  }
  cluster_.run(milliseconds(110));
  for (auto& each : renewals) EXPECT_TRUE(each.poll(cluster_.scope()));
  EXPECT_LE(requests_, 11u);
  EXPECT_LE(entries_, 13u);  // the leader also records its clock
}

TEST_F(Relayed, RenewalInTheLastMoment_KeepsTheLease_WheneverTheTickIs) {
  for (std::uint64_t lease = 10; lease < 15; ++lease) {
    cluster_.run(milliseconds(13 * lease));
    ASSERT_EQ(clients_[1].write(commands::grant(lease, {.ttl_ms = 2000})), "ok");
    cluster_.run(milliseconds(1975));
    EXPECT_EQ(last_verdict(cluster_.wait(send_renewal(clients_[1], lease))), "ok");
  }
}

TEST_F(Relayed, UrgentRenewal_WaitsForNoOther) {
  start_of_tick();
  Instant sent = cluster_.now();
  EXPECT_EQ(last_verdict(cluster_.wait(send_renewal(clients_[1], 1, true))), "ok");
  const Duration alone = cluster_.now() - sent;
  EXPECT_LT(alone, milliseconds(10));

  start_of_tick();
  auto patient = send_renewal(clients_[0], 2);
  cluster_.run(milliseconds(8));
  sent = cluster_.now();
  EXPECT_EQ(last_verdict(cluster_.wait(send_renewal(clients_[1], 1, true))), "ok");
  EXPECT_LT(cluster_.now() - sent, 2 * alone);
}

TEST_F(Relayed, UrgentRenewals_ShareNoRequest) {
  auto first = send_renewal(clients_[0], 2, true);
  auto second = send_renewal(clients_[1], 1, true);
  EXPECT_EQ(last_verdict(cluster_.wait(kj::mv(first))), "ok");
  EXPECT_EQ(last_verdict(cluster_.wait(kj::mv(second))), "ok");
  EXPECT_EQ(requests_, 2u);
}

TEST_F(Relayed, RenewalThatMustWait_HoldsUpNoOtherInItsRequest) {
  cluster_.run(seconds(20));
  ASSERT_EQ(clients_[1].write(commands::grant(3, {.ttl_ms = 5000})), "ok");
  cluster_.stall_disks();
  requests_ = 0;
  const Instant sent = cluster_.now();
  auto old = send_renewal(clients_[1], 1);
  auto recent = send_renewal(clients_[1], 3);
  EXPECT_EQ(last_verdict(cluster_.wait(kj::mv(recent))), "ok");
  EXPECT_LT(cluster_.now() - sent, milliseconds(250));
  EXPECT_EQ(requests_, 1u);
  EXPECT_EQ(last_verdict(cluster_.wait(kj::mv(old))), "ok");
  EXPECT_GT(cluster_.now() - sent, seconds(10));
}

TEST_F(Relayed, Renewal_IsAnswered_WhileAStallHasFilledTheLog) {
  cluster_.stall_disks();
  for (std::size_t bytes = limits::kMiB; bytes > 0; bytes /= 2) {
    const Bytes filler = Bytes::copy_of(std::string(bytes, 'x'));
    while (secured_.leader.node().propose(filler).ok()) continue;
  }
  EXPECT_EQ(last_verdict(cluster_.wait(send_renewal(clients_[1], 1))), "ok");
}

TEST_F(Relayed, Renewal_PassesAFloodOfWritesThatTheLeaderRefuses) {
  secured_.leader.log().held = follower_.log().held = true;
  Applier& applier = secured_.leader.applier();
  std::vector<kj::Promise<Result<CommandResults>>> flood;
  while (applier.pending() < Applier::kPendingMax) {
    flood.push_back(
        applier.commit(encode_compact({}, applier.stamp()), cluster_.now() + seconds(5)));
  }
  EXPECT_EQ(verdict(send_writes(root(), {commands::put("k", "")})), "overloaded");
  auto renewal = send_renewal(clients_[1], 1, true);
  cluster_.run(milliseconds(20));
  secured_.leader.log().held = follower_.log().held = false;
  EXPECT_EQ(last_verdict(cluster_.wait(kj::mv(renewal))), "ok");
}

}  // namespace
}  // namespace coord::service
