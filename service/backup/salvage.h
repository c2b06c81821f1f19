// Makes a damaged state consistent again, by dropping what depends on its lost records.
//
//   lost                             also dropped
//   anything                         the history, which a restore drops anyway
//   a large value                    its key; no older value takes its place
//   a lease                          its keys and ephemeral nodes
//   a lease, a claim or a lock       all locks and elections
//   a lease or a session's reply     the replies of all sessions
//   a node's data                    the node, unless it has children
//   a node's record, with its ACL    the nodes below it
//   a role                           its users, because it may have denied them something
//   the last administrator           access control; the members then wait for first-admin
#pragma once

#include <string>
#include <vector>

#include "service/store/state_view.h"

namespace coord::service {

// Call after StateView::skip_damage(). Returns one line for each loss of current data. Throws
// DatabaseFailure if the record with the state's revision is lost.
std::vector<std::string> salvage(StateView& state);

}  // namespace coord::service
