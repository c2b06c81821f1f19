#include "service/api/write_costs.h"

#include <algorithm>
#include <vector>

#include "raft/base/limits.h"
#include "service/api/codec.h"
#include "service/state/accesses.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

using RangeQueries = std::vector<RangeQuery>;

void add_range(schema::KeyRange::Reader range, std::size_t limit, RangeQueries& queries) {
  if (range.isSingle()) return;
  queries.push_back(
      {.range = decode(range), .limit = limit, .keys_only = true, .count_only = limit == 0});
}

void add_get(schema::Get::Reader get, RangeQueries& queries) {
  if (get.getRange().isSingle() && get.getRevision() == 0) return;
  const std::size_t limit = get.getCountOnly() || get.hasSelection() ? 0 : get.getLimit();
  queries.push_back({.range = decode(get.getRange()),
                     .revision = Revision(get.getRevision()),
                     .limit = limit,
                     .keys_only = true,
                     .count_only = limit == 0,
                     .skip_reserved = get.getSkipReserved()});
}

void add_put(schema::Put::Reader put, RangeQueries& queries) {
  if (put.getKeepValue())
    queries.push_back({.range = {.begin = view(put.getKey())}, .keys_only = true});
}

void add_ranges(schema::Txn::Reader txn, RangeQueries& queries) {
  for (const auto compare : txn.getCompares()) {
    // Reading one key more than the operand decides the comparison.
    if (compare.isCount()) {
      add_range(compare.getCount().getRange(), compare.getCount().getCount() + 1, queries);
    }
    if (compare.hasEach()) add_range(compare.getEach(), 0, queries);
  }
  for (const auto branch : {txn.getThen(), txn.getElse()}) {
    for (const auto operation : branch) {
      if (operation.isGet()) add_get(operation.getGet(), queries);
      if (operation.isPut()) add_put(operation.getPut(), queries);
      if (operation.isDelete()) add_range(operation.getDelete().getRange(), 0, queries);
      if (operation.isTxn()) add_ranges(operation.getTxn(), queries);
    }
  }
}

RangeQueries ranges_of(schema::Write::Reader write) {
  RangeQueries queries;
  if (write.isPut()) add_put(write.getPut(), queries);
  if (write.isDelete()) add_range(write.getDelete().getRange(), 0, queries);
  if (write.isTxn()) add_ranges(write.getTxn(), queries);
  return queries;
}

}  // namespace

bool reads_stored_data(schema::Write::Reader write) {
  if (write.isTree()) return write.getTree().size() >= kBulkRecords;
  return !ranges_of(write).empty();
}

bool may_be_bulk(schema::Write::Reader write) {
  return write.isLeaseRevoke() || reads_stored_data(write);
}

std::size_t estimate_records(const State& state, schema::Write::Reader write, std::size_t max) {
  if (write.isLeaseRevoke()) {
    const auto lease = state.lease_without_locks(LeaseId(write.getLeaseRevoke()));
    return lease ? std::min<std::size_t>(lease->attached_keys, max) : 0;
  }
  if (write.isTree()) return write.getTree().size();
  std::size_t records = 0;
  for (RangeQuery& query : ranges_of(write)) {
    if (records >= max) break;
    query.scan_max = max - records;
    const auto found = state.range(query);
    if (!found) continue;
    records += 1 + found->scanned;
    records += found->value_bytes / limits::kKiB;
  }
  return records;
}

Status check_deletes_ahead(const State& state, std::span<const schema::Write::Reader> writes) {
  if (state.removals().empty()) return Status::success();
  std::vector<Access> accesses;
  for (const auto write : writes) list_accesses(write, accesses);
  std::size_t bytes = 0;
  for (const Access& access : accesses) {
    if (access.writes_one_key()) bytes += state.bytes_deleted_ahead(access.range.begin);
    if (bytes <= limits::kWriteBytesMax) continue;
    Error error = make_error(ErrorCode::kOverloaded,
                             "a large delete has yet to reach the keys of this request; try again");
    error.retry_after = milliseconds(100);
    return error;
  }
  return Status::success();
}

}  // namespace coord::service
