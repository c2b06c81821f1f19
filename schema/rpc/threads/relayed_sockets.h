// The work of one I/O thread: owns the sockets that the main loop has handed over, and relays their
// plain bytes. Each is an ordinary Stream on this thread's own Loop. That thread only.
#pragma once

#include <kj/async.h>

#include <deque>
#include <memory>
#include <unordered_map>

#include "schema/rpc/loop.h"
#include "schema/rpc/threads/messages.h"

namespace coord::rpc {

class RelayedSockets final {
 public:
  using Orders = relay::Outbox<relay::Order>::Batch;
  using Reports = relay::Outbox<relay::Report>;

  RelayedSockets(Loop& loop, Reports::Post post);
  // Sends the output that the kernel takes, and closes the sockets.
  ~RelayedSockets() noexcept;
  RelayedSockets(const RelayedSockets&) = delete;

  void carry_out(Orders& orders);

 private:
  class Socket;

  void mark();
  // Returns the bytes that it has passed to the socket.
  std::size_t send(relay::Id id, Socket& socket);
  void send_bulk(std::size_t bytes_max);
  void end_turn();

  Loop& loop_;
  Reports reports_;
  std::unordered_map<relay::Id, std::unique_ptr<Socket>> sockets_;
  std::deque<relay::Id> bulk_;  // the sockets whose large output waits behind all small output
  kj::Promise<void> polling_ = nullptr;
  bool is_mark_due_ = false;
};

}  // namespace coord::rpc
