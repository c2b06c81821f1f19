// A simulated client host: the shipped libcoord on a simulated network and clock, and the workloads
// that run on it.
#pragma once

#include <kj/async.h>

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/lib/routing/environment.h"
#include "coord/client.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/task.h"
#include "tests/sim/cluster/checker.h"
#include "tests/sim/cluster/holder_checker.h"
#include "tests/sim/cluster/network.h"
#include "tests/sim/cluster/simulation.h"

namespace coord::sim::cluster {

// Turns an asynchronous call into a promise that a coroutine can await. `start` is, for example,
// [&](auto handler) { client.async_put(..., handler); }
template <class Response, class Start>
kj::Promise<Response> answer(Start&& start) {
  auto paf = kj::newPromiseAndFulfiller<Response>();
  // Held in a shared_ptr because a handler's destructor must not throw.
  auto fulfiller = std::make_shared<kj::Own<kj::PromiseFulfiller<Response>>>(kj::mv(paf.fulfiller));
  std::forward<Start>(start)(
      [fulfiller](Response response) { (*fulfiller)->fulfill(kj::mv(response)); });
  return kj::mv(paf.promise);
}

class ClientHost final : public Process {
 public:
  // Shared by all clients.
  struct Context {
    Simulation& simulation;
    Network& network;
    Truth& truth;
    Checker& checker;
    HolderChecker& holder_checker;
  };

  ClientHost(Context context, Host host, ClientOptions options);
  ~ClientHost() noexcept override;

  // Runs a workload in the background. Call it after construction.
  void begin(kj::Promise<void> work) { work_.add(std::move(work)); }
  // No new operations start; the one in flight may finish.
  void stop() { stopped_ = true; }
  bool stopped() const { return stopped_; }

  Client& client() { return *client_; }
  internal::EnginePtr engine() const { return engine_.lock(); }
  Host host() const { return host_; }
  kj::Network& network() { return *network_; }
  Simulation& simulation() { return context_.simulation; }
  Truth& truth() { return context_.truth; }
  Checker& checker() { return context_.checker; }
  HolderChecker& holder_checker() { return context_.holder_checker; }
  Prng& rng() { return rng_; }
  // Sleeps for a random time with that mean. Returns false if the client has been stopped.
  rpc::Task<bool> think(Duration mean);
  // Connects to the member's client port, without a timeout.
  kj::Promise<kj::Own<kj::AsyncIoStream>> dial(Host member);
  // For workloads that speak RPC themselves. Throws if the member does not accept within 2 s.
  rpc::Task<kj::Own<rpc::Connection>> connect(Host member);
  // Numbers the next operation, and returns whether the plan includes it.
  bool may_begin();

  // Returns the oldest revision with events that a watch has not delivered yet.
  using Undelivered = std::function<std::optional<Revision>()>;
  // Registers a watch until the pointer expires.
  void add_watch(std::weak_ptr<Undelivered> undelivered);
  // The oldest undelivered revision among this client's watches.
  std::optional<Revision> undelivered() const;
  // Its watches had no chance to deliver anything before this.
  Instant watching_since{};
  std::uint64_t acknowledged_puts = 0;
  // Whether the cluster has reached what the protocol of its workloads needs.
  std::function<bool()> is_served = [] { return true; };

 private:
  class Failures final : public kj::TaskSet::ErrorHandler {
   public:
    explicit Failures(Simulation& simulation) : simulation_(simulation) {}
    void taskFailed(kj::Exception&& exception) override {
      simulation_.fail("a client workload failed: {}", exception.getDescription().cStr());
    }

   private:
    Simulation& simulation_;
  };

  const Context context_;
  const Host host_;
  Prng rng_;
  Prng random_;
  kj::Own<kj::Network> network_;
  std::weak_ptr<internal::Engine> engine_;  // owned by client_
  std::optional<Client> client_;
  bool stopped_ = false;
  std::vector<std::weak_ptr<Undelivered>> watches_;
  Failures failures_;
  kj::TaskSet work_;
};

// --- Workloads ---

// The value size limit of some members.
inline constexpr std::size_t kLargeValueBytes = 3000;

// Increments of the counter, by outcome.
struct Counted {
  std::uint64_t acknowledged = 0;
  std::uint64_t unknown = 0;
};

// The key for the nth use of a register, counted over all clients.
std::string register_key(std::uint64_t use);
// Reads and writes of single keys, checked individually and as histories.
rpc::Task<void> use_registers(ClientHost& host, std::shared_ptr<std::uint64_t> uses);
// Reads that any member may answer, at a steady rate even while some are stuck.
rpc::Task<void> use_relaxed_reads(ClientHost& host);
// Watches a prefix: every event must arrive exactly once and in order.
rpc::Task<void> use_watches(ClientHost& host, std::string prefix);
// One such watch, of the changes after a revision.
rpc::Task<void> watch_after(ClientHost& host, std::string prefix, Revision after);
// One of: a delete of very many keys, a read far back, a long queue for a lock.
rpc::Task<void> use_large_requests(ClientHost& host);
// Transfers between accounts; the total must never change.
rpc::Task<void> use_accounts(ClientHost& host);
// Checks a read of all accounts, as Checker::read_range() does, and their total.
void check_accounts(ClientHost& host, Revision seen, Revision revision,
                    const std::vector<KeyValue>& found);
// The new values of two accounts, or of all if none was found, each with the mod_revision to
// expect.
std::vector<KeyValue> draw_transfer(ClientHost& host, const std::vector<KeyValue>& found);
// Increments a counter, exactly once per request, and creates sequential keys.
rpc::Task<void> use_counters(ClientHost& host, std::shared_ptr<Counted> counted);
// A write guarded by a fencing token. The value starts with the token.
rpc::Task<void> write_guarded(ClientHost& host, std::string key, Guard guard);
// Acquires locks, leaderships and sessions, and makes guarded writes.
rpc::Task<void> use_holds(ClientHost& host);

// The name and password with which all clients log in, in runs with access control.
inline constexpr const char* kAdministrator = "root";
// Turns access control on, then grants and revokes rights. `members` returns how many there are.
rpc::Task<void> administer_access(ClientHost& host, std::function<Host()> members);

// The operator workload's options, and its access to the cluster.
struct ClusterOperator {
  struct Added {
    MemberId id;
    std::string name;
    std::string peer_address;
  };
  Duration every;
  bool changes = false;  // membership changes too; otherwise only leadership transfers
  // Starts a member that waits to be added. Returns nothing if the cluster is at its maximum size.
  std::function<std::optional<Added>()> add;
  std::function<MemberId(Prng&)> random_member;
};
rpc::Task<void> operate(ClientHost& host, ClusterOperator cluster);

}  // namespace coord::sim::cluster
