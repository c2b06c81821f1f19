// zookeeper-bench: load generator for ZooKeeper, the counterpart of coord-bench.
// It uses the C client's asynchronous API. Each client is a session with its
// own connection and threads, and each completion callback starts the next operation.
//
// put sets the data of existing nodes: a create is not repeatable and also modifies the parent.
// get pipelines a sync and a read on one session, since a read alone returns the server's local
// state. lock is ZooKeeper's recipe: create an ephemeral sequential node, watch its predecessor
// until it is the lowest, and delete it to release.
#include <zookeeper/zookeeper.h>

#include <algorithm>
#include <deque>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/bench/measurement.h"
#include "tests/bench/options.h"
#include "tests/bench/slot.h"
#include "tests/bench/zookeeper/session.h"

namespace coord::bench {

namespace {

std::string node(const std::string& name) {
  return "/" + name;
}

class LoadSlot final : public Slot {
 public:
  LoadSlot(const Place& place, Session& session)
      : Slot(place), handle_(session.handle()), directory_(node(lock_name())) {}

 private:
  void begin(Action action) override {
    switch (action) {
      case Action::kPut:
        return put();
      case Action::kGet:
        return get();
      case Action::kGetStale:
        return get_stale(node(next_key()));
      case Action::kLockCycle:
        return acquire();
      case Action::kStampedPut:
        fail("the watch workload is not supported");
    }
  }

  void put() {
    const std::string path = node(next_key());
    sent(zoo_aset(handle_, path.c_str(), value().data(), static_cast<int>(value().size()), -1,
                  &LoadSlot::on_put, this));
  }
  static void on_put(int code, const Stat*, const void* self) { slot(self).ended(code == ZOK); }

  void get() {
    const std::string path = node(next_key());
    sent(zoo_async(handle_, path.c_str(), &LoadSlot::on_sync, this));
    get_stale(path);
  }
  static void on_sync(int code, const char*, const void* self) { slot(self).synced_ = code == ZOK; }
  void get_stale(const std::string& path) {
    sent(zoo_aget(handle_, path.c_str(), 0, &LoadSlot::on_get, this));
  }
  // Responses arrive in request order, so the sync has already completed.
  static void on_get(int code, const char*, int, const Stat*, const void* self) {
    LoadSlot& it = slot(self);
    const bool synced = std::exchange(it.synced_, true);
    it.ended(code == ZOK && synced);
  }

  // Pipelines the create and the listing; the servers execute them in order.
  void acquire() {
    const std::string path = directory_ + "/";
    sent(zoo_acreate(handle_, path.c_str(), nullptr, -1, &ZOO_OPEN_ACL_UNSAFE,
                     ZOO_EPHEMERAL_SEQUENTIAL, &LoadSlot::on_created, this));
    list_children();
  }
  static void on_created(int code, const char* path, const void* self) {
    slot(self).own_node_ = code == ZOK ? path : "";
  }
  void list_children() {
    sent(zoo_aget_children(handle_, directory_.c_str(), 0, &LoadSlot::on_children, this));
  }
  static void on_children(int code, const String_vector* names, const void* self) {
    LoadSlot& it = slot(self);
    if (it.own_node_.empty()) return it.ended(false);
    if (code != ZOK) return it.release(false);
    const std::string_view own = std::string_view(it.own_node_).substr(it.directory_.size() + 1);
    std::string_view before;
    for (int i = 0; i < names->count; ++i) {
      const std::string_view name = names->data[i];
      if (name < own && name > before) before = name;
    }
    if (before.empty()) return it.release(true);
    it.await(it.directory_ + "/" + std::string(before));
  }
  // get instead of exists: it leaves no watch behind if the node has just been deleted.
  void await(const std::string& path) {
    sent(zoo_awget(handle_, path.c_str(), &LoadSlot::on_gone, this, &LoadSlot::on_awaited, this));
  }
  static void on_awaited(int code, const char*, int, const Stat*, const void* self) {
    if (code != ZOK) slot(self).list_children();
  }
  static void on_gone(zhandle_t*, int type, int, const char*, void* self) {
    if (type == ZOO_DELETED_EVENT) slot(self).list_children();
  }
  void release(bool held) {
    held_ = held;
    sent(zoo_adelete(handle_, own_node_.c_str(), -1, &LoadSlot::on_released, this));
  }
  static void on_released(int code, const void* self) {
    LoadSlot& it = slot(self);
    it.ended(code == ZOK && it.held_);
  }

  // A request that was not sent gets no callback, so the slot would hang.
  static void sent(int code) {
    if (code != ZOK) fail(std::string("cannot send: ") + zerror(code));
  }
  static LoadSlot& slot(const void* self) {
    return *static_cast<LoadSlot*>(const_cast<void*>(self));
  }

  zhandle_t* handle_;
  bool synced_ = true;
  // For locks: the parent node, this slot's node, and whether the lock was acquired.
  const std::string directory_;
  std::string own_node_;
  bool held_ = false;
};

// Creates the parent node of every lock.
void make_locks(const Options& options, Session& session) {
  session.create(node("bench-lock"));
  session.create(node(shared_lock_name()));
  for (int client = 0; client < options.clients; ++client) {
    for (int i = 0; i < options.outstanding; ++i) {
      session.create(node(own_lock_name(Slot::number(client, i))));
    }
  }
}

// Every key exists before it is read or set.
void fill(const Options& options, Session& session) {
  constexpr std::size_t kNodesInTransaction = 100;
  const std::string value(options.value_bytes, 'v');
  session.create(node("bench"));
  for (std::uint64_t next = 0; next < options.keys;) {
    std::vector<std::string> nodes;
    while (next < options.keys && nodes.size() < kNodesInTransaction) {
      nodes.push_back(node(key_name(next++)));
    }
    session.create_all(nodes, value);
  }
}

Measurement measure(const Options& options) {
  const std::string leader = find_leader(options.endpoints);
  {
    Session session(leader);
    if (options.op.starts_with("lock")) {
      make_locks(options, session);
    } else {
      fill(options, session);
    }
  }
  std::optional<BackgroundWriter> writes;
  if (options.op == "get" || options.op == "mixed") writes.emplace(leader);
  Slots slots(options);
  std::deque<Session> sessions;
  for (int i = 0; i < options.clients; ++i)
    slots.add_client<LoadSlot>(sessions.emplace_back(leader));
  slots.start().wait();
  sessions.clear();
  return slots.result();
}

}  // namespace

}  // namespace coord::bench

int main(int argc, char** argv) {
  using namespace coord::bench;
  const Options options =
      parse_options(argc, argv,
                    {.program = "zookeeper-bench",
                     .description = "Load for a ZooKeeper ensemble",
                     .ops = {"put", "get", "get-stale", "mixed", "lock", "lock-contended"},
                     .default_endpoint = "127.0.0.1:2181"});
  print(options, measure(options));
}
