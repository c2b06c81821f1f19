// etcd-bench: load generator for etcd, the counterpart of coord-bench.
#include <algorithm>
#include <chrono>
#include <cstdint>
#include <deque>
#include <latch>
#include <string>
#include <string_view>
#include <vector>

#include "tests/bench/etcd/connection.h"
#include "tests/bench/etcd/message.h"
#include "tests/bench/measurement.h"
#include "tests/bench/options.h"
#include "tests/bench/slot.h"

namespace coord::bench {

namespace {

// Field numbers are from etcd's rpc.proto and v3lock.proto.
std::string put_request(std::string_view key, std::string_view value) {
  return Message().add(1, key).add(2, value).bytes();
}

// A lease for a lock holder. It outlasts the measurement, so it needs no renewal.
std::uint64_t grant_lease(const Options& options, Connection& connection) {
  const auto seconds = std::chrono::ceil<std::chrono::seconds>(options.warmup + options.duration);
  const auto ttl = static_cast<std::uint64_t>(seconds.count()) + 60;
  return require(connection.call("/etcdserverpb.Lease/LeaseGrant", Message().add(1, ttl).bytes()),
                 2)
      .number;
}

class LoadSlot final : public Slot, private Call {
 public:
  LoadSlot(const Place& place, Connection& connection)
      : Slot(place),
        connection_(connection),
        lease_(place.options.op.starts_with("lock") ? grant_lease(place.options, connection) : 0) {}

 private:
  void begin(Action action) override {
    action_ = action;
    switch (action) {
      case Action::kPut:
        return connection_.begin("/etcdserverpb.KV/Put", put_request(next_key(), value()), *this);
      case Action::kGet:
        return connection_.begin("/etcdserverpb.KV/Range", Message().add(1, next_key()).bytes(),
                                 *this);
      case Action::kGetStale:
        return connection_.begin("/etcdserverpb.KV/Range",
                                 Message().add(1, next_key()).add(7, 1).bytes(), *this);
      case Action::kLockCycle:
        return connection_.begin("/v3lockpb.Lock/Lock",
                                 Message().add(1, lock_name()).add(2, lease_).bytes(), *this);
      case Action::kStampedPut:
        fail("the watch workload is not supported");
    }
  }

  void answered(bool succeeded, std::string_view response) override {
    switch (action_) {
      case Action::kGet:
      case Action::kGetStale:
        return ended(succeeded && Message::find(response, 2));  // the key with its value
      case Action::kLockCycle:
        if (!succeeded || unlocking_) {
          unlocking_ = false;
          return ended(succeeded);
        }
        unlocking_ = true;
        return connection_.begin("/v3lockpb.Lock/Unlock",
                                 Message().add(1, require(response, 2).bytes).bytes(), *this);
      case Action::kPut:
      case Action::kStampedPut:
        return ended(succeeded);
    }
  }

  Connection& connection_;
  const std::uint64_t lease_;
  Action action_{};
  bool unlocking_ = false;
};

void fill(const Options& options, const std::string& endpoint) {
  constexpr std::uint64_t kPutsInTransaction = 100;
  Connection connection(endpoint);
  const std::string value(options.value_bytes, 'v');
  for (std::uint64_t next = 0; next < options.keys;) {
    Message txn;
    const std::uint64_t end = std::min(next + kPutsInTransaction, options.keys);
    for (; next < end; ++next) {
      txn.add(2, Message().add(2, put_request(key_name(next), value)).bytes());
    }
    connection.call("/etcdserverpb.KV/Txn", txn.bytes());
  }
}

Measurement measure(const Options& options) {
  const std::string leader = find_leader(options.endpoints);
  if (uses_keys(options)) fill(options, leader);
  Slots slots(options);
  std::deque<Connection> owned;
  std::vector<Connection*> connections;
  for (int i = 0; i < options.clients; ++i) {
    connections.push_back(&owned.emplace_back(leader));
    slots.add_client<LoadSlot>(owned.back());
  }
  const std::latch& done = slots.start();
  while (!done.try_wait()) Connection::exchange(connections);
  return slots.result();
}

}  // namespace

}  // namespace coord::bench

int main(int argc, char** argv) {
  using namespace coord::bench;
  const Options options =
      parse_options(argc, argv,
                    {.program = "etcd-bench",
                     .description = "Load for an etcd cluster",
                     .ops = {"put", "get", "get-stale", "mixed", "lock", "lock-contended"},
                     .default_endpoint = "127.0.0.1:2379"});
  print(options, measure(options));
}
