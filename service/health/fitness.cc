#include "service/health/fitness.h"

#include <algorithm>
#include <array>

#include "raft/core/quorum.h"

namespace coord::service {

namespace {

// By this factor, one time is clearly longer than another. Equal disks differ by up to two,
// because a write may wait for the one before it.
constexpr int kClearly = 4;
// Even a rotating disk is faster, and below this a change of leader costs more than it gains.
constexpr Duration kSlowLogMin = milliseconds(100);
constexpr std::array kGravestFirst = {Ailment::kUnreachable, Ailment::kStall,   Ailment::kFewLinks,
                                      Ailment::kFullDisk,    Ailment::kExpired, Ailment::kSlowLog};

bool reaches(const Examination& facts, MemberId from, MemberId to) {
  const auto vitals = facts.vitals.find(from);
  return vitals != facts.vitals.end() && !std::ranges::contains(vitals->second.unreached, to);
}

bool are_linked(const Examination& facts, MemberId one, MemberId other) {
  return one != other && reaches(facts, one, other) && reaches(facts, other, one);
}

bool has(const Examination& facts, MemberId member, Ailment ailment) {
  const Vitals& vitals = facts.vitals.at(member);
  const Duration load = kClearly * facts.round_trip;
  switch (ailment) {
    case Ailment::kUnreachable:
      if (member == facts.self && are_linked(facts, member, facts.leader)) return false;
      [[fallthrough]];
    case Ailment::kFewLinks:
      return !raft::reached_by_quorum(facts.configuration, false, [&](MemberId other) {
        return other == member || are_linked(facts, member, other);
      });
    case Ailment::kStall:
      return vitals.stall >= std::max(facts.election_timeout, load);
    case Ailment::kFullDisk:
      return vitals.room == Vitals::Room::kNone;
    case Ailment::kExpired:
      return vitals.expired;
    case Ailment::kSlowLog:
      return vitals.log_write >= std::max(kSlowLogMin, load);
    case Ailment::kNone:
      break;
  }
  return false;
}

Ailment gravest(const Examination& facts, MemberId member) {
  const auto* found = std::ranges::find_if(
      kGravestFirst, [&](Ailment ailment) { return has(facts, member, ailment); });
  return found == kGravestFirst.end() ? Ailment::kNone : *found;
}

bool is_clearly_free(const Examination& facts, MemberId member, Ailment ailment) {
  if (!facts.vitals.contains(member) || gravest(facts, member) > ailment) return false;
  const Vitals& theirs = facts.vitals.at(member);
  const Vitals& own = facts.vitals.at(facts.self);
  switch (ailment) {
    case Ailment::kStall:
      return theirs.stall <= own.stall / kClearly;
    case Ailment::kFullDisk:
      return theirs.room == Vitals::Room::kAmple;
    case Ailment::kSlowLog:
      // A recent stall counts too, because disks that all stutter need not do so in step.
      return theirs.log_write > Duration(0) &&
             std::max(theirs.log_write, theirs.stall) <= own.log_write / kClearly;
    case Ailment::kExpired:
    case Ailment::kFewLinks:
    case Ailment::kUnreachable:
    case Ailment::kNone:
      break;
  }
  return !has(facts, member, ailment);
}

// A voter that does not answer this member, but that another one reaches, is presumed to be well.
// Otherwise one broken link would hide the healthy majority from a sick leader.
Examination with_presumptions(const Examination& facts) {
  Examination completed = facts;
  for (const MemberId voter : facts.configuration.members()) {
    Vitals presumed{.log_write = milliseconds(1)};
    for (const auto& [other, vitals] : facts.vitals) {
      if (other == facts.self || !reaches(facts, other, voter)) presumed.unreached.push_back(other);
    }
    const bool is_reached = presumed.unreached.size() < facts.vitals.size();
    if (is_reached && facts.configuration.is_voter(voter))
      completed.vitals.emplace(voter, presumed);
  }
  return completed;
}

}  // namespace

Verdict judge(const Examination& reported) {
  const Examination examination = with_presumptions(reported);
  for (const Ailment ailment : kGravestFirst) {
    const auto is_free = [&](MemberId id) { return is_clearly_free(examination, id, ailment); };
    if (!has(examination, examination.self, ailment) ||
        !raft::reached_by_quorum(examination.configuration, false, is_free)) {
      continue;
    }
    std::map<Ailment, std::vector<MemberId>> ranks;
    for (const MemberId voter : examination.configuration.voters) {
      if (!is_free(voter) || !reported.vitals.contains(voter)) continue;
      ranks[gravest(examination, voter)].push_back(voter);
    }
    if (!ranks.empty()) return {.ailment = ailment, .successors = ranks.begin()->second};
  }
  return {};
}

std::string describe(Ailment ailment) {
  switch (ailment) {
    case Ailment::kUnreachable:
    case Ailment::kFewLinks:
      return "its connections with a majority fail, or lose large messages";
    case Ailment::kExpired:
      return "its certificate has expired";
    case Ailment::kStall:
      return "its disk has stalled";
    case Ailment::kFullDisk:
      return "its disk is full";
    case Ailment::kSlowLog:
      return "its disk is much slower than the others'";
    case Ailment::kNone:
      break;
  }
  return "";
}

}  // namespace coord::service
