// Linearizability checker for the history of one object. A history is linearizable if each answered
// operation can be given a point between its call and its answer such that, in that order, the
// sequential specification (object.h) gives the same answers. An operation with an unknown outcome
// may take effect at any time after its call, or never.
//
// The algorithm is Wing and Gong's search, memoized on the set of placed operations and the
// resulting object. Versions only grow and every answer contains one, which prunes most branches.
// What the answers imply about unanswered writes prunes the rest; a long outage leaves many such
// writes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "tests/sim/object.h"

namespace coord::sim {

struct Operation {
  static constexpr std::uint64_t kNever = UINT64_MAX;

  std::uint64_t client = 0;  // for messages only
  Request request = {};
  // Logical timestamps; no two are equal.
  std::uint64_t called = 0;
  std::uint64_t answered = kNever;  // kNever: the outcome is not known
  Answer answer = {};

  bool is_known() const { return answered != kNever; }
};

enum class Verdict : std::uint8_t { kLinearizable, kNotLinearizable, kUndecided };

struct LinearizabilityResult {
  Verdict verdict = Verdict::kLinearizable;
  // States that were visited.
  std::uint64_t steps = 0;
  // kNotLinearizable: how much could be placed at best, and what could not.
  std::string explanation;
};

// Gives up with kUndecided after `steps_max` steps.
LinearizabilityResult judge(const std::vector<Operation>& history,
                            std::uint64_t steps_max = 2'000'000);

std::string describe(const Operation& operation);

}  // namespace coord::sim
