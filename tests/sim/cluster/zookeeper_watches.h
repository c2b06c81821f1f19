// The one-shot watches of a ZooKeeper session, and the events that they are due by the Truth.
#pragma once

#include <algorithm>
#include <map>
#include <string>
#include <vector>

#include "service/zookeeper/jute.h"
#include "tests/sim/cluster/zookeeper_client.h"

namespace coord::sim::cluster {

// The root has a child watch, and every other node a data watch.
class NodeWatches {
 public:
  NodeWatches(Simulation& simulation, const Truth& truth)
      : simulation_(simulation), truth_(truth) {}

  void add(const std::string& path, Revision read_at) { watches_.try_emplace(path, read_at); }

  // Writes the lists of setWatches.
  void encode(service::zookeeper::JuteWriter& out) const {
    std::vector<std::string> existing, missing, parents;
    for (const auto& [path, since] : watches_) {
      auto& data = truth_.at(key_of_node(path), since) ? existing : missing;
      (path == "/" ? parents : data).push_back(path);
    }
    for (const auto* paths : {&existing, &missing, &parents}) {
      out.count(paths->size());
      for (const std::string& path : *paths) out.string(path);
    }
  }

  // Returns the revision of the event. Those that setWatches fires come in any order, and report a
  // node that was changed and then deleted as deleted.
  Revision event(const std::string& path, std::int32_t type, bool restoring) {
    const auto watch = watches_.extract(path);
    const Truth::Change* const change = watch ? first_change(path, watch.mapped()) : nullptr;
    if (change == nullptr) {
      simulation_.fail("an event of '{}' has no {}", path, watch ? "change" : "watch");
      return {};
    }
    const bool is_gone = !truth_.at(key_of_node(path), truth_.newest());
    if (type != type_of(path, *change) && !(restoring && is_gone && type == kDeleted)) {
      simulation_.fail("the event of '{}' at revision {} has type {}", path, change->mod_revision,
                       type);
    }
    if (!restoring) reached(Revision(change->mod_revision.value() - 1));
    return change->mod_revision;
  }

  // All events up to that revision must have arrived.
  void reached(Revision revision) const {
    for (const auto& [path, since] : watches_) {
      const Truth::Change* const change = first_change(path, since);
      if (change == nullptr || change->mod_revision > revision) continue;
      simulation_.fail("a ZooKeeper client reached revision {} without the event of '{}' at {}",
                       revision, path, change->mod_revision);
    }
  }

 private:
  enum EventType { kCreated = 1, kDeleted, kDataChanged, kChildrenChanged };

  static std::int32_t type_of(const std::string& path, const Truth::Change& change) {
    if (path == "/") return kChildrenChanged;
    if (change.deleted) return kDeleted;
    return change.version == 1 ? kCreated : kDataChanged;
  }
  const Truth::Change* first_change(const std::string& path, Revision after) const {
    const std::string key = key_of_node(path == "/" ? kAnyNode : path);
    const auto fires = [&](const Truth::Change& change) {
      if (path != "/") return change.key == key;
      return change.key.starts_with(key) && (change.deleted || change.version == 1);
    };
    for (auto at = truth_.changes().upper_bound(after); at != truth_.changes().end(); ++at) {
      const auto change = std::ranges::find_if(at->second, fires);
      if (change != at->second.end()) return &*change;
    }
    return nullptr;
  }

  Simulation& simulation_;
  const Truth& truth_;
  std::map<std::string, Revision> watches_;  // by path: the revision of the read that set it
};

}  // namespace coord::sim::cluster
