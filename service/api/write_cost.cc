#include "service/api/write_cost.h"

#include <algorithm>
#include <vector>

#include "service/api/decode.h"

namespace coord::service {

namespace {

using RangeQueries = std::vector<RangeQuery>;

void add_range(schema::KeyRange::Reader range, std::size_t limit, RangeQueries& queries) {
  if (range.isSingle()) return;
  queries.push_back(
      {.range = decode(range), .limit = limit, .keys_only = true, .count_only = limit == 0});
}

void add_ranges(schema::Txn::Reader txn, RangeQueries& queries) {
  for (const auto compare : txn.getCompares()) {
    // One more key than the number compared with decides it.
    if (compare.isCount()) {
      add_range(compare.getCount().getRange(), compare.getCount().getCount() + 1, queries);
    }
  }
  for (const auto branch : {txn.getThen(), txn.getElse()}) {
    for (const auto operation : branch) {
      if (operation.isGet()) {
        const auto get = operation.getGet();
        add_range(get.getRange(), get.getCountOnly() ? 0 : get.getLimit(), queries);
      }
      if (operation.isDelete()) add_range(operation.getDelete().getRange(), 0, queries);
      if (operation.isTxn()) add_ranges(operation.getTxn(), queries);
    }
  }
}

RangeQueries ranges_of(schema::Write::Reader write) {
  RangeQueries queries;
  if (write.isDelete()) add_range(write.getDelete().getRange(), 0, queries);
  if (write.isTxn()) add_ranges(write.getTxn(), queries);
  return queries;
}

}  // namespace

bool has_range(schema::Write::Reader write) {
  return !ranges_of(write).empty();
}

bool may_be_bulk(schema::Write::Reader write) {
  return write.isLeaseRevoke() || has_range(write);
}

std::size_t estimate_records(const State& state, schema::Write::Reader write, std::size_t max) {
  if (write.isLeaseRevoke()) {
    const auto lease = state.lease_without_locks(LeaseId(write.getLeaseRevoke()));
    return lease ? std::min<std::size_t>(lease->attached_keys, max) : 0;
  }
  std::size_t records = 0;
  for (RangeQuery& query : ranges_of(write)) {
    if (records >= max) break;
    query.scan_max = max - records;
    if (const auto found = state.range(query)) records += 1 + found->scanned;
  }
  return records;
}

}  // namespace coord::service
