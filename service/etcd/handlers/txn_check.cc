// The checks of a transaction that need no state.
#include <algorithm>
#include <cstddef>
#include <iterator>
#include <map>
#include <set>
#include <string_view>

#include "schema/limits.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers/kv_operations.h"
#include "service/etcd/handlers/txn.h"

namespace coord::service::etcd {

namespace {

constexpr KnownError kDuplicateKey{Code::kInvalidArgument,
                                   "etcdserver: duplicate key given in txn request"};

// Checks each operation by itself, and their number.
class OperationChecker {
 public:
  CallStatus check_txn(const pb::TxnRequest& txn, std::size_t list_max, std::size_t depth) {
    const auto longest = static_cast<std::size_t>(
        std::max({txn.compare_size(), txn.success_size(), txn.failure_size()}));
    total_ +=
        static_cast<std::size_t>(txn.compare_size() + txn.success_size() + txn.failure_size());
    if (longest > list_max || total_ > limits::kConfigurableTransactionOperationsMax ||
        depth > limits::kEtcdTransactionDepthMax) {
      return kTooManyOperations;
    }
    for (const pb::Compare& compare : txn.compare()) {
      if (compare.key().empty()) return kEmptyKey;
    }
    for (const Branch* branch : {&txn.success(), &txn.failure()}) {
      for (const pb::Operation& operation : *branch) {
        CallStatus status = check_operation(operation, list_max - longest, depth);
        if (!status.ok()) return status;
      }
    }
    return {};
  }

 private:
  CallStatus check_operation(const pb::Operation& operation, std::size_t list_max,
                             std::size_t depth) {
    switch (operation.kind_case()) {
      case pb::Operation::kRequestRange:
        return check(operation.request_range());
      case pb::Operation::kRequestPut:
        return check(operation.request_put());
      case pb::Operation::kRequestDeleteRange:
        return check(operation.request_delete_range());
      case pb::Operation::kRequestTxn:
        return check_txn(operation.request_txn(), list_max, depth + 1);
      case pb::Operation::KIND_NOT_SET:
        break;
    }
    return {Code::kInvalidArgument, "etcdserver: key not found"};
  }

  std::size_t total_ = 0;
};

// The keys that a branch may put or delete. Holds views.
struct WrittenKeys {
  std::set<std::string_view> put = {};
  std::set<std::string_view> deleted = {};
  std::map<std::string_view, std::string_view> deleted_ranges = {};  // begin to end; disjoint

  bool conflicts_with_put(std::string_view key) const {
    const auto after = deleted_ranges.upper_bound(key);
    return put.contains(key) || deleted.contains(key) ||
           (after != deleted_ranges.begin() && key < std::prev(after)->second);
  }

  void add_deleted_range(std::string_view begin, std::string_view end) {
    if (end <= begin) return;
    auto overlapping = deleted_ranges.upper_bound(begin);
    if (overlapping != deleted_ranges.begin() && begin <= std::prev(overlapping)->second) {
      begin = (--overlapping)->first;
    }
    while (overlapping != deleted_ranges.end() && overlapping->first <= end) {
      end = std::max(end, overlapping->second);
      overlapping = deleted_ranges.erase(overlapping);
    }
    deleted_ranges[begin] = end;
  }

  void add(const WrittenKeys& other) {
    put.insert(other.put.begin(), other.put.end());
    deleted.insert(other.deleted.begin(), other.deleted.end());
    for (const auto& [begin, end] : other.deleted_ranges) add_deleted_range(begin, end);
  }
};

// False if the branch may put a key twice, or put and delete it. As in etcd, two cases pass: a
// delete without an end, and a nested delete of what an earlier nested transaction puts. Programs
// that use them work there, and the operations simply apply in order.
bool collect_writes(const Branch& branch, WrittenKeys& written) {
  for (const pb::Operation& operation : branch) {
    if (!operation.has_request_delete_range()) continue;
    const Keys keys = Keys::of(operation.request_delete_range());
    if (keys.is_single()) written.deleted.insert(keys.key);
    written.add_deleted_range(keys.key, keys.range_end);
  }
  for (const pb::Operation& operation : branch) {
    if (!operation.has_request_txn()) continue;
    // Only one of the two branches runs, so they do not conflict with each other.
    WrittenKeys either;
    WrittenKeys other;
    if (!collect_writes(operation.request_txn().success(), either)) return false;
    if (!collect_writes(operation.request_txn().failure(), other)) return false;
    either.add(other);
    for (const std::string_view key : either.put) {
      if (written.conflicts_with_put(key)) return false;
    }
    written.add(either);
  }
  for (const pb::Operation& operation : branch) {
    if (!operation.has_request_put()) continue;
    if (written.conflicts_with_put(operation.request_put().key())) return false;
    written.put.insert(operation.request_put().key());
  }
  return true;
}

}  // namespace

CallStatus check(const pb::TxnRequest& request, std::size_t list_max) {
  if (CallStatus status = OperationChecker().check_txn(request, list_max, 1); !status.ok()) {
    return status;
  }
  for (const Branch* branch : {&request.success(), &request.failure()}) {
    const bool is_simple = branch->size() == 1 && !branch->begin()->has_request_txn();
    WrittenKeys written;
    if (!is_simple && !collect_writes(*branch, written)) return kDuplicateKey;
  }
  return {};
}

}  // namespace coord::service::etcd
