// etcd's transactions. Those that may write go through the log, and the others are reads.
#pragma once

#include <cstddef>

#include "schema/rpc/task.h"
#include "service/etcd/call.h"
#include "service/etcd/handlers/range.h"

namespace coord::service::etcd {

using Branch = google::protobuf::RepeatedPtrField<pb::Operation>;

// The handler of KV.Txn.
rpc::Task<CallStatus> serve_txn(Call& call);

// The errors that etcd reports before it looks at the store, in its order. `list_max` limits the
// longest of a transaction's three lists; a nested transaction has what is left of it.
CallStatus check(const pb::TxnRequest& request, std::size_t list_max);

bool is_read_only(const pb::TxnRequest& request);
// The request must be valid and read-only.
rpc::Task<CallStatus> read_txn(Call& call, const pb::TxnRequest& request, pb::TxnResponse& response,
                               Delivery delivery);

}  // namespace coord::service::etcd
