// The simulation's event queue, ordered by time, and at equal times by order of scheduling.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/types.h"

namespace coord::sim {

// Counts a member's starts. An action meant for one incarnation is ignored by the next.
using Life = std::uint32_t;

// Which copy of a message this is.
enum class Arrival : std::uint8_t { kOriginal, kDuplicate, kReplay };

struct Deliver {
  std::uint32_t parcel;  // in the Wire
  Life life;             // of the receiver when it was sent
  std::uint16_t epoch;   // of the connection that it was sent over
  std::uint8_t from;
  std::uint8_t to;
  Arrival arrival;
};
struct DiskDone {
  std::uint8_t member;
  Life life;
};
struct Work {  // the member's oldest background task is done
  std::uint8_t member;
  Life life;
};
struct Opened {  // the log has been read; the member can begin
  std::uint8_t member;
  Life life;
};
struct Wake {
  std::uint8_t member;
  Life life;
};
struct Turn {
  std::uint8_t member;
  Life life;
};
struct PeerHint {
  enum class What : std::uint8_t { kClosed, kUnreachable } what;
  std::uint8_t member;
  std::uint8_t peer;
  Life life;
};
struct Flush {
  enum class Stage : std::uint8_t { kBegin, kDone } stage;
  std::uint8_t member;
  Life life;
};
struct Crash {
  std::uint8_t member;
  Life life;
};
struct Restart {
  std::uint8_t member;
};
struct Resume {
  std::uint8_t member;
  Life life;
};
// The nemesis's next move of one kind (nemesis.h).
struct Trouble {
  enum class What : std::uint8_t {
    kCrash,
    kPause,
    kPartition,
    kHeal,
    kRejoin,
    kClog,
    kReset,
    kBreak,
    kFullDisk,
    kSpace,
    kDamage,
    kWallJump,
    kChange,
    kTransfer,
    // While a member verifies a received snapshot:
    kNewLeader,
    kBusy,  // pauses it, so that new messages and the result are handled in one turn
  } what;
  std::uint8_t member = 0;
};
struct ClientStep {
  enum class What : std::uint8_t { kBegin, kRequest, kReply, kTimeout, kWatch, kLoad, kProbe } what;
  std::uint8_t member;
  Life life;
  std::uint32_t number;  // of the client, the attempt, or the watcher
};

using Action = std::variant<Deliver, DiskDone, Work, Opened, Wake, Turn, PeerHint, Flush, Crash,
                            Restart, Resume, Trouble, ClientStep>;

class Schedule {
 public:
  void add(Instant at, Action action);
  bool empty() const { return heap_.empty(); }
  Instant next_at() const { return heap_.front().at; }
  std::pair<Instant, Action> pop();

 private:
  struct Slot {
    Instant at;
    std::uint64_t number;
    Action action;
  };
  static bool later(const Slot& a, const Slot& b) {
    return a.at != b.at ? a.at > b.at : a.number > b.number;
  }

  std::vector<Slot> heap_;
  std::uint64_t next_number_ = 0;
};

inline void Schedule::add(Instant at, Action action) {
  heap_.push_back({at, next_number_++, action});
  std::push_heap(heap_.begin(), heap_.end(), later);
}

inline std::pair<Instant, Action> Schedule::pop() {
  std::pop_heap(heap_.begin(), heap_.end(), later);
  const Slot slot = heap_.back();
  heap_.pop_back();
  return {slot.at, slot.action};
}

}  // namespace coord::sim
