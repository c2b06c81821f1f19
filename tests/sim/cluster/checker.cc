#include "tests/sim/cluster/checker.h"

#include <algorithm>

namespace coord::sim::cluster {

namespace {

bool same(const KeyValue& found, const Truth::Change& change) {
  return found.key == change.key && found.value == change.value &&
         found.version == change.version && found.create_revision == change.create_revision &&
         found.mod_revision == change.mod_revision;
}

std::string describe(const std::optional<KeyValue>& found) {
  return found ? fmt::format("'{}', version {}", found->value, found->version) : "nothing";
}

}  // namespace

void Checker::check_freshness(const char* what, const std::string& key, Revision seen,
                              Revision revision) {
  if (revision < seen) {
    simulation_.fail("{} of '{}' returned revision {}, but {} had been seen before the request",
                     what, key, revision, seen);
  }
  seen_ = std::max(seen_, revision);
  seen_at_[simulation_.now()] = seen_;
}

Revision Checker::seen_ago(Duration ago) const {
  const auto later = seen_at_.lower_bound(simulation_.now() - ago);
  return later == seen_at_.begin() ? Revision() : std::prev(later)->second;
}

void Checker::wrote(const std::string& value, Revision seen, const Result<Revision>& outcome) {
  if (outcome.ok()) {
    check_freshness("a write", value, seen, *outcome);
    simulation_.reached(Situation::kClusterWrite);
  } else {
    simulation_.reached(outcome.error().outcome == Outcome::kUnknown
                            ? Situation::kClusterWriteUnknown
                            : Situation::kClusterWriteFailed);
  }
  writes_.push_back({value, outcome});
}

void Checker::read(const std::string& key, Revision seen, Revision revision,
                   const std::optional<KeyValue>& found) {
  check_freshness("a read", key, seen, revision);
  read_past(key, revision, found);
}

void Checker::read_past(const std::string& key, Revision revision,
                        const std::optional<KeyValue>& found) {
  const auto change = truth_.at(key, revision);
  if (found.has_value() == change.has_value() && (!found || same(*found, *change))) return;
  simulation_.fail(
      "'{}' is {} at revision {}, but a client read {}", key,
      change ? fmt::format("'{}', version {}", change->value, change->version) : "nothing",
      revision, describe(found));
}

void Checker::read_range(const std::string& prefix, Revision seen, Revision revision,
                         const std::vector<KeyValue>& found) {
  check_freshness("a read", prefix, seen, revision);
  const auto changes = truth_.range(prefix, revision);
  if (std::equal(found.begin(), found.end(), changes.begin(), changes.end(), same)) return;
  simulation_.fail(
      "{} keys have prefix '{}' at revision {}, but a client read a different list of {}",
      changes.size(), prefix, revision, found.size());
}

void Checker::finish() const {
  for (const Write& write : writes_) {
    const auto written = truth_.written(write.value);
    if (written.size() > 1) {
      violated("'{}' was written {} times, first as revisions {} and {}", write.value,
               written.size(), written[0], written[1]);
    }
    if (write.outcome.ok()) {
      if (written.empty()) {
        violated("'{}' was acknowledged with revision {} but never written", write.value,
                 *write.outcome);
      }
      if (written[0] != *write.outcome) {
        violated("'{}' was acknowledged with revision {} but written at {}", write.value,
                 *write.outcome, written[0]);
      }
      continue;
    }
    const Error& error = write.outcome.error();
    if (error.outcome == Outcome::kNotApplied && !written.empty()) {
      violated("'{}' was reported as not applied ({}), but written at revision {}", write.value,
               error.message, written[0]);
    }
    if (error.outcome == Outcome::kApplied && written.empty()) {
      violated("'{}' was reported as applied ({}), but never written", write.value, error.message);
    }
  }
  for (const auto& [key, all] : histories_) {
    std::vector<Operation> history;
    std::copy_if(all.begin(), all.end(), std::back_inserter(history),
                 [](const Operation& each) { return each.request.op != Op::kNothing; });
    const LinearizabilityResult result = judge(history);
    if (result.verdict == Verdict::kNotLinearizable) {
      violated("the history of '{}' is not linearizable: {}", key, result.explanation);
    }
    if (result.verdict == Verdict::kUndecided) {
      violated("the history of '{}' takes too long to check", key);
    }
  }
}

}  // namespace coord::sim::cluster
