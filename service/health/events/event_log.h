// This member's record of recent events, in memory. server/event_recorder.h keeps it on disk.
//
// When the log is full, the most frequent pair of kind and member loses its oldest event, so a
// flapping member displaces only its own history. Clients cause the losses of holds and sessions,
// so each of those two kinds has room of its own.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>

#include "raft/node/node.h"
#include "service/health/events/event.h"
#include "service/replica/clock.h"

namespace coord::service {

class EventLog final {
 public:
  static constexpr std::size_t kEventsMax = 500;
  static constexpr std::size_t kLossesMax = 250;

  struct Dependencies {
    const raft::Node& node;
    Clock clock;
    // Returns a peer's Forward capability, or null while the peer is unreachable.
    std::function<kj::Maybe<capnp::Capability::Client>(MemberId)> peer_service;
  };
  explicit EventLog(Dependencies dependencies) : deps_(std::move(dependencies)) {}

  // Records what this member has seen. A time of zero means now.
  void add(ClusterEvent event);
  // Records what only this member knows, here and on the members in reach.
  void announce(ClusterEvent event);
  // Sends an event to the members in reach, once and without waiting.
  void send(const ClusterEvent& event);

  // In the order in which they were added.
  const std::deque<ClusterEvent>& events() const { return events_; }
  // Grows with every change.
  std::uint64_t version() const { return version_; }

 private:
  class IgnoreErrors final : public kj::TaskSet::ErrorHandler {
    void taskFailed(kj::Exception&&) override {}
  };

  const Dependencies deps_;
  std::deque<ClusterEvent> events_;
  std::uint64_t version_ = 0;
  IgnoreErrors ignore_errors_;  // the peer is gone
  kj::TaskSet sending_{ignore_errors_};
};

// Adds the event, and evicts as EventLog describes.
void add_bounded(std::deque<ClusterEvent>& events, ClusterEvent event);

}  // namespace coord::service
