// Tests what a member concludes from the trials of its links.
#include "service/health/peer_table.h"

#include <gtest/gtest.h>
#include <kj/debug.h>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

// A bulk connection on which each call waits behind a backlog, until the connection breaks.
class BusyLink final : public schema::Forward::Server {
 public:
  void break_off() { calls_.cancel(KJ_EXCEPTION(DISCONNECTED, "reset")); }

 protected:
  kj::Promise<void> condition(ConditionContext) override {
    return calls_.wrap(kj::Promise<void>(kj::NEVER_DONE));
  }

 private:
  kj::Canceler calls_;
};

TEST(PeerTable, BusyLink_CountsAsBroken_OnlyAfterItsSecondLoss) {
  TestCluster cluster(2);
  TestMember& leader = cluster.leader();
  TestMember& follower = cluster.follower();
  auto server = kj::heap<BusyLink>();
  BusyLink& link = *server;
  capnp::Capability::Client bulk = schema::Forward::Client(kj::mv(server));
  PeerTable peers(
      {.node = leader.node(),
       .clock = leader.api().deps.clock,
       .peer_service = [&](MemberId) -> capnp::Capability::Client { return follower.forward(); },
       .bulk_service = [&](MemberId) { return bulk; },
       .is_new_enough = [](MemberId, std::uint16_t) { return true; },
       .election_timeout = milliseconds(500)});
  const auto stays_reached = [&] {
    for (int round = 0; round < 20; ++round) {
      peers.poll();
      cluster.run(milliseconds(250));
    }
    return peers.reaches(follower.id());
  };
  EXPECT_TRUE(stays_reached());
  link.break_off();
  EXPECT_TRUE(stays_reached());
  link.break_off();
  EXPECT_FALSE(stays_reached());
}

}  // namespace
}  // namespace coord::service
