// A ZooKeeper session on its own connection, with the synchronous calls that set up a measurement.
//
// The C client runs two threads per session: one for I/O and one for callbacks.
#pragma once

#include <zookeeper/zookeeper.h>

#include <future>
#include <stop_token>
#include <string>
#include <thread>
#include <vector>

namespace coord::bench {

[[noreturn]] void fail(const std::string& message);

class Session final {
 public:
  // Blocks until connected.
  explicit Session(const std::string& endpoint);
  // Closes the session, which deletes its ephemeral nodes, and waits for running callbacks.
  ~Session();
  Session(const Session&) = delete;
  Session& operator=(const Session&) = delete;

  zhandle_t* handle() { return handle_; }

  // These calls block. An existing node is left unchanged.
  void create(const std::string& path);
  // Creates all nodes in one transaction. If one exists, an earlier run has created them all.
  void create_all(const std::vector<std::string>& paths, const std::string& value);
  void set(const std::string& path);

 private:
  static void on_event(zhandle_t* handle, int type, int state, const char* path, void* self);

  std::promise<void> connected_;
  bool was_connected_ = false;  // event thread only
  zhandle_t* handle_ = nullptr;
};

// Commits a write ten times a second, on its own session.
//
// A ZooKeeper 3.8 leader sometimes loses track of a sync, and then answers neither it nor later
// requests of that session until the next write commits. With one outstanding operation this
// happens every few seconds, and would dominate the measurement.
class BackgroundWriter final {
 public:
  explicit BackgroundWriter(const std::string& endpoint);

 private:
  void run(const std::stop_token& stop);

  Session session_;
  std::jthread thread_;
};

// Returns the leader's endpoint. Exits the process if no server reports itself as leader.
std::string find_leader(const std::vector<std::string>& endpoints);

}  // namespace coord::bench
