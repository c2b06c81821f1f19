// A TCP proxy in front of one port of each member, to record or partition. The dialing member
// is identified from /proc, so that one member can be isolated while the others stay connected. A
// connection that was cut stays dead even after healing, like TCP deep in retransmission backoff
// after a long partition. New connections work.
#pragma once

#include <sys/types.h>

#include <climits>
#include <functional>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "tests/support/tcp.h"

namespace coord::test {

class Proxy {
 public:
  // `process` gives a member's process id. Only isolate() needs it.
  explicit Proxy(std::vector<int> target_ports, std::function<pid_t(int member)> process = {});
  ~Proxy();
  Proxy(const Proxy&) = delete;
  Proxy& operator=(const Proxy&) = delete;

  // The address to advertise: "127.0.0.1:PORT".
  std::string address(int member) const;

  // Blocks all traffic between `members` and the rest, in both directions.
  void isolate(std::set<int> members);
  void heal() { isolate({}); }
  // Forwards only the first `connections` connections to `member`. Later ones hang.
  void limit_connections(int member, int connections);
  // The first 64 KiB that the first forwarded connection sent to its target.
  std::string recorded();

 private:
  struct Gate {
    int target_port = 0;
    Listener listener;
    int accepted = 0;
    int accepted_max = INT_MAX;
  };
  struct Pair {
    int near = -1;
    int far = -1;
    int source = -1;
    int target = -1;
    bool cut = false;
    bool first = false;
  };

  void serve();
  void accept_at(int target);
  bool blocked(int source, int target) const;
  int member_with_socket(int port) const;

  std::vector<Gate> gates_;
  std::function<pid_t(int)> process_;
  std::mutex mutex_;
  std::set<int> isolated_;
  std::vector<Pair> pairs_;
  int forwarded_ = 0;  // connections
  std::string recorded_;
  bool stopping_ = false;
  std::thread thread_;
};

}  // namespace coord::test
