// The ground truth: every change of every key, by revision, as reported by the first member that
// applied it. The other members must report the same, and clients' responses are checked against
// it.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "service/state/state.h"
#include "tests/sim/cluster/simulation.h"

namespace coord::sim::cluster {

class Truth {
 public:
  struct Change {
    bool deleted = false;
    std::string key;
    std::string value;
    std::uint64_t version = 0;
    Revision create_revision;
    Revision mod_revision;

    friend bool operator==(const Change&, const Change&) = default;
  };

  explicit Truth(Simulation& simulation) : simulation_(simulation) {}

  void applied(std::uint64_t member, Revision revision, std::span<const service::Change> changes);

  // Called once for each change and each ended lease, when the first member applies it.
  std::function<void(const Change&)> changed = [](const Change&) {};
  std::function<void(LeaseId)> lease_over = [](LeaseId) {};
  void lease_ended(LeaseId lease) {
    if (ended_.emplace(lease, simulation_.now()).second) lease_over(lease);
  }
  bool has_ended(LeaseId lease) const { return ended_.contains(lease); }
  Instant end_of(LeaseId lease) const { return ended_.at(lease); }

  // Zero until the first start has settled it.
  ClusterId cluster;
  // A member has applied the rise to the level at which it serves, and to the newest one.
  bool has_risen = false;
  bool is_finished = false;
  // Access control has been turned on, and that was acknowledged.
  bool access_control = false;
  // The highest revision to which a member has compacted.
  Revision compacted;

  // Returns nothing if the key did not exist at that revision.
  std::optional<Change> at(const std::string& key, Revision revision) const;
  // The keys with this prefix at that revision, in order.
  std::vector<Change> range(const std::string& prefix, Revision revision) const;
  Revision newest() const { return changes_.empty() ? Revision() : changes_.rbegin()->first; }
  const std::map<Revision, std::vector<Change>>& changes() const { return changes_; }
  // When it was first applied.
  Instant time_of(Revision revision) const { return applied_at_.at(revision); }
  // The revisions that wrote this value. Only one operation writes each value.
  std::vector<Revision> written(const std::string& value) const;

 private:
  Simulation& simulation_;
  std::map<Revision, std::vector<Change>> changes_;
  std::map<std::string, std::map<Revision, Change>> keys_;
  std::multimap<std::string, Revision> values_;
  std::map<LeaseId, Instant> ended_;
  std::map<Revision, Instant> applied_at_;
};

}  // namespace coord::sim::cluster
