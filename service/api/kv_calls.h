// Writes and reads, whoever they come from: a client, or another member on behalf of its client.
#pragma once

#include <capnp/capability.h>

#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"
#include "service/api/context.h"
#include "service/api/passing.h"

namespace coord::service {

using WriteCall = capnp::CallContext<schema::Kv::WriteParams, schema::Kv::WriteResults>;
using ReadCall = capnp::CallContext<schema::Kv::ReadParams, schema::Kv::ReadResults>;

using HistoryCall = capnp::CallContext<schema::Kv::HistoryParams, schema::Kv::HistoryResults>;
using RevisionAtCall =
    capnp::CallContext<schema::Kv::RevisionAtParams, schema::Kv::RevisionAtResults>;

rpc::Task<void> serve_write(Context& api, Flow& flow, WriteCall call, Forwarding forwarding);
rpc::Task<void> serve_read(Context& api, Flow& flow, ReadCall call);
// history_calls.cc
rpc::Task<void> serve_history(Context& api, Flow& flow, HistoryCall call);
rpc::Task<void> serve_revision_at(Context& api, RevisionAtCall call);

}  // namespace coord::service
