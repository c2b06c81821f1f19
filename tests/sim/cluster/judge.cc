#include "tests/sim/cluster/judge.h"

#include <algorithm>

namespace coord::sim::cluster {

namespace {

bool same(const KeyValue& found, const Truth::Change& change) {
  return found.key == change.key && found.value == change.value && found.version == change.version;
}

std::string describe(const std::optional<KeyValue>& found) {
  return found ? fmt::format("'{}', version {}", found->value, found->version) : "nothing";
}

}  // namespace

void Judge::check_newness(const char* what, const std::string& key, Revision told,
                          Revision revision) {
  if (revision < told) {
    simulation_.fail("{} of '{}' is answered as of revision {}, and {} was known when it was asked",
                     what, key, revision, told);
  }
  told_ = std::max(told_, revision);
  told_at_[simulation_.now()] = told_;
}

Revision Judge::told_ago(Duration ago) const {
  const auto later = told_at_.lower_bound(simulation_.now() - ago);
  return later == told_at_.begin() ? Revision() : std::prev(later)->second;
}

void Judge::wrote(const std::string& value, Revision told, const Result<Revision>& outcome) {
  if (outcome.ok()) {
    check_newness("a write", value, told, *outcome);
    simulation_.reached(Situation::kClusterWrite);
  } else {
    simulation_.reached(outcome.error().outcome == Outcome::kUnknown
                            ? Situation::kClusterWriteUnknown
                            : Situation::kClusterWriteFailed);
  }
  writes_.push_back({value, outcome});
}

void Judge::read(const std::string& key, Revision told, Revision revision,
                 const std::optional<KeyValue>& found) {
  check_newness("a read", key, told, revision);
  read_past(key, revision, found);
}

void Judge::read_past(const std::string& key, Revision revision,
                      const std::optional<KeyValue>& found) {
  const auto change = truth_.at(key, revision);
  if (found.has_value() == change.has_value() && (!found || same(*found, *change))) return;
  simulation_.fail(
      "'{}' is {} at revision {}, and a client is told {}", key,
      change ? fmt::format("'{}', version {}", change->value, change->version) : "nothing",
      revision, describe(found));
}

void Judge::read_range(const std::string& prefix, Revision told, Revision revision,
                       const std::vector<KeyValue>& found) {
  check_newness("a read", prefix, told, revision);
  const auto changes = truth_.range(prefix, revision);
  if (std::equal(found.begin(), found.end(), changes.begin(), changes.end(), same)) return;
  simulation_.fail("there are {} keys below '{}' at revision {}, and a client is told of {} others",
                   changes.size(), prefix, revision, found.size());
}

void Judge::finish() const {
  for (const Write& write : writes_) {
    const auto written = truth_.written(write.value);
    if (written.size() > 1) {
      violated("'{}' was written {} times, first as revisions {} and {}", write.value,
               written.size(), written[0], written[1]);
    }
    if (write.outcome.ok()) {
      if (written.empty()) {
        violated("'{}' was acknowledged with revision {} and never written", write.value,
                 *write.outcome);
      }
      if (written[0] != *write.outcome) {
        violated("'{}' was acknowledged with revision {} and written as {}", write.value,
                 *write.outcome, written[0]);
      }
      continue;
    }
    const Error& error = write.outcome.error();
    if (error.outcome == Outcome::kNotApplied && !written.empty()) {
      violated("'{}' is said not to be applied ({}), and is revision {}", write.value,
               error.message, written[0]);
    }
    if (error.outcome == Outcome::kApplied && written.empty()) {
      violated("'{}' is said to be applied ({}), and is not", write.value, error.message);
    }
  }
  for (const auto& [key, all] : histories_) {
    std::vector<Operation> history;
    std::copy_if(all.begin(), all.end(), std::back_inserter(history),
                 [](const Operation& each) { return each.request.op != Op::kNothing; });
    const LinearizabilityResult judgement = judge(history);
    if (judgement.verdict == Verdict::kNotLinearizable) {
      violated("the history of '{}' is not linearizable: {}", key, judgement.explanation);
    }
    if (judgement.verdict == Verdict::kUndecided) {
      violated("the history of '{}' takes too long to judge", key);
    }
  }
}

}  // namespace coord::sim::cluster
