// What clients were told, compared with what the members have agreed on (truth.h).
//
// Every value is written by one operation only. So a write that was acknowledged is there once, at
// the revision that it was acknowledged with; one that was certainly not applied is not there; and
// one whose outcome is unknown is there at most once, whatever became of its retries. An answer is
// what was true at the revision that it names, and no linearizable one is older than what anybody
// had been told when it was asked for.
//
// That says nothing about whether the members' own rules are right (a compare-and-swap that
// compares nothing, for one): the histories of registers are judged by themselves too.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "coord/values.h"
#include "tests/sim/cluster/truth.h"
#include "tests/sim/linearizability.h"

namespace coord::sim::cluster {

class Judge {
 public:
  Judge(Simulation& simulation, const Truth& truth) : simulation_(simulation), truth_(truth) {}

  // A number, greater than any that something counts up to.
  std::string unique_value() { return fmt::format("{}", ++values_); }
  // The newest revision that any client knows of: no later answer is older.
  Revision told() const { return told_; }
  // The same, as of so long ago.
  Revision told_ago(Duration ago) const;

  // A write of `value`, begun when `told` was what clients knew. An error says what became of it.
  void wrote(const std::string& value, Revision told, const Result<Revision>& outcome);
  // An answer as of that revision.
  void read(const std::string& key, Revision told, Revision revision,
            const std::optional<KeyValue>& found);
  // The same of the past, which may be compacted.
  void read_past(const std::string& key, Revision revision, const std::optional<KeyValue>& found);
  void read_range(const std::string& prefix, Revision told, Revision revision,
                  const std::vector<KeyValue>& found);

  // Of registers: a moment in the order of calls and answers, and what they came to.
  std::uint64_t next_moment() { return ++moments_; }
  std::vector<Operation>& history(const std::string& key) { return histories_[key]; }

  // At the end, when every member has applied everything.
  void finish() const;

 private:
  struct Write {
    std::string value;
    Result<Revision> outcome;
  };
  void check_newness(const char* what, const std::string& key, Revision told, Revision revision);

  Simulation& simulation_;
  const Truth& truth_;
  Revision told_;
  std::map<Instant, Revision> told_at_;
  std::uint64_t values_ = 1'000'000;
  std::uint64_t moments_ = 0;
  std::vector<Write> writes_;
  std::map<std::string, std::vector<Operation>> histories_;
};

}  // namespace coord::sim::cluster
