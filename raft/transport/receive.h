// Decodes and validates messages from a peer, whether they arrive in its calls or in the results of
// ours, and passes them to the handler one by one.
#pragma once

#include "raft/base/result.h"
#include "raft/transport/transport.h"
#include "schema/peer.capnp.h"

namespace coord::raft {

// Stops at the first invalid message; the earlier ones have been delivered.
Status receive_all(capnp::List<schema::Message>::Reader messages, MemberId from,
                   const TransportOptions& options, const Transport::Handlers& handlers);

}  // namespace coord::raft
