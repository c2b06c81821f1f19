// The two-party vat network for Cap'n Proto RPC over a MessageStream. It replaces the library's
// TwoPartyVatNetwork, which goes through the event loop several times for each message read or
// written. Here messages go straight to the stream and come straight from its buffer.
//
// Owned by a Connection. Loop thread only.
#pragma once

#include <capnp/message.h>
#include <capnp/rpc-twoparty.h>
#include <kj/async.h>

#include "schema/rpc/message_stream.h"

namespace coord::rpc {

class VatNetwork final : public capnp::TwoPartyVatNetworkBase {
 public:
  using Side = capnp::rpc::twoparty::Side;

  // `messages` must outlive it.
  VatNetwork(MessageStream& messages, Side side, capnp::ReaderOptions reader_options);
  ~VatNetwork() noexcept;
  VatNetwork(const VatNetwork&) = delete;

  // Resolves when the RPC system has released the connection, for any reason.
  kj::Promise<void> on_disconnect() { return disconnected_.addBranch(); }

  kj::Maybe<kj::Own<Connection>> connect(capnp::rpc::twoparty::VatId::Reader other) override;
  kj::Promise<kj::Own<Connection>> accept() override;

 private:
  class Link;
  class Outgoing;

  kj::Own<Connection> link();

  MessageStream& messages_;
  const Side side_;
  const capnp::ReaderOptions reader_options_;
  capnp::MallocMessageBuilder other_side_;
  bool accepted_ = false;
  Link* link_ = nullptr;  // owned by the RPC system; null if it has none
  kj::Own<kj::PromiseFulfiller<void>> disconnect_;
  kj::ForkedPromise<void> disconnected_;
};

}  // namespace coord::rpc
