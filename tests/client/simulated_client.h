// A client and real members on one KJ loop in virtual time: connections are pipes, and time passes
// only when nothing else is left to do. The client has a clock of its own, which stands still while
// a test changes the cluster.
#pragma once

#include <gtest/gtest.h>

#include <asio/associated_executor.hpp>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/lib/handles.h"
#include "coord/client.h"
#include "raft/base/prng.h"
#include "schema/rpc/net/text_network.h"
#include "tests/client/cluster.h"

namespace coord::scripted {

// Connects to members by name.
class PipeNetwork final : public rpc::TextNetwork {
 public:
  static constexpr const char* kBlackHole = "nowhere:1";  // never accepts or refuses

  explicit PipeNetwork(Cluster& cluster) : cluster_(cluster) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr address, kj::uint) override;

  // Where a new connection to an address arrives.
  using Router = std::function<std::string(const std::string&)>;
  Router route = [](const std::string& address) { return address; };
  // What a lookup finds for a name, separated by commas; by default the name itself.
  std::map<std::string, std::string> addresses;
  // Delays or fails each name lookup.
  std::function<kj::Promise<void>()> look_up = [] { return kj::READY_NOW; };

 private:
  Cluster& cluster_;
};

// Fails each write of a call with the code, as the validation of a member with other limits would.
Fault refuse_each_write(ErrorCode code);

class SimulatedClientTest : public ::testing::Test {
 private:
  // The timers must outlive the loop, which owns the RPC calls that are still waiting on them when
  // a test ends. The client's starts well above zero, which often means "never".
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>() + 1000 * kj::SECONDS};
  kj::TimerImpl cluster_timer_{kj::origin<kj::TimePoint>()};
  kj::EventLoop loop_;
  kj::WaitScope wait_scope_{loop_};
  // These outlive the cluster, whose destructor runs the loop.
  Duration suspended_{0};
  PipeNetwork network_{cluster};
  Prng prng_{42};

 protected:
  Cluster cluster;

  explicit SimulatedClientTest(const ClusterOptions& cluster_options = {});
  ~SimulatedClientTest() noexcept override;

  // The client is made with the first call; options may be changed before.
  Client& client();
  void destroy_client();
  // Also ends its unfinished operations, as the exit of a real client's thread does.
  void end_client();
  ClientOptions options;

  Instant now() const { return from_kj(timer_.now()) + suspended_; }
  // Lets that much time pass, with all that happens in it.
  void pass(Duration time);
  // Lets time pass until it holds; false if it does not within `most`.
  bool pass_until(const std::function<bool()>& holds, Duration most = std::chrono::seconds(60));
  // What happens at this moment of time.
  void settle() { cluster.settle(); }
  // The client's clock jumps, as if its process had been stopped. The cluster's does not.
  void freeze(Duration time);
  // The client's machine is suspended for so long: its clock counts that, and its timers do not.
  void suspend(Duration time) { suspended_ += time; }

  // The answer of an operation: of(client().async_put(...)) with `answer(slot)` as its token.
  template <class Response>
  auto into(std::optional<Response>& slot) {
    return [&slot](Response response) { slot.emplace(std::move(response)); };
  }
  template <class Response>
  Response wait(std::optional<Response>& slot) {
    EXPECT_TRUE(pass_until([&] { return slot.has_value(); })) << "never answered";
    if (!slot.has_value()) return make_error(ErrorCode::kInternal, "never answered");
    return std::move(*slot);
  }

  // Of operations that the client has no asynchronous function for.
  template <class Op>
  typename Op::Response perform(Op op) {
    client();
    std::optional<typename Op::Response> answer;
    internal::async(engine_.lock(), std::move(op), into(answer));
    return wait(answer);
  }
  Result<PutResult> put(std::string key, std::string value, PutOptions put_options = {});
  Result<Lock> lock(std::string name, LockOptions lock_options = {});

  PipeNetwork& network() { return network_; }
  kj::Timer& timer() { return timer_; }
  Port& member(std::size_t index) { return cluster.port(index); }
  // The puts in the cluster's history as "KEY=VALUE", in order.
  std::vector<std::string> applied();
  std::vector<service::LeaseRecord> sessions() { return cluster.state().leases(); }
  // Revokes the session behind the client's back, unless it has expired.
  void end_session(LeaseId id);

 private:
  std::weak_ptr<internal::Engine> engine_;  // the client's
  std::optional<Client> client_;
};

}  // namespace coord::scripted
