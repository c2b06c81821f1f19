#include "service/api/direct_endpoint.h"

#include <utility>

#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/tree/hub.h"
#include "service/api/writes/releases.h"
#include "service/state/locks/jobs.h"

namespace coord::service {

const Clock& DirectEndpoint::clock() const {
  return api_.deps.clock;
}

schema::Coord::Client DirectEndpoint::connect(ClientPeer peer) {
  return api_.client_capability(std::move(peer));
}

kj::Promise<void> DirectEndpoint::list_connection(ClientPeer& peer) {
  return api_.activity->list(peer);
}

bool DirectEndpoint::has_leader() const {
  return !api_.deps.node.leader().is_zero();
}

kj::Promise<void> DirectEndpoint::leader_changed() {
  return api_.leader.changed();
}

std::optional<Term> DirectEndpoint::term_with_fit_followers() const {
  if (!api_.leader.is_local() || !api_.succession.others_are_fit()) return std::nullopt;
  return api_.deps.node.term();
}

void DirectEndpoint::fill_header(schema::Header::Builder header) const {
  api_.fill(header);
}

bool DirectEndpoint::sends_clients_away() const {
  return api_.drain.sends_clients_away();
}

kj::Promise<void> DirectEndpoint::streams_must_end() {
  return api_.drain.streams_must_end();
}

std::shared_ptr<TreeFeed> DirectEndpoint::open_tree() {
  return api_.tree->open();
}

TreeCounts DirectEndpoint::tree_counts() const {
  return api_.tree->counts();
}

bool DirectEndpoint::has_jobs() const {
  return !api_.deps.state.jobs().all().empty();
}

schema::WatchSink::Client DirectEndpoint::direct_sink(kj::Own<DirectSink> sink) {
  return api_.watches.direct_sink(kj::mv(sink));
}

kj::Promise<SharedWatches*> DirectEndpoint::shared_watches(schema::Watch::Client& shared) {
  return api_.watches.shared_watches(shared);
}

bool DirectEndpoint::only_waits(LeaseId lease, Revision revision) const {
  return api_.deps.state.revision() >= revision && api_.deps.state.lease_only_waits(lease);
}

kj::Promise<bool> DirectEndpoint::is_queued(schema::Write::Reader acquire) {
  return is_queued_acquire(api_, acquire);
}

bool DirectEndpoint::is_release(schema::Write::Reader write) const {
  return has_form_of_release(write);
}

std::uint64_t DirectEndpoint::own_rate(std::string_view client) const {
  return api_.client_quotas.own_rate(client);
}

}  // namespace coord::service
