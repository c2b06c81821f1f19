// Checks the responses that clients receive against the ground truth (truth.h).
//
// Each value is written by exactly one operation. So an acknowledged write must appear once, at the
// acknowledged revision; one reported as not applied must not appear; and one with an unknown
// outcome appears at most once, however often it was retried. A read must match the state at the
// revision that it reports. A linearizable response must not be older than any revision that any
// client had seen when the request was sent.
//
// That cannot find a bug that all members share, such as a compare-and-swap that does not compare.
// So the register histories are also checked for linearizability.
#pragma once

#include <cstdlib>
#include <optional>
#include <string>
#include <vector>

#include "coord/values.h"
#include "tests/sim/cluster/truth.h"
#include "tests/sim/linearizability.h"

namespace coord::sim::cluster {

class Checker {
 public:
  Checker(Simulation& simulation, const Truth& truth) : simulation_(simulation), truth_(truth) {}

  // A unique number, larger than any value that the counter reaches.
  std::string unique_value() { return fmt::format("{}", ++values_); }
  // The newest revision that any client has seen. Later linearizable responses must not be older.
  Revision seen() const { return seen_; }
  // What seen() was that long ago.
  Revision seen_ago(Duration ago) const;

  // Records a write of `value`. `seen` is seen() from when the request was sent.
  void wrote(const std::string& value, Revision seen, const Result<Revision>& outcome);
  // Checks a read that was answered at `revision`.
  void read(const std::string& key, Revision seen, Revision revision,
            const std::optional<KeyValue>& found);
  // Checks a historical read, which may be older than seen().
  void read_past(const std::string& key, Revision revision, const std::optional<KeyValue>& found);
  void read_range(const std::string& prefix, Revision seen, Revision revision,
                  const std::vector<KeyValue>& found);

  // A logical clock that orders calls and responses, and the history of each register.
  std::uint64_t next_timestamp() { return ++timestamps_; }
  std::vector<Operation>& history(const std::string& key) { return histories_[key]; }

  // The final checks. Call it when every member has applied everything.
  void finish() const;

 private:
  struct Write {
    std::string value;
    Result<Revision> outcome;
  };
  void check_freshness(const char* what, const std::string& key, Revision seen, Revision revision);

  Simulation& simulation_;
  const Truth& truth_;
  Revision seen_;
  std::map<Instant, Revision> seen_at_;
  std::uint64_t values_ = 1'000'000;
  std::uint64_t timestamps_ = 0;
  std::vector<Write> writes_;
  std::map<std::string, std::vector<Operation>> histories_;
};

// A register's value and record, as its history has them.
inline std::uint64_t number_of(const std::string& value) {
  return std::strtoull(value.c_str(), nullptr, 10);
}
inline Object object_of(const std::optional<KeyValue>& found) {
  if (!found) return {};
  return {.version = found->version, .value = number_of(found->value)};
}

// Records one operation in a register's history.
class HistoryEntry {
 public:
  HistoryEntry(Checker& checker, const std::string& key, std::uint64_t client, Request request)
      : checker_(checker), history_(checker.history(key)), place_(history_.size()) {
    history_.push_back({.client = client, .request = request, .called = checker.next_timestamp()});
  }
  void answered(const Answer& answer) {
    history_[place_].answered = checker_.next_timestamp();
    history_[place_].answer = answer;
  }
  // The operation had no effect.
  void failed() { history_[place_].request = {}; }

 private:
  Checker& checker_;
  std::vector<Operation>& history_;
  const std::size_t place_;
};

}  // namespace coord::sim::cluster
