// Joining a cluster that added this member's address before the member ran (join-peers).
//
// Loop thread.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include "raft/transport/transport.h"
#include "service/directory/data_directory.h"
#include "service/tls/member_tls.h"

namespace coord::service {

// What a member that has no data directory yet needs to talk to its peers.
struct PeerPort {
  kj::ConnectionReceiver& receiver;
  MemberTls& tls;
  kj::Timer& timer;
};

// Answers Peer.identify as the empty member `identity`, and refuses every handshake, until the
// promise is dropped.
kj::Promise<void> answer_probes(PeerPort port, const ServerConfig& config,
                                const Identity& identity);

// Asks the peers in `config.join_peers` until their leader grants the place (claim_place() in
// api/admin/reconfigure.h). The place is lost unless the caller stores the result. Errors:
// kMemberNotFound, kMemberExists, kUnsupported, and kUnreachable after `patience` without a
// decision.
rpc::Task<Result<Identity>> take_reserved_place(PeerPort port, const ServerConfig& config,
                                                Incarnation incarnation,
                                                kj::Duration patience = 60 * kj::SECONDS);

}  // namespace coord::service
