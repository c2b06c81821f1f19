// Tests when each address of a name is tried and which one wins, in virtual time, with fake hosts
// that accept, refuse or do not respond.
#include "schema/rpc/net/happy_eyeballs.h"

#include <gtest/gtest.h>
#include <kj/debug.h>

#include <map>
#include <string>
#include <vector>

namespace coord::rpc {
namespace {

using StreamPtr = kj::Own<kj::AsyncIoStream>;

std::vector<SocketAddress> addresses(const std::vector<std::string>& hosts) {
  std::vector<SocketAddress> result;
  for (const std::string& host : hosts) result.push_back(*numeric_address({host, 4701}));
  return result;
}

std::vector<std::string> texts(const std::vector<SocketAddress>& addresses) {
  std::vector<std::string> result;
  for (const SocketAddress& address : addresses) result.push_back(address.to_string());
  return result;
}

class HappyEyeballsTest : public testing::Test {
 protected:
  // How a host responds, and after how many milliseconds. Hosts not in hosts_ never respond.
  struct Host {
    int after_ms = 0;
    const char* failure = nullptr;
  };
  struct Outcome {
    StreamPtr stream;
    std::string failure;
  };

  ~HappyEyeballsTest() noexcept override {}

  void begin(const std::vector<std::string>& hosts) {
    connecting_ = connect_to_any(timer_, addresses(hosts),
                                 [this](const SocketAddress& address) { return connect(address); })
                      .promise()
                      .then([this](StreamPtr stream) { outcome_.stream = kj::mv(stream); },
                            [this](kj::Exception&& exception) {
                              outcome_.failure = exception.getDescription().cStr();
                            })
                      .eagerlyEvaluate(nullptr);
  }
  kj::Promise<StreamPtr> connect(const SocketAddress& address) {
    const std::string host = address.to_string();
    begun_.emplace_back(host, now_ms());
    const auto found = hosts_.find(host);
    kj::Promise<StreamPtr> answer = kj::NEVER_DONE;
    if (found != hosts_.end()) {
      answer = timer_.afterDelay(found->second.after_ms * kj::MILLISECONDS)
                   .then([this, host = found->second]() -> kj::Promise<StreamPtr> {
                     if (host.failure != nullptr) {
                       return kj::Exception(kj::Exception::Type::DISCONNECTED, "", 0,
                                            kj::str(host.failure));
                     }
                     auto pipe = kj::newTwoWayPipe();
                     theirs_ = kj::mv(pipe.ends[1]);
                     return kj::mv(pipe.ends[0]);
                   });
    }
    // Records when the attempt is destroyed.
    return answer.attach(kj::defer([this, host] { ended_.push_back(host); }));
  }
  int now_ms() const {
    return static_cast<int>((timer_.now() - kj::origin<kj::TimePoint>()) / kj::MILLISECONDS);
  }
  void run_until(int ms) {
    connecting_.poll(scope_);
    for (int now = now_ms(); now < ms; ++now) {
      timer_.advanceTo(kj::origin<kj::TimePoint>() + (now + 1) * kj::MILLISECONDS);
      connecting_.poll(scope_);
    }
  }

  using Begun = std::vector<std::pair<std::string, int>>;

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  std::map<std::string, Host> hosts_;
  Begun begun_;                     // which address, and when
  std::vector<std::string> ended_;  // finished or cancelled attempts
  StreamPtr theirs_;
  Outcome outcome_;
  kj::Promise<void> connecting_ = nullptr;
};

TEST_F(HappyEyeballsTest, NextAddress_IsTriedAfter250Ms_WhenTheFirstIsSilent) {
  hosts_["10.0.0.2:4701"] = {.after_ms = 3};
  begin({"10.0.0.1", "10.0.0.2", "10.0.0.3"});
  run_until(252);
  EXPECT_EQ(outcome_.stream.get(), nullptr);
  run_until(253);
  EXPECT_NE(outcome_.stream.get(), nullptr);
  EXPECT_EQ(begun_, Begun({{"10.0.0.1:4701", 0}, {"10.0.0.2:4701", 250}}));
  EXPECT_EQ(ended_.size(), 2u) << "the silent attempt was not cancelled";
}

TEST_F(HappyEyeballsTest, NextAddress_IsTriedAtOnce_WhenOneFails) {
  hosts_["10.0.0.1:4701"] = {.after_ms = 5, .failure = "refused"};
  hosts_["10.0.0.2:4701"] = {.after_ms = 2, .failure = "refused"};
  hosts_["10.0.0.3:4701"] = {.after_ms = 1};
  begin({"10.0.0.1", "10.0.0.2", "10.0.0.3"});
  run_until(8);
  EXPECT_NE(outcome_.stream.get(), nullptr);
  EXPECT_EQ(begun_, Begun({{"10.0.0.1:4701", 0}, {"10.0.0.2:4701", 5}, {"10.0.0.3:4701", 7}}));
}

TEST_F(HappyEyeballsTest, SlowFirstAddress_IsKept_WhenItAnswersBeforeTheNext) {
  hosts_["10.0.0.1:4701"] = {.after_ms = 300};
  hosts_["10.0.0.2:4701"] = {.after_ms = 100};
  begin({"10.0.0.1", "10.0.0.2"});
  run_until(300);
  EXPECT_NE(outcome_.stream.get(), nullptr);
  run_until(400);
  EXPECT_EQ(ended_, std::vector<std::string>({"10.0.0.1:4701", "10.0.0.2:4701"}));
}

// Members stop dialling after a second.
TEST_F(HappyEyeballsTest, LastOfManyAddresses_IsReachedInTime) {
  std::vector<std::string> hosts;
  for (int i = 1; i <= 20; ++i) hosts.push_back("10.0.0." + std::to_string(i));
  hosts_["10.0.0.20:4701"] = {.after_ms = 200};
  begin(hosts);
  run_until(900);
  EXPECT_NE(outcome_.stream.get(), nullptr);
}

TEST_F(HappyEyeballsTest, WhenAllFail_EachAddressAndItsCauseIsNamed) {
  hosts_["10.0.0.1:4701"] = {.after_ms = 2, .failure = "Connection refused"};
  hosts_["[fd00::1]:4701"] = {.after_ms = 400, .failure = "No route to host"};
  hosts_["10.0.0.2:4701"] = {.after_ms = 0, .failure = "Connection refused"};
  begin({"10.0.0.1", "fd00::1", "10.0.0.2"});
  run_until(401);
  EXPECT_EQ(outcome_.failure, "") << "one has not answered yet";
  run_until(402);
  EXPECT_EQ(outcome_.failure,
            "Connection refused (10.0.0.1:4701, 10.0.0.2:4701); No route to host ([fd00::1]:4701)");
}

TEST_F(HappyEyeballsTest, Cancellation_StopsAllAttempts) {
  begin({"10.0.0.1", "10.0.0.2", "10.0.0.3"});
  run_until(300);
  connecting_ = nullptr;
  EXPECT_EQ(ended_.size(), 2u);
}

TEST(InterleaveFamilies, AlternatesFamilies_AndKeepsTheOrderOfEach) {
  EXPECT_EQ(texts(interleave_families(
                addresses({"fd00::1", "fd00::2", "fd00::3", "10.0.0.1", "10.0.0.2"}))),
            texts(addresses({"fd00::1", "10.0.0.1", "fd00::2", "10.0.0.2", "fd00::3"})));
  EXPECT_EQ(texts(interleave_families(addresses({"10.0.0.1", "10.0.0.2", "fd00::1"}))),
            texts(addresses({"10.0.0.1", "fd00::1", "10.0.0.2"})));
  EXPECT_TRUE(interleave_families({}).empty());
}

}  // namespace
}  // namespace coord::rpc
