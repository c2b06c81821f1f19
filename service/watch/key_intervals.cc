#include "service/watch/key_intervals.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "raft/base/text.h"

namespace coord::service {

namespace {

constexpr std::string_view kSingleEnd("\0", 1);

std::string string_of(capnp::Data::Reader data) {
  return {reinterpret_cast<const char*>(data.begin()), data.size()};
}

// The first key after `key`.
std::string successor(std::string key) {
  key.push_back('\0');
  return key;
}

Result<KeyInterval> parse_one(schema::KeyRange::Reader range) {
  std::string begin = string_of(range.getBegin());
  switch (range.which()) {
    case schema::KeyRange::SINGLE: {
      if (begin.empty()) return make_error(ErrorCode::kEmptyKey, "the key to watch is empty");
      std::string end = successor(begin);
      return KeyInterval{std::move(begin), std::move(end)};
    }
    case schema::KeyRange::PREFIX: {
      auto end = prefix_end(begin);
      return KeyInterval{std::move(begin), std::move(end)};
    }
    case schema::KeyRange::END: {
      std::string end = string_of(range.getEnd());
      if (end < begin) {
        return make_error(ErrorCode::kReversedRange, "the range ends before it begins");
      }
      return KeyInterval{std::move(begin), std::move(end)};
    }
    case schema::KeyRange::TO_END:
      return KeyInterval{std::move(begin), std::nullopt};
  }
  return make_error(ErrorCode::kUnsupported, "this member does not support that kind of range");
}

}  // namespace

bool KeyInterval::is_single() const {
  return end && end->size() == begin.size() + 1 && end->back() == '\0' && end->starts_with(begin);
}

Result<KeyIntervals> KeyIntervals::parse(capnp::List<schema::KeyRange>::Reader ranges,
                                         std::size_t key_bytes_max) {
  if (ranges.size() == 0) return make_error(ErrorCode::kInvalidArgument, "nothing to watch");
  if (ranges.size() > kWatchRangesMax) {
    return make_error(ErrorCode::kInvalidArgument, "a watch of {} ranges, {} are allowed",
                      ranges.size(), kWatchRangesMax);
  }
  std::vector<KeyInterval> intervals;
  intervals.reserve(ranges.size());
  for (const auto range : ranges) {
    const std::size_t bytes =
        std::max<std::size_t>(range.getBegin().size(), range.isEnd() ? range.getEnd().size() : 0);
    if (bytes > key_bytes_max) {
      return make_error(ErrorCode::kKeyTooLarge, "the key has {} bytes, {} are allowed", bytes,
                        key_bytes_max);
    }
    auto interval = parse_one(range);
    if (!interval.ok()) return interval.error();
    intervals.push_back(*std::move(interval));
  }
  return KeyIntervals(std::move(intervals));
}

KeyIntervals::KeyIntervals(std::vector<KeyInterval> intervals) {
  std::erase_if(intervals, [](const KeyInterval& i) { return i.end && *i.end <= i.begin; });
  std::sort(intervals.begin(), intervals.end(),
            [](const KeyInterval& a, const KeyInterval& b) { return a.begin < b.begin; });
  std::vector<KeyInterval> merged;
  for (KeyInterval& interval : intervals) {
    if (merged.empty() || (merged.back().end && *merged.back().end < interval.begin)) {
      merged.push_back(std::move(interval));
      continue;
    }
    KeyInterval& last = merged.back();
    if (!last.end) break;
    if (!interval.end || *last.end < *interval.end) last.end = std::move(interval.end);
  }

  std::vector<std::uint32_t> head{static_cast<std::uint32_t>(merged.size())};
  std::string bytes;
  for (const KeyInterval& interval : merged) {
    head.push_back(static_cast<std::uint32_t>((bytes += interval.begin).size()));
    bytes += interval.is_single() ? kSingleEnd : interval.end.value_or("");
    head.push_back(static_cast<std::uint32_t>(bytes.size()));
  }
  packed_ = std::make_unique<std::uint32_t[]>(head.size() + (bytes.size() + 3) / 4);
  std::memcpy(std::ranges::copy(head, packed_.get()).out, bytes.data(), bytes.size());
}

KeyRange KeyIntervals::operator[](std::size_t index) const {
  const char* bytes = reinterpret_cast<const char*>(packed_.get() + 1 + 2 * size());
  const std::uint32_t* stops = packed_.get() + 1 + 2 * index;
  const std::string_view begin(bytes + (index == 0 ? 0 : stops[-1]), bytes + stops[0]);
  const std::string_view end(bytes + stops[0], bytes + stops[1]);
  if (end.empty()) return {KeyRange::Kind::kToEnd, begin, {}};
  if (end == kSingleEnd && !begin.empty()) return {KeyRange::Kind::kSingle, begin, {}};
  return {KeyRange::Kind::kHalfOpen, begin, end};
}

bool KeyIntervals::contains(std::string_view key) const {
  // Only the last interval that begins at or before the key can contain it.
  std::size_t after = 0;
  for (std::size_t end = size(); after < end;) {
    const std::size_t middle = (after + end) / 2;
    if (key < (*this)[middle].begin) {
      end = middle;
    } else {
      after = middle + 1;
    }
  }
  return after > 0 && (*this)[after - 1].contains(key);
}

}  // namespace coord::service
