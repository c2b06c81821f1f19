// A busy member polls for work before it sleeps, unless --busy-poll-us is 0.
#include <coord/client.h>
#include <gtest/gtest.h>

#include <fstream>
#include <string>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

// Counts how often a lone member sleeps while it serves 100 sequential reads.
class BusyPolling {
 public:
  explicit BusyPolling(const std::string& microseconds)
      : cluster_({.members = 1, .extra_flags = {"--busy-poll-us=" + microseconds}}),
        client_({.endpoints = cluster_.endpoint_list(), .timeout = milliseconds(30000)}) {
    cluster_.start_all();
    cluster_.wait_until_serving();
  }

  long sleeps() {
    const long before = slept();
    for (int i = 0; i < kReads; ++i) EXPECT_TRUE(client_.get("key").ok());
    return slept() - before;
  }

  static constexpr int kReads = 100;

 private:
  // Voluntary context switches of the main thread, which runs the event loop.
  long slept() {
    std::ifstream status("/proc/" + std::to_string(cluster_.process(0).pid()) + "/status");
    for (std::string name; status >> name;) {
      if (long times = 0; name == "voluntary_ctxt_switches:" && status >> times) return times;
    }
    ADD_FAILURE() << "no voluntary_ctxt_switches in /proc";
    return 0;
  }

  Cluster cluster_;
  Client client_;
};

TEST(BusyPoll, KeepsTheLoopAwake_WhileRequestsArrive) {
  BusyPolling member("10000");
  // Retried, because polling backs off while the machine has no idle processor.
  EXPECT_TRUE(eventually([&] { return member.sleeps() < BusyPolling::kReads / 4; }));
}

TEST(BusyPoll, LoopSleepsBetweenRequests_WhenDisabled) {
  BusyPolling member("0");
  // The client sometimes keeps the processor until its next request is already queued.
  EXPECT_GE(member.sleeps() + member.sleeps() + member.sleeps(), BusyPolling::kReads);
}

}  // namespace
}  // namespace coord::test
