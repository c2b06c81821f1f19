// Link: one connection of load-bench, which encodes requests in its protocol and checks the
// responses. The loads above it are the same for all protocols.
#pragma once

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/bench/socket.h"

namespace coord::bench {

constexpr std::uint32_t kAwaitMs = 2'000;  // the length of a poll

enum class Verb : std::uint8_t {
  kOpen,  // the session
  kClose,
  kCreate,  // a put of a key that may not exist
  kPut,
  kGet,
  kGetStale,
  kLock,  // may leave the session queued, without a token
  kAwait,
  kUnlock,
};

// A session or a lease, with at most one write outstanding, and its lock.
struct Session {
  std::chrono::seconds ttl{0};
  std::string lock;  // empty: it reads and writes keys
  std::uint64_t id = 0;
  std::uint64_t sequence = 0;  // of its last write
  std::uint64_t revision = 0;  // of its last put
  std::uint64_t token = 0;     // from the last kLock or kAwait; 0: queued
  std::string claim;           // the key or node that kUnlock deletes, in etcd and ZooKeeper
};

// It must outlive its response, and may be sent again from `done`.
struct Request {
  explicit Request(Session& in) : session(in) {}

  void expect(bool condition, const char* otherwise) {
    if (!condition && error.empty()) error = otherwise;
  }
  void wrote(std::uint64_t revision) {
    expect(std::exchange(session.revision, revision) < revision, "a put got no new revision");
  }

  Session& session;
  Verb verb{};
  std::string key;    // for a waiter in ZooKeeper, the link sets it to the node ahead
  std::string error;  // empty: it succeeded, with the right response
  std::function<void()> done;
};

// The views outlive the link.
struct Client {
  Route route;
  std::string_view user;  // empty: it sends no password
  std::string_view password;
  std::string_view value;  // what every put writes and every get must find
};

// A failed login exits the process.
class Link {
 public:
  virtual ~Link() = default;

  void start(Request& request, Verb verb) {
    request.verb = verb;
    request.error.clear();
    if (!ready_) return waiting_.push_back(&request);
    send(request);
  }

 protected:
  // Call when the login has succeeded, or none is needed. Requests wait until then.
  void set_ready() {
    ready_ = true;
    for (Request* request : std::exchange(waiting_, {})) send(*request);
  }
  bool ready() const { return ready_; }

 private:
  virtual void send(Request& request) = 0;

  bool ready_ = false;
  std::vector<Request*> waiting_;
};

using Dial = std::unique_ptr<Link>(Loop& loop, const Client& client);
Dial dial_native, dial_etcd, dial_http, dial_zookeeper;

}  // namespace coord::bench
