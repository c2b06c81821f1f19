// Passes the events of the state and the node to the service's components. Both need their observer
// when they are constructed, and the service needs them, so it is attached later.
//
// Loop thread.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "service/api/context.h"
#include "service/api/tree/hub.h"

namespace coord::service {

class ServiceObserver : public StateObserver, public raft::NodeObserver {
 public:
  // Must be called once, before any entry is applied.
  void attach(Context& api) { api_ = &api; }

  void on_changes(Revision revision, std::span<const Change> changes) override {
    api_->watches.on_changes(revision, changes);
  }
  void before_write(Table table, std::string_view key,
                    std::optional<std::string_view> record) override {
    api_->prefix_quotas.before_write(table, key, record);
  }
  void on_lease_granted(LeaseId lease, milliseconds ttl) override {
    api_->leases.on_lease_granted(lease, ttl);
    api_->lost_holds.on_lease_granted(lease);
  }
  void on_lease_renewed(LeaseId lease) override {
    api_->leases.on_lease_renewed(lease);
    api_->lost_holds.on_lease_renewed(lease);
  }
  void before_loss(const Loss& loss) override {
    api_->lost_holds.before_loss(loss);
    api_->hold_history.before_loss(loss);
  }
  void before_unlisted_end(const LockName& name, const LockHolder& holder) override {
    api_->hold_history.before_unlisted_end(name, holder);
  }
  void on_lease_ended(LeaseId lease) override {
    api_->leases.on_lease_ended(lease);
    api_->lost_holds.on_lease_ended(lease);
    api_->tree->on_lease_ended(lease);
  }
  void on_node_events(Revision revision, std::span<const NodeEvent> events) override {
    api_->tree->on_node_events(revision, events);
  }
  void before_tree_write(LeaseId session, Sequence sequence) override {
    api_->tree->before_tree_write(session, sequence);
  }
  void on_session_attached(LeaseId session, Sequence first) override {
    api_->tree->on_session_attached(session, first);
  }
  void on_lock_changed(const LockName& name, LeaseId lease) override {
    api_->locks.on_changed(name, lease);
  }
  void on_assignment_changed(std::string_view group, LeaseId lease) override {
    api_->locks.on_changed(std::string(group), lease);
  }
  void on_member_published(const MemberRecord&) override {}
  void on_compacted(Revision oldest_kept) override { api_->compactor.on_compacted(oldest_kept); }
  void on_reloaded() override { api_->on_reloaded(); }
  void on_fact(const raft::Fact& fact) override { api_->on_fact(fact); }

 private:
  Context* api_ = nullptr;
};

}  // namespace coord::service
