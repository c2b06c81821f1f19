// Checks what clients believe they hold: locks, leaderships and sessions. A client must give up
// that belief before another client is granted the same lock and before its lease expires,
// regardless of clock drift and network faults.
#pragma once

#include <functional>
#include <list>
#include <string>

#include "coord/values.h"
#include "tests/sim/cluster/truth.h"

namespace coord::sim::cluster {

class HolderChecker {
 public:
  HolderChecker(Simulation& simulation, Truth& truth) : simulation_(simulation), truth_(truth) {
    // Deferred, so that the entry is fully applied first.
    truth.lease_over = [this](LeaseId lease) {
      simulation_.after(Duration(0), [this, lease] { lease_over(lease); });
    };
  }

  // Registers a client's belief for the lifetime of this object.
  class Belief {
   public:
    Belief(HolderChecker& holder_checker, std::string name, LeaseId session,
           std::function<bool()> believes)
        : holder_checker_(holder_checker),
          place_(holder_checker.beliefs_.insert(holder_checker.beliefs_.end(),
                                                {std::move(name), session, std::move(believes)})) {}
    ~Belief() { holder_checker_.beliefs_.erase(place_); }
    Belief(const Belief&) = delete;

   private:
    friend class HolderChecker;
    struct Entry {
      std::string name;  // of the lock or election; empty for the session itself
      LeaseId session;
      std::function<bool()> believes;
    };
    HolderChecker& holder_checker_;
    const std::list<Entry>::iterator place_;
  };

  // The key that a client may attach to this session.
  static std::string attached_key(LeaseId session) { return fmt::format("attached/{}", session); }

  // Reports that session `to` was granted the lock or leadership.
  void granted(const std::string& name, LeaseId to) {
    for (const auto& belief : beliefs_) {
      if (belief.name != name || belief.session == to || !belief.believes()) continue;
      simulation_.fail("session {} was granted '{}' while {} still believes it holds it", to, name,
                       belief.session);
    }
  }

 private:
  void lease_over(LeaseId lease) {
    for (const auto& belief : beliefs_) {
      if (belief.session != lease || !belief.believes()) continue;
      simulation_.fail("session {} has ended, but its client still believes it holds {}", lease,
                       belief.name.empty() ? "the session" : "'" + belief.name + "'");
    }
    const std::string key = attached_key(lease);
    if (truth_.at(key, truth_.newest())) {
      simulation_.fail("session {} has ended, but its key '{}' still exists", lease, key);
    }
    simulation_.reached(Situation::kClusterLeaseEnded);
  }

  Simulation& simulation_;
  const Truth& truth_;
  std::list<Belief::Entry> beliefs_;
};

}  // namespace coord::sim::cluster
