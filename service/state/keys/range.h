// Range reads, at the current or a past revision, page by page. range.cc also implements the
// KeyRange functions of state.h.
#pragma once

#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "schema/item_view.h"
#include "service/state/keys/keyspace.h"
#include "service/state/records.h"
#include "service/state/results.h"

namespace coord::service {

// The contents of a cursor, which is opaque to clients.
struct PagePosition {
  Revision revision;          // all pages are read at the revision of the first
  std::uint64_t counted = 0;  // keys on earlier pages
  std::string key;            // the first key of the next page
};

std::string encode_cursor(const PagePosition& position);
// Errors: kInvalidArgument, if encode_cursor() did not produce it.
Result<PagePosition> decode_cursor(std::string_view cursor);

struct PageOptions {
  std::size_t limit = 0;                                            // items; zero: any number
  std::size_t bytes_max = std::numeric_limits<std::size_t>::max();  // of keys and values
  // The first item is accepted whatever its size, so that a reader always makes progress.
  bool at_least_one = true;
  bool keys_only = false;
  bool count_only = false;            // counts everything, and needs no limits
  const KeyVisitor* visit = nullptr;  // as in RangeQuery
  const ItemSink* sink = nullptr;     // likewise
};

// Builds one page of a range: the caller offers keys in order until the page is full.
class Page {
 public:
  Page(const Keyspace& keys, PageOptions options, std::uint64_t counted = 0)
      : keys_(keys), options_(options), counted_(counted) {}

  // Returns false if the page is full. `key` then starts the next page.
  bool offer(std::string_view key, const KeyRecord& record);
  // Ends the page. The next one starts at the first key that is not less than `key`.
  void stop_before(std::string_view key);

  std::size_t bytes() const { return bytes_; }
  std::size_t large_values() const { return large_values_; }  // that were read
  RangeResult finish(Revision revision) &&;

 private:
  bool fits(std::size_t bytes) const;

  const Keyspace& keys_;
  PageOptions options_;
  std::uint64_t counted_;
  std::size_t bytes_ = 0;
  std::size_t large_values_ = 0;
  std::string next_;
  RangeResult result_;
};

// Errors: kFutureRevision, kCompacted.
Status check_revision(const Keyspace& keys, Revision revision);

// Implements State::range.
Result<RangeResult> read_range(const Keyspace& keys, const RangeQuery& query);

}  // namespace coord::service
