// A host with a client: libcoord as it is shipped, on a simulated network and clock, and what a
// program does with it.
#pragma once

#include <kj/async.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/lib/environment.h"
#include "coord/client.h"
#include "schema/rpc/task.h"
#include "tests/sim/cluster/holdings.h"
#include "tests/sim/cluster/judge.h"
#include "tests/sim/cluster/network.h"
#include "tests/sim/cluster/simulation.h"

namespace coord::sim::cluster {

// The answer of an operation, for a coroutine: start([&](auto handler) { client.async_put(...,
// handler); })
template <class Response, class Start>
kj::Promise<Response> answer(Start&& start) {
  auto paf = kj::newPromiseAndFulfiller<Response>();
  // In a pointer whose destructor throws nothing, as that of a handler must not.
  auto fulfiller = std::make_shared<kj::Own<kj::PromiseFulfiller<Response>>>(kj::mv(paf.fulfiller));
  std::forward<Start>(start)(
      [fulfiller](Response response) { (*fulfiller)->fulfill(kj::mv(response)); });
  return kj::mv(paf.promise);
}

class ClientHost final : public Process {
 public:
  // What all clients work with.
  struct Surroundings {
    Simulation& simulation;
    Network& network;
    Truth& truth;
    Judge& judge;
    Holdings& holdings;
  };

  ClientHost(Surroundings around, Host host, ClientOptions options);
  ~ClientHost() override;

  // What it does until it ends. To be called once the host is there.
  void begin(rpc::Task<void> work) { work_.add(std::move(work)); }
  // No operation begins any more; the one under way is waited for.
  void stop() { stopped_ = true; }
  bool stopped() const { return stopped_; }

  Client& client() { return *client_; }
  internal::EnginePtr engine() const { return engine_.lock(); }
  Host host() const { return host_; }
  Simulation& simulation() { return around_.simulation; }
  Truth& truth() { return around_.truth; }
  Judge& judge() { return around_.judge; }
  Holdings& holdings() { return around_.holdings; }
  Prng& dice() { return dice_; }
  // For about so long. False: nothing more is to be begun.
  rpc::Task<bool> think(Duration mean);
  // Whether the plan has the next operation.
  bool may_begin();

  // Of a watch: the oldest revision of which something is still to be told.
  using Untold = std::function<std::optional<Revision>()>;
  // It is asked for as long as it lives.
  void add_watch(std::weak_ptr<Untold> untold);
  // Of all watches of this client.
  std::optional<Revision> untold() const;
  // Its watches had no chance to deliver anything before this.
  Instant watching_since{};
  std::uint64_t acknowledged_puts = 0;

 private:
  class Failures final : public kj::TaskSet::ErrorHandler {
   public:
    explicit Failures(Simulation& simulation) : simulation_(simulation) {}
    void taskFailed(kj::Exception&& exception) override {
      simulation_.fail("a client's program fails: {}", exception.getDescription().cStr());
    }

   private:
    Simulation& simulation_;
  };

  const Surroundings around_;
  const Host host_;
  Prng dice_;
  Prng random_;
  kj::Own<kj::Network> network_;
  std::weak_ptr<internal::Engine> engine_;  // the client's
  std::optional<Client> client_;
  bool stopped_ = false;
  std::vector<std::weak_ptr<Untold>> watches_;
  Failures failures_;
  kj::TaskSet work_;
};

// --- What clients do ---

// Some members take no value of that size.
inline constexpr std::size_t kLargeValueBytes = 3000;

// How often a counter was asked to go up.
struct Counted {
  std::uint64_t acknowledged = 0;
  std::uint64_t unknown = 0;
};

// Reads and writes of single keys, judged one by one and as histories.
rpc::Task<void> use_registers(ClientHost& host, std::shared_ptr<std::uint64_t> uses);
// Reads that any member may answer, at a steady rate even while some are stuck.
rpc::Task<void> use_relaxed_reads(ClientHost& host);
// Watches all keys that begin with `prefix`: every event once, in order, and none left out.
rpc::Task<void> use_watches(ClientHost& host, std::string prefix);
// One such watch, of the changes after a revision.
rpc::Task<void> watch_after(ClientHost& host, std::string prefix, Revision after);
// One of: a delete of very many keys, a read far back, a long queue for a lock.
rpc::Task<void> use_large_requests(ClientHost& host);
// Transfers between accounts, which never change what there is in all of them together.
rpc::Task<void> use_accounts(ClientHost& host);
// Counts up, exactly once for each time it is told to, and gives things numbers.
rpc::Task<void> use_counters(ClientHost& host, std::shared_ptr<Counted> counted);
// Holds locks, leaderships and sessions, and writes what only a holder may.
rpc::Task<void> use_holds(ClientHost& host);

// What an operator has to do with: a cluster that can grow.
struct ClusterOperator {
  struct Added {
    MemberId id;
    std::string name;
    std::string peer_address;
  };
  Duration every;
  bool changes = false;  // of the members; else leadership is handed over only
  // Starts a member that waits to be added; nothing: there are enough.
  std::function<std::optional<Added>()> add;
  std::function<MemberId(Prng&)> anyone;
};
rpc::Task<void> operate(ClientHost& host, ClusterOperator cluster);

}  // namespace coord::sim::cluster
