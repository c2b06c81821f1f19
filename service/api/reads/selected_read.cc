#include "service/api/reads/selected_read.h"

#include <algorithm>
#include <utility>

#include "service/admission/scheduler.h"
#include "service/state/keys/range.h"

namespace coord::service {

namespace {

// Precedes a cursor of the state, so that neither kind of read accepts the other's.
constexpr char kCursorMark = 'S';

Error foreign_cursor() {
  return make_error(ErrorCode::kInvalidArgument,
                    "the cursor belongs to another read: repeat the range, the order and the "
                    "filter of the first page");
}

}  // namespace

SelectedRead::SelectedRead(const RangeQuery& query, const Selection& selection)
    : query_(query), selection_(selection), selector_(selection, query.limit, query.bytes_max) {}

Result<SelectedRead> SelectedRead::begin(const RangeQuery& query, const Selection& selection) {
  SelectedRead read(query, selection);
  if (query.cursor.empty()) return read;
  auto position = decode_cursor(query.cursor.substr(1));
  if (query.cursor.front() != kCursorMark || !position || position->revision.is_zero() ||
      position->key.empty() || !query.range.contains(position->key) ||
      (!query.revision.is_zero() && query.revision != position->revision)) {
    return foreign_cursor();
  }
  read.query_.cursor = {};
  read.query_.revision = position->revision;
  read.page_.count = position->counted;
  read.after_.emplace().key = std::move(position->key);
  read.stage_ = Stage::kCursorKey;
  return read;
}

Result<std::size_t> SelectedRead::advance(const State& state, std::size_t records_max) {
  std::size_t records = 0;
  while (!done() && records < records_max) {
    RangeQuery query = next_query();
    query.scan_max = records_max - records;
    query.bytes_max = query.scan_max * Scheduler::kBytesPerRecord;
    query.timer = query_.timer;
    auto slice = state.range(query);
    if (!slice) return slice.error();
    std::size_t bytes = 0;
    for (const KeyValue& item : slice->items) bytes += item.key.size() + item.value.size();
    records += std::max(slice->scanned, std::size_t{1}) + bytes / Scheduler::kBytesPerRecord;
    cursor_ = std::move(slice->cursor);
    resume_ = slice->resume;
    if (stage_ == Stage::kScan) {
      take_scanned(*slice);
    } else if (slice->more) {
      break;
    } else if (slice->items.empty()) {
      return foreign_cursor();
    } else if (stage_ == Stage::kCursorKey) {
      take_cursor_key(*slice);
    } else {
      selector_.take_first();
      add_to_page(std::move(slice->items.front()));
    }
    if (slice->more || query_.timer->is_over()) break;
  }
  return records;
}

RangeQuery SelectedRead::next_query() const {
  RangeQuery query = query_;
  if (stage_ == Stage::kCursorKey) query.range = {.begin = after_->key};
  if (stage_ == Stage::kValues) query.range = {.begin = selector_.kept().begin()->key};
  query.keys_only = stage_ != Stage::kValues && !by_value();
  query.count_only = false;
  query.limit = 0;
  query.cursor = cursor_;
  query.resume = resume_;
  return query;
}

void SelectedRead::take_cursor_key(RangeResult& slice) {
  after_ = std::move(slice.items.front());
  if (selection_.in_key_order()) cursor_ = encode_cursor({query_.revision, 0, after_->key});
  stage_ = Stage::kScan;
}

void SelectedRead::take_scanned(RangeResult& slice) {
  for (KeyValue& item : slice.items) {
    if (after_ && !selection_.precedes(*after_, item)) continue;
    if (!query_.count_only) {
      selector_.offer(std::move(item));
    } else if (selection_.admits(item)) {
      ++page_.count;
    }
  }
  // In key order, no later key can displace one that is kept.
  if (slice.more && !(selection_.in_key_order() && selector_.more())) return;
  slice.more = false;
  cursor_.clear();
  resume_ = {};
  page_.more = selector_.more();
  stage_ = selector_.kept().empty() ? Stage::kDone : Stage::kValues;
  // The scan may have read all that the page shows.
  while (!done() && (query_.keys_only || by_value())) add_to_page(selector_.take_first());
}

void SelectedRead::add_to_page(KeyValue item) {
  if (query_.keys_only) item.value = std::string();
  page_bytes_ += Selector<KeyValue>::bytes_of(item);
  const bool fits = page_.items.empty() || page_bytes_ <= query_.bytes_max;
  if (fits) page_.items.push_back(std::move(item));
  page_.more = page_.more || !fits;
  if (!fits || selector_.kept().empty()) stage_ = Stage::kDone;
}

RangeResult SelectedRead::finish() && {
  page_.revision = query_.revision;
  page_.count += page_.items.size();
  if (page_.more) {
    page_.cursor =
        kCursorMark + encode_cursor({page_.revision, page_.count, page_.items.back().key});
  }
  return std::move(page_);
}

}  // namespace coord::service
