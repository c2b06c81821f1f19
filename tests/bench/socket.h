// Thousands of TCP connections on one thread. A request costs one send() and one recv().
//
// This is not rpc::Loop, so that a change to Coord does not change what measures it.
#pragma once

#include <chrono>
#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "tests/bench/measurement.h"
#include "tests/bench/tls.h"

namespace coord::bench {

// Exits with code 1, for errors that make the measurement pointless.
[[noreturn]] void fail(const std::string& message);

struct Route {
  std::string endpoint;             // HOST:PORT
  std::string source = {};          // the local IPv4 address; empty: any
  const TlsContext* tls = nullptr;  // null: plain text
};

class Socket;

class Loop final {
 public:
  // Also raises the limit on open files, and ignores SIGPIPE.
  Loop();
  ~Loop();
  Loop(const Loop&) = delete;
  Loop& operator=(const Loop&) = delete;

  // Sends what is queued, waits for at most `wait`, and dispatches input and timers.
  void turn(std::chrono::milliseconds wait = std::chrono::seconds(1));
  void run_until(Clock::time_point end);
  void at(Clock::time_point time, std::function<void()> run) {
    timers_.emplace(time, std::move(run));
  }

 private:
  friend class Socket;

  const int epoll_;
  std::vector<char> buffer_;      // all sockets read into it
  std::vector<Socket*> flushes_;  // for the next turn
  std::multimap<Clock::time_point, std::function<void()>> timers_;
  Clock::time_point received_at_ = Clock::now();
};

// Within a turn, only a timer may destroy a socket.
class Socket {
 public:
  // Connects in the background; output may be queued at once.
  Socket(Loop& loop, const Route& route);
  virtual ~Socket();
  Socket(const Socket&) = delete;
  Socket& operator=(const Socket&) = delete;

  // Without a handler, the end of the connection exits the process.
  void on_lost(std::function<void()> handler) { on_lost_ = std::move(handler); }

 protected:
  // Handles the message at the start of `input`, and returns its size, or 0 if it is incomplete.
  virtual std::size_t consume(std::string_view input) = 0;
  // Called before each send, for a protocol that keeps a queue of its own.
  virtual void produce() {}

  void flush_soon();
  // Append to it to send.
  std::string& output() {
    flush_soon();
    return unsent_;
  }
  Loop& loop() const { return loop_; }
  const std::string& endpoint() const { return endpoint_; }
  bool encrypted() const { return tls_.has_value(); }

 private:
  friend class Loop;

  void receive();
  void deliver(std::string_view input);
  void flush();
  void watch(int operation);
  void lose(const char* reason);

  Loop& loop_;
  int descriptor_;  // -1 once lost
  std::optional<TlsStream> tls_;
  bool flush_due_ = false;
  bool blocked_ = false;  // epoll also reports room for output
  std::string unsent_;
  std::string partial_;  // the start of a message
  const std::string endpoint_;
  std::function<void()> on_lost_;
};

}  // namespace coord::bench
