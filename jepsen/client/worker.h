// A worker, the operations on keys that it runs and records, and the workloads built from them.
#pragma once

#include <coord/client.h>

#include <atomic>
#include <random>
#include <string>

#include "jepsen/client/history.h"

namespace coord::jepsen {

struct Plan {
  std::string client = "c1";       // names this process in the history
  std::atomic<bool> over = false;  // the load has ended
  milliseconds pause{20};          // mean time between two operations of a worker
  std::uint64_t seed = 0;
};

class Worker {
 public:
  Worker(Client& client, History& history, const Plan& plan, int number);

  bool time_left() const { return !plan_.over; }
  // Sleeps for up to twice the plan's pause.
  void rest();
  void sleep(milliseconds time);
  // Between 0 and limit - 1.
  std::uint64_t random(std::uint64_t limit);
  // A string that is unique across all processes of the run.
  std::string unique();

  // Each records its call and its result, and returns nullopt on failure.
  std::optional<GetResult> get(const std::string& key);
  std::optional<RangeResult> list(const std::string& prefix);
  std::optional<PutResult> put(const std::string& key, const std::string& value,
                               PutOptions options = {});
  std::optional<DeleteResult> del(const std::string& key);
  std::optional<CasResult> cas(const std::string& key, const std::optional<std::string>& expected,
                               const std::string& value);
  struct Change {
    std::string key;
    std::string expected;
    std::string value;
  };
  // Makes both changes in one transaction.
  std::optional<TxnResult> change(const Change& first, const Change& second);
  // Reads all keys with that prefix once the load has ended: what was acknowledged must be there.
  void read_at_the_end(const std::string& prefix);
  // Adds 1 to a number.
  std::optional<TxnResult> increment(const std::string& key);

  Client& client() { return client_; }
  History& history() { return history_; }
  const Plan& plan() const { return plan_; }
  int number() const { return number_; }

 private:
  Client& client_;
  History& history_;
  const Plan& plan_;
  const int number_;
  std::mt19937_64 random_;
  std::uint64_t made_ = 0;
};

// The workloads. Each function is one worker's main loop, and runs until the load stops.

// Workloads on keys that several workers share.
void registers(Worker& worker);
void set(Worker& worker);
void read_set(Worker& worker);  // all of it, at the end
void bank(Worker& worker);
void exactly_once(Worker& worker);
void watched_writes(Worker& worker);
// Watches what watched_writes() changes, from the first revision on, until it has caught up.
void watch(Worker& worker);

// Workloads on locks, elections and leases.
void lock(Worker& worker);
void election(Worker& worker);
void observe(Worker& worker);  // the leaders of that election
void lease(Worker& worker);

// Workloads on a group.
void stay_in_group(Worker& worker);
void join_and_leave(Worker& worker);

}  // namespace coord::jepsen
