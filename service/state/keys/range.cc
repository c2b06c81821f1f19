#include "service/state/keys/range.h"

#include <utility>

#include "service/state/encoding.h"
#include "service/state/keys/history.h"
#include "service/state/keys/keyspace.h"
#include "service/state/state.h"

namespace coord::service {

Status validate(const KeyRange& range) {
  if (range.kind == KeyRange::Kind::kSingle && range.begin.empty()) {
    return make_error(ErrorCode::kEmptyKey, "a key must not be empty");
  }
  if (range.kind == KeyRange::Kind::kHalfOpen && range.end < range.begin) {
    return make_error(ErrorCode::kReversedRange, "the range ends before it begins");
  }
  return Status::success();
}

bool is_reserved(const KeyRange& range) {
  switch (range.kind) {
    case KeyRange::Kind::kSingle:
    case KeyRange::Kind::kPrefix:
      return is_reserved(range.begin);
    case KeyRange::Kind::kHalfOpen:
      return is_reserved(range.begin) && range.end <= kReservedEnd;
    case KeyRange::Kind::kToEnd:
      return false;
  }
  return false;
}

namespace {
constexpr std::uint8_t kCursorVersion = 1;
}  // namespace

std::string encode_cursor(const PagePosition& position) {
  std::string cursor;
  Encoder(cursor)
      .u8(kCursorVersion)
      .u64(position.revision.value())
      .u64(position.counted)
      .rest(position.key);
  return cursor;
}

Result<PagePosition> decode_cursor(std::string_view cursor) {
  Decoder in(cursor);
  const std::uint8_t version = in.u8();
  PagePosition position;
  position.revision = Revision(in.u64());
  position.counted = in.u64();
  position.key = in.rest();
  if (!in.ok() || version != kCursorVersion) {
    return make_error(ErrorCode::kInvalidArgument, "invalid cursor: it was not returned by a read");
  }
  return position;
}

bool Page::offer(std::string_view key, const KeyRecord& record) {
  if (options_.count_only) {
    ++counted_;
    return true;
  }
  if (options_.visit != nullptr) {
    if ((*options_.visit)(key, record)) return true;
    stop_before(key);
    return false;
  }
  const std::size_t bytes = key.size() + (options_.keys_only ? 0 : record.value.size());
  if (!fits(bytes)) {
    stop_before(key);
    return false;
  }
  KeyRecord shown = record;
  if (options_.keys_only) shown.value = {};
  const ItemView item = keys_.item(key, shown);
  if (options_.sink == nullptr) {
    result_.items.push_back(item.copy());
  } else {
    (*options_.sink)(item);
    ++result_.sunk_items;
    result_.sunk_bytes += bytes;
  }
  result_.value_bytes += record.value.size();
  if (!shown.value.is_inline()) ++large_values_;
  bytes_ += bytes;
  ++counted_;
  return true;
}

bool Page::fits(std::size_t bytes) const {
  const std::size_t items = result_.items.size() + result_.sunk_items;
  if (options_.limit != 0 && items >= options_.limit) return false;
  if (items == 0 && options_.at_least_one) return true;
  return bytes_ <= options_.bytes_max && bytes <= options_.bytes_max - bytes_;
}

void Page::stop_before(std::string_view key) {
  result_.more = true;
  next_ = key;
}

RangeResult Page::finish(Revision revision) && {
  result_.count = counted_;
  result_.revision = revision;
  if (result_.more) {
    result_.cursor = encode_cursor({revision, counted_, std::move(next_)});
  }
  return std::move(result_);
}

namespace {

// Reading the clock costs a part of a record, and this many records share a page of the disk.
constexpr std::size_t kStepsPerClockRead = 8;

// Where a query starts: at its cursor or, without one, at the beginning of its range.
Result<PagePosition> start_of(const Keyspace& keys, const RangeQuery& query) {
  PagePosition start;
  start.revision = query.revision.is_zero() ? keys.revision() : query.revision;
  if (query.range.kind != KeyRange::Kind::kSingle) start.key = query.range.begin;
  if (query.cursor.empty()) return start;
  auto decoded = decode_cursor(query.cursor);
  if (!decoded.ok()) return decoded;
  const bool same_revision = query.revision.is_zero() || query.revision == decoded.value().revision;
  if (!same_revision || !query.range.contains(decoded.value().key)) {
    return make_error(ErrorCode::kInvalidArgument, "the cursor belongs to another read");
  }
  return decoded;
}

// Returns false if the page ends before this key.
bool add_key(const Keyspace& keys, std::string_view key, const KeyRecord& newest,
             PastSearch& search, Page& page) {
  const auto record = record_as_of(keys, newest, search);
  if (!search.suspended()) return !record || page.offer(key, *record);
  page.stop_before(key);
  return false;
}

}  // namespace

Status check_revision(const Keyspace& keys, Revision revision) {
  if (revision > keys.revision()) {
    Error error = make_error(ErrorCode::kFutureRevision,
                             "revision {} does not exist yet, the current revision is {}", revision,
                             keys.revision());
    error.revision = keys.revision();
    return error;
  }
  if (revision < keys.compacted()) return compacted_error(revision, keys.compacted());
  return Status::success();
}

Result<RangeResult> read_range(const Keyspace& keys, const RangeQuery& query) {
  if (Status status = validate(query.range); !status.ok()) return status.error();
  auto start = start_of(keys, query);
  if (!start.ok()) return std::move(start).error();
  const Revision revision = start->revision;
  if (Status status = check_revision(keys, revision); !status.ok()) return status.error();

  PageOptions options{
      .limit = query.limit, .keys_only = query.keys_only, .count_only = query.count_only};
  options.at_least_one = query.at_least_one;
  options.visit = query.visit;
  options.sink = query.sink;
  if (query.bytes_max != 0) options.bytes_max = query.bytes_max;
  Page page(keys, options, start->counted);
  PastSearch search{
      .revision = revision, .may_suspend = query.scan_max != 0, .resume = query.resume};
  std::size_t checked_at = 0;
  const auto slice_is_over = [&] {
    if (query.scan_max != 0 && search.steps >= query.scan_max) return true;
    const std::size_t pages = search.steps / kStepsPerClockRead + page.large_values();
    if (query.timer == nullptr || pages == checked_at) return false;
    checked_at = pages;
    return query.timer->is_over();
  };
  if (query.range.kind == KeyRange::Kind::kSingle) {
    // By far the most frequent read, and it needs no table cursor.
    ++search.steps;
    const auto newest =
        revision == keys.revision() ? keys.find(query.range.begin) : keys.newest(query.range.begin);
    const bool skipped = query.skip_reserved && is_reserved(query.range.begin);
    if (newest && !skipped) add_key(keys, query.range.begin, *newest, search, page);
  } else {
    PastKeys past(keys, query.range, {.from = start->key, .skip_reserved = query.skip_reserved},
                  search);
    for (bool is_first = true; past.valid(); past.next(), is_first = false) {
      if (!is_first && slice_is_over()) {
        page.stop_before(past.key());
        break;
      }
      ++search.steps;
      if (!add_key(keys, past.key(), past.newest(), search, page)) break;
    }
  }
  RangeResult result = std::move(page).finish(revision);
  result.scanned = search.steps;
  result.resume = search.resume;
  return result;
}

}  // namespace coord::service
