// The keys that a watch covers, as sorted, disjoint intervals.
#pragma once

#include <capnp/list.h>

#include <cstdint>
#include <memory>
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
  std::size_t size() const { return packed_[0]; }
  // Never a prefix. The result holds views into this object.
  KeyRange operator[](std::size_t index) const;

 private:
  // One allocation, because a member may have a million of these: the number of intervals, the
  // offsets at which each one's begin and end stop, and their bytes. An unbounded interval has an
  // empty end, and a single key has a zero byte, which no other interval with that begin can have.
  std::unique_ptr<std::uint32_t[]> packed_;
};

}  // namespace coord::service
