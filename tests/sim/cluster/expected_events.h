// The events that a watch of a prefix must deliver next, according to the Truth.
#pragma once

#include <optional>
#include <string>
#include <utility>

#include "coord/client.h"
#include "tests/sim/cluster/truth.h"

namespace coord::sim::cluster {

class ExpectedEvents {
 public:
  ExpectedEvents(Simulation& simulation, const Truth& truth, std::string prefix)
      : simulation_(simulation), truth_(truth), prefix_(std::move(prefix)) {}

  // Expects all changes after that revision.
  void begin(Revision after) {
    revision_ = after + 1;
    next_ = 0;
  }
  void event(const WatchEvent& event) {
    const Truth::Change* wanted = next();
    if (wanted != nullptr && wanted->key == event.current.key &&
        event.current.mod_revision == revision_ && wanted->deleted == event.deleted &&
        (event.deleted || wanted->value == event.current.value)) {
      ++next_;
      return;
    }
    simulation_.fail("a watch of '{}' delivered '{}' at revision {}, expected {}", prefix_,
                     event.current.key, event.current.mod_revision, describe(wanted));
  }
  // The watch claims to have delivered everything up to that revision.
  void reached(Revision revision) {
    const Truth::Change* left = next();
    if (left != nullptr && revision_ <= revision) {
      simulation_.fail("a watch of '{}' reported progress to revision {}, but skipped {}", prefix_,
                       revision, describe(left));
    }
    if (revision > truth_.newest()) {
      simulation_.fail("a watch of '{}' reported progress to revision {}, but the newest is {}",
                       prefix_, revision, truth_.newest());
    }
    if (revision >= revision_) begin(revision);
  }
  // The oldest revision with undelivered events.
  std::optional<Revision> undelivered() {
    return next() != nullptr ? std::optional(revision_) : std::nullopt;
  }

 private:
  // Only etcd clients watch all keys, and Coord's own are hidden from them.
  bool is_watched(const std::string& key) const {
    return key.starts_with(prefix_) && !key.starts_with("_coord/");
  }
  const Truth::Change* next() {
    const auto& all = truth_.changes();
    for (auto at = all.lower_bound(revision_); at != all.end(); ++at) {
      if (at->first != revision_) {
        revision_ = at->first;
        next_ = 0;
      }
      for (; next_ < at->second.size(); ++next_) {
        if (is_watched(at->second[next_].key)) return &at->second[next_];
      }
    }
    return nullptr;
  }
  std::string describe(const Truth::Change* change) const {
    if (change == nullptr) return "nothing";
    return fmt::format("'{}' at revision {}", change->key, revision_);
  }

  Simulation& simulation_;
  const Truth& truth_;
  const std::string prefix_;
  Revision revision_;
  std::size_t next_ = 0;  // index into the changes of revision_
};

}  // namespace coord::sim::cluster
