// The keys that a watch covers, as sorted, disjoint intervals.
#pragma once

#include <capnp/list.h>

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "service/state/state.h"

namespace coord::service {

inline constexpr std::size_t kWatchRangesMax = 1024;  // per watch

// begin <= key < end
struct KeyInterval {
  std::string begin;
  std::optional<std::string> end;  // nullopt: unbounded

  bool contains(std::string_view key) const { return begin <= key && (!end || key < *end); }
  // Whether it contains exactly one key.
  bool is_single() const;
  // The result holds views into this object.
  KeyRange range() const;

  friend bool operator==(const KeyInterval&, const KeyInterval&) = default;
};

class KeyIntervals {
 public:
  // kInvalidArgument (no range, or too many), kEmptyKey, kReversedRange.
  static Result<KeyIntervals> parse(capnp::List<schema::KeyRange>::Reader ranges,
                                    std::size_t key_bytes_max);
  // Merges overlapping and adjacent intervals, and drops empty ones.
  explicit KeyIntervals(std::vector<KeyInterval> intervals);

  bool contains(std::string_view key) const;
  const std::vector<KeyInterval>& list() const { return intervals_; }

 private:
  std::vector<KeyInterval> intervals_;
};

}  // namespace coord::service
