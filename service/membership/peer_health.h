// Tracks which peers are unreachable and why, for log lines and error messages.
//
// An outage is logged once, and so is its end. A different cause gets one more line.
//
// Peers can flap without limit, and any host can connect and send garbage, so log lines are
// rate-limited: per member, and for all non-members together.
//
// Loop thread.
#pragma once

#include <kj/async-io.h>
#include <spdlog/common.h>
#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>
#include <vector>
#include "raft/base/error.h"
#include "raft/core/configuration.h"
#include "raft/transport/transport.h"
#include "schema/rpc/task.h"
#include "service/directory/data_directory.h"

namespace coord::service {

// Makes text from a peer safe to log: one line, bounded length, no control characters.
std::string sanitize(std::string_view text);

// Describes a failed connection attempt and its likely cause. `self` is the dialing member, and
// `cluster` its cluster id, if settled; `peer` is the name of the member that it expected.
std::string explain(const raft::DialFailure& failure, const Identity& self, ClusterId cluster,
                    const std::string& peer);

class PeerHealth {
 public:
  // Outages shorter than this are not logged.
  static constexpr Duration kGrace = seconds(1);
  // Of one outage, at most this many causes are logged.
  static constexpr std::size_t kCausesMax = 4;
  // The rate limit: per member, and for all non-members together.
  static constexpr unsigned kLinesMax = 10;
  static constexpr Duration kLinesWindow = std::chrono::minutes(10);

  struct Line {
    spdlog::level::level_enum level = spdlog::level::warn;
    std::string text;
  };

  PeerHealth(MemberId self, std::function<std::string(MemberId)> name_of)
      : self_(self), name_of_(std::move(name_of)) {}

  // Sets the addresses of all members. They may include this member's own.
  void set_members(const std::map<MemberId, std::string>& addresses);

  void reached(MemberId peer);
  // A connection attempt failed.
  void failed(Instant now, MemberId peer, const std::string& why);
  // The peer violated the protocol. kCorrupt (data is at risk) is logged as an error.
  void protocol_error(Instant now, MemberId peer, const Error& error);
  // Records why the peer does not vote yet. An empty reason means that it does.
  void set_wait_reason(MemberId peer, const std::string& reason);

  // Returns the pending log lines. Call it a few times per second.
  std::vector<Line> take_lines(Instant now);

  // Returns "n3 at 127.0.0.1:24359", plus ": Connection refused" or similar if it is unreachable.
  std::string describe(MemberId peer) const;
  // Returns "; n2 reports: ..." for each peer in reach that does not vote yet.
  std::string wait_reasons() const;
  // The error message for a request that needs a leader when there is none.
  std::string why_no_leader(const raft::Configuration& configuration) const;

 private:
  class LogLimiter {
   public:
    bool try_acquire(Instant now);
    // Until the current window ends.
    bool is_exhausted() const { return lines_ == kLinesMax; }

   private:
    unsigned lines_ = 0;
    Instant begin_{};
  };
  struct Peer {
    std::string address;
    bool connected = false;
    bool was_connected = false;
    std::optional<std::string> error;  // why it cannot be reached
    Instant since{};                   // when the outage began
    Instant cause_since{};             // when `error` last changed
    std::set<std::string> reported;    // the logged causes, until recovery is logged
    std::string last_protocol_error;   // the last protocol error logged
    std::string waits_for;
    LogLimiter limiter;
  };

  std::optional<Line> pending_line(Instant now, MemberId id, const Peer& peer) const;

  const MemberId self_;
  const std::function<std::string(MemberId)> name_of_;
  std::map<MemberId, Peer> peers_;
  LogLimiter non_member_limiter_;
  std::string last_non_member_error_;
  std::vector<Line> lines_;
};

// Returns the numeric address that `receiver` is bound to, such as "127.0.1.1:4702".
std::string bound_address(kj::ConnectionReceiver& receiver);

// Returns a warning if `bound` is a loopback address and one of `others` resolves to another
// machine; otherwise an empty string. `listen` is the configured address. Debian's installer maps
// the host name to 127.0.1.1 in /etc/hosts, so a member that listens on its own name is
// unreachable.
rpc::Task<std::string> check_loopback_listener(kj::Network& network, std::string listen,
                                               std::string bound, std::vector<std::string> others);

}  // namespace coord::service
