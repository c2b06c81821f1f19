// Adapters that break construction cycles. The state and the node need their observers and their
// transport when they are constructed, but those components need the state and the node. So the
// adapters are created first and attached later.
//
// Loop thread.
#pragma once

#include <functional>
#include <utility>
#include <vector>
#include "raft/node/node.h"
#include "raft/transport/transport.h"
#include "service/api/observer.h"
#include "service/membership/local_membership.h"
#include "service/server/key_counter.h"
#include "service/state/state.h"

namespace coord::service {

// Also notifies the server's own components.
class Observers : public ServiceObserver {
 public:
  void attach(Context& api, LocalMembership& place, KeyCounter& keys) {
    ServiceObserver::attach(api);
    membership_ = &place;
    keys_ = &keys;
  }

  void on_changes(Revision revision, std::span<const Change> changes) override {
    ServiceObserver::on_changes(revision, changes);
    keys_->on_changes(changes);
  }
  void on_reloaded() override {
    ServiceObserver::on_reloaded();
    keys_->on_reloaded();
  }
  void on_fact(const raft::Fact& fact) override {
    membership_->on_fact(fact);
    ServiceObserver::on_fact(fact);
  }

 private:
  LocalMembership* membership_ = nullptr;
  KeyCounter* keys_ = nullptr;
};

// Sends the node's messages through the transport.
class TransportLinks final : public raft::PeerLinks {
 public:
  explicit TransportLinks(const LocalMembership& membership) : membership_(membership) {}

  void attach(raft::Transport& transport, Context& api) {
    transport_ = &transport;
    api_ = &api;
  }
  void detach() { transport_ = nullptr; }
  // Drops messages, which Raft tolerates, while there is no transport (during shutdown).
  void send(std::vector<raft::Message> messages) override {
    if (transport_ == nullptr) return;
    api_->drain.withhold_campaign(messages);
    api_->levels.filter_outgoing(messages);
    // The core is built before a first start settles the id, so it knows only the origin.
    for (raft::Message& message : messages) message.cluster = membership_.cluster();
    transport_->send(std::move(messages));
  }

 private:
  const LocalMembership& membership_;
  raft::Transport* transport_ = nullptr;
  Context* api_ = nullptr;
};

}  // namespace coord::service
