// The node's way to the other members: made before the transport, which needs the node.
#pragma once

#include <functional>
#include <utility>
#include <vector>

#include "raft/node/node.h"
#include "raft/transport/transport.h"

namespace coord::service {

// Sends the node's messages through the transport.
class TransportLinks final : public raft::PeerLinks {
 public:
  explicit TransportLinks(std::function<bool()> participates)
      : participates_(std::move(participates)) {}

  void attach(raft::Transport* transport) { transport_ = transport; }
  // Drops messages, which Raft tolerates, while there is no transport (during shutdown) or while
  // this member does not take part in consensus.
  void send(std::vector<raft::Message> messages) override {
    if (transport_ != nullptr && participates_()) transport_->send(std::move(messages));
  }

 private:
  std::function<bool()> participates_;
  raft::Transport* transport_ = nullptr;
};

}  // namespace coord::service
