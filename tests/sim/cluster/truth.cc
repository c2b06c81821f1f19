#include "tests/sim/cluster/truth.h"

#include "schema/model.h"
#include "service/state/limits.h"

namespace coord::sim::cluster {

void Truth::applied(std::uint64_t member, Revision revision,
                    std::span<const service::Change> changes) {
  if (changes.size() > limits::kWriteKeysMax) {
    simulation_.fail("revision {} changes {} keys", revision, changes.size());
  }
  std::vector<Change> copies;
  for (const service::Change& change : changes) {
    copies.push_back({.deleted = change.deleted,
                      .key = std::string(change.key),
                      .value = std::string(change.value),
                      .version = change.version,
                      .create_revision = change.create_revision,
                      .mod_revision = revision});
  }
  const auto [known, first] = changes_.try_emplace(revision, copies);
  if (!first) {
    if (known->second != copies) {
      simulation_.fail("member {} applied different changes at revision {} than the others", member,
                       revision);
    }
    return;
  }
  applied_at_[revision] = simulation_.now();
  simulation_.trace.mix(revision.value() << 8 | copies.size());
  for (const Change& change : copies) {
    changed(change);
    keys_[change.key][revision] = change;
    // A group's mirror keys hold numbers, which look like the values of clients.
    if (change.deleted || change.key.starts_with(service::kGroupMirrorPrefix)) continue;
    values_.emplace(change.value, revision);
  }
}

std::optional<Truth::Change> Truth::at(const std::string& key, Revision revision) const {
  const auto versions = keys_.find(key);
  if (versions == keys_.end()) return std::nullopt;
  auto next = versions->second.upper_bound(revision);
  if (next == versions->second.begin() || (--next)->second.deleted) return std::nullopt;
  return next->second;
}

std::vector<Truth::Change> Truth::range(const std::string& prefix, Revision revision) const {
  std::vector<Change> found;
  for (auto key = keys_.lower_bound(prefix); key != keys_.end() && key->first.starts_with(prefix);
       ++key) {
    if (const auto change = at(key->first, revision)) found.push_back(*change);
  }
  return found;
}

std::vector<Revision> Truth::written(const std::string& value) const {
  std::vector<Revision> revisions;
  const auto [first, last] = values_.equal_range(value);
  for (auto it = first; it != last; ++it) revisions.push_back(it->second);
  return revisions;
}

}  // namespace coord::sim::cluster
