// One page of a filtered and sorted range, built in slices. Loop thread.
//
// The range is scanned without values, unless it is sorted by them. Only the keys that can still be
// on the page are kept, and their values are read at the end. A cursor names the last key of its
// page, and the next page scans for the keys that sort after that one.
#pragma once

#include <cstddef>
#include <optional>
#include <string>

#include "raft/base/result.h"
#include "schema/selection.h"
#include "service/state/state.h"

namespace coord::service {

class SelectedRead final {
 public:
  // `query` has the range, whose views must outlive this object, and a revision or a cursor. Its
  // `bytes_max` bounds the page and the memory. Errors: kInvalidArgument, for a foreign cursor.
  static Result<SelectedRead> begin(const RangeQuery& query, const Selection& selection);

  // Reads about `records_max` records, and returns how many. Bytes count as records too. Errors: as
  // State::range.
  Result<std::size_t> advance(const State& state, std::size_t records_max);
  bool done() const { return stage_ == Stage::kDone; }
  std::size_t bytes_held() const { return selector_.bytes() + page_bytes_; }
  RangeResult finish() &&;

 private:
  enum class Stage { kCursorKey, kScan, kValues, kDone };

  SelectedRead(const RangeQuery& query, const Selection& selection);
  RangeQuery next_query() const;
  void take_cursor_key(RangeResult& slice);
  void take_scanned(RangeResult& slice);
  void add_to_page(KeyValue item);
  bool by_value() const { return selection_.sort_by == Selection::Attribute::kValue; }

  RangeQuery query_;  // with a revision, and without a cursor
  Selection selection_;
  Selector<KeyValue> selector_;
  Stage stage_ = Stage::kScan;
  std::optional<KeyValue> after_;  // the last key of the previous page
  // Where the stage's current read of the state continues.
  std::string cursor_;
  ChangeId resume_{};
  RangeResult page_;
  std::size_t page_bytes_ = 0;
};

}  // namespace coord::service
