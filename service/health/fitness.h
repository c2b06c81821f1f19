// The rule for giving way: a member is unfit if it has an ailment of which a majority of the voters
// is clearly free. So a healthy majority always takes over, and equally bad members never do.
//
// Pure functions of what the members report.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "raft/base/types.h"
#include "raft/core/configuration.h"

namespace coord::service {

// In order of gravity. Below kStall, a member still serves its clients as a follower.
enum class Ailment : std::uint8_t {
  kNone,
  kSlowLog,
  kExpired,
  kFullDisk,
  kFewLinks,  // kUnreachable, but it follows a leader that it has a link with
  kStall,
  kUnreachable,
};

// One member's results.
struct Vitals {
  enum class Room : std::uint8_t { kNone, kLittle, kAmple };

  std::vector<MemberId> unreached = {};  // the voters that it has no working connection to
  // For how long its log or its state has kept entries waiting, or an I/O thread its clients. The
  // member that judges itself takes its present value and the others' recent peaks, so a hiccup
  // that all share is no ailment.
  Duration stall{0};
  Duration log_write{0};  // the duration of the latest; zero if there is no recent one
  Room room = Room::kAmple;
  bool expired = false;  // its certificate
};

struct Examination {
  MemberId self;
  raft::Configuration configuration;
  std::map<MemberId, Vitals> vitals;  // of `self`, and of the voters that answer it
  Duration election_timeout;
  // To the nearest voter. It includes a turn of this member's loop, which under load delays the
  // completion of a write just as much. Load is no ailment: it would move with the leadership.
  Duration round_trip{0};
  MemberId leader = {};
};

struct Verdict {
  Ailment ailment = Ailment::kNone;
  std::vector<MemberId> successors = {};  // the best of that majority
};

Verdict judge(const Examination& examination);

// Such as "its disk is full".
std::string describe(Ailment ailment);

}  // namespace coord::service
