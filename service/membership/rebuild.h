// coordd --rebuild: restores a member with unusable data from the others, keeping its name and
// addresses.
//
// The member may have lost votes and acknowledged entries, so it must not continue under its old
// id (Raft §3.8, first_start.h, raft/core/old_copies.cc). The old id is removed from the
// cluster first, so that nothing depends on it any more. Then the member joins like any new one:
// with a new id, and as a learner until it has caught up.
//
//   on disk when interrupted                  a start without --rebuild then
//   the old directory                         behaves as before
//   the same, but its id was removed          reports the removal and suggests --rebuild
//   `rebuild` (the plan), old files partly    reports an interrupted rebuild
//   `rebuild` and the new identity            resumes the rebuild
//   `rebuild` deleted                         is a normal start
//
// Running --rebuild again completes the rebuild from any of these states.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include "raft/base/result.h"
#include "service/directory/data_directory.h"
#include "service/membership/join.h"
#include "service/settings/config.h"
#include "service/tls/member_tls.h"

namespace coord::service {

// Performs the steps up to writing the new identity, running the loop while it waits. The old id is
// removed only after the checks that the later steps can succeed, for which the cluster dials
// `peer_port`. Errors, none of which loses data: kInUse (the member is running), kUnreachable,
// kNoQuorum (the others are no majority), kInvalidArgument (no other member is known),
// kWrongCluster, kWrongMember, kMemberExists, kIo.
[[nodiscard]] Status begin_rebuild(Dialer dialer, const ServerConfig& config,
                                   kj::ConnectionReceiver& peer_port, MemberTls& tls);

// Performs the remaining steps while the member runs on `data`. Does nothing if no rebuild is in
// progress. All arguments must outlive the promise.
kj::Promise<void> finish_rebuild(Dialer dialer, const ServerConfig& config, DataDirectory& data);

}  // namespace coord::service
