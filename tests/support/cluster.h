// A cluster of real coordd processes on loopback, with fault injection.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "tests/support/process.h"

namespace coord::test {

// Exit codes of coordd and coordctl.
inline constexpr int kExitFailed = 1;
inline constexpr int kExitUsage = 2;
inline constexpr int kExitRemoved = 4;
inline constexpr int kExitDiskUnusable = 5;
inline constexpr int kExitUnavailable = 7;

struct ClusterOptions {
  int members = 3;
  std::vector<std::string> extra_flags = {};
  // By member: its advertised peer address, if that differs from the one it listens on (a proxy).
  std::map<int, std::string> advertised_peers = {};
  std::map<std::string, std::string> environment = {};  // added to the test's own
};

class Cluster {
 public:
  explicit Cluster(ClusterOptions options = {});

  int size() const { return static_cast<int>(members_.size()); }
  // Adds a coordd that starts with --join and waits to be added. Returns its index.
  int add_joining();
  void advertise_peer(int member, const std::string& address) {
    options_.advertised_peers[member] = address;
  }
  // Sets --initial-cluster for all later starts, including those of members that joined.
  void set_initial_cluster(const std::string& list) { initial_cluster_ = list; }
  // "127.0.0.1:P1,127.0.0.1:P2,..."
  std::string endpoints() const;
  std::vector<std::string> endpoint_list() const;
  std::string member_list() const;  // of all members, as for --initial-cluster
  const std::string& endpoint(int member) const { return members_[member].client; }
  // The advertised peer address.
  std::string peer(int member) const;
  int client_port(int member) const;
  int peer_port(int member) const;
  std::string name(int member) const { return "n" + std::to_string(member + 1); }
  std::string data_directory(int member) const;
  Process& process(int member) { return members_[member].process; }

  void start(int member, const std::vector<std::string>& flags = {});
  void start_all();
  void kill(int member);  // SIGKILL
  void kill_all();
  void pause(int member);                    // SIGSTOP
  void resume(int member);                   // SIGCONT
  std::optional<int> terminate(int member);  // SIGTERM; the exit code
  void wipe(int member);                     // deletes a stopped member's data directory

  // Runs coordctl against all members (or those given with --endpoints among the arguments).
  RunResult ctl(std::vector<std::string> arguments, const std::string& input = {},
                Milliseconds timeout = Milliseconds(30000));

  // Waits until a majority agrees on a leader, and returns its index.
  int leader();
  // Waits until the cluster answers a linearizable read.
  void wait_until_serving();
  // A member's output, for failure messages.
  std::string log(int member) const;

 private:
  struct Member {
    std::string client;
    std::string peer;
    bool joins = false;
    Process process;
  };

  Member make_member() const;

  ClusterOptions options_;
  std::string initial_cluster_;  // empty: derived from the options
  bool has_served_ = false;
  TemporaryDirectory directory_;
  std::vector<Member> members_;
};

// Extracts a field from one line of coordctl's JSON. Numbers and booleans are returned as text.
std::string json_field(const std::string& line, const std::string& field);
std::vector<std::string> lines(const std::string& text);

}  // namespace coord::test
