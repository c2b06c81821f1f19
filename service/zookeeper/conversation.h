// One client's connection, from its handshake on: batches its requests, and orders the replies and
// events. Loop thread.
//
// Five coroutines share it: receive() queues the requests, serve() answers them with one call in
// flight, monitor_waits() keeps the client connected meanwhile, send() writes, and
// Session::keep_alive renews. A request stays in the input buffer until it is answered.
#pragma once

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/frontend/connection.h"
#include "service/zookeeper/replies.h"
#include "service/zookeeper/requests.h"
#include "service/zookeeper/session.h"
#include "service/zookeeper/shared.h"

namespace coord::service::zookeeper {

class Conversation final {
 public:
  // `peer.tree` must be set.
  Conversation(Shared& shared, frontend::Connection& connection, const ClientPeer& peer);
  ~Conversation() noexcept;

  // Returns or throws when the connection must close.
  rpc::Task<void> run(Handshake asked);
  // Call when run() has ended or was cancelled.
  rpc::Task<void> log_out() { return session_.log_out(); }
  // Reads no further request. run() ends once the earlier ones are answered.
  void stop_receiving();

  bool is_open() const { return info_.session != 0; }
  std::size_t outstanding() const { return queue_.size(); }
  ConnectionInfo info() const;

 private:
  struct Queued {
    Request request;         // its body may dangle: see queued()
    std::uint64_t position;  // of the body, in the stream
    frontend::RequestQueue::Turn turn;
    bool is_checked = false;  // credentials that were served ahead of earlier requests
  };
  // The requests of one kind in a batch. A batch is a number of the first requests of the queue.
  struct Share {
    unsigned count = 0;
    std::size_t weight = 0;
  };
  struct Holding {
    explicit Holding(std::size_t weight) : call(weight) {}
    DirectTreeRead call;
    std::unique_ptr<HeldReads> reads;  // null: none of the call's reads is held
  };
  // Whether the connection goes on.
  using Served = rpc::Task<bool>;

  rpc::Task<void> receive();
  void queue_requests();
  bool wants_input() const;
  void request_turn();
  rpc::Task<void> await_turn();
  void release_input();
  Request queued(std::size_t index) const;

  rpc::Task<void> serve();
  Served await_password();
  rpc::Task<Status> authenticate(std::size_t index);
  Served serve_next();
  std::size_t next_batch() const;
  Share share_of(Request::Kind kind, std::size_t batch) const;
  void translate_reads(unsigned count, DirectTreeRead& call) const;
  std::unique_ptr<Holding> hold_reads(std::size_t& batch);
  Served serve_writes(std::size_t batch);
  Status answer_writes(Called<DirectWrite>& called, Holding* holding, std::size_t& batch);
  Served serve_reads(std::size_t batch);
  Served serve_syncs();
  Served serve_auth();
  Served serve_sasl(std::size_t index);
  Served serve_close();
  Served refuse(std::size_t batch, Error error);
  Served answer_first(Code code);

  Served prepare_replies(Revision newest);
  void queue_events(Revision up_to, std::size_t bytes_max = SIZE_MAX);
  std::int64_t advance_to(Revision revision);
  void answer_read(std::size_t index, schema::TreeReadResult::Reader result);
  std::size_t answer_syncs(std::size_t index, std::size_t batch);
  void finish(std::size_t count);
  rpc::Task<void> monitor_waits();
  bool has_waiting_request() const { return !queue_.empty() || sender_.is_waiting(); }
  void answer_pings();
  void queue_pongs();
  bool follows_ping(const Queued& request) const {
    return pings_ > 0 && first_ping_ < request.position;
  }

  rpc::Task<void> send();
  void count_sent(std::uint64_t packets);
  std::size_t unsent_bytes() const { return output_.size() + sending_bytes_; }
  void charge_output() { connection_.set_pending(output_.size() + feed_->bytes()); }

  Shared& shared_;
  frontend::Connection& connection_;
  const std::shared_ptr<TreeFeed> feed_;
  Session session_;
  ConnectionInfo info_;  // `last_zxid` never falls

  // Positions in the stream, after the handshake.
  std::uint64_t consumed_ = 0;  // where the connection's input begins
  std::uint64_t parsed_ = 0;    // where the next packet begins
  bool receiving_ = true;
  std::vector<Queued> queue_;  // received but not answered, without pings
  std::size_t pings_ = 0;      // likewise
  std::size_t reads_max_;      // for a batch; lowered while the service answers only a part
  Instant last_received_{};    // of a whole packet
  Instant batch_began_{};
  std::uint64_t first_ping_ = 0;  // where the oldest of `pings_` ends in the stream
  // The last read barrier: `parsed_` when it began, and its revision. It serves all earlier syncs.
  std::uint64_t synced_ = 0;
  Revision floor_;  // of later replies: that of the newest sync or encoded event

  std::string output_;  // not yet handed to the connection
  std::size_t sending_bytes_ = 0;
  Instant last_sent_{};

  rpc::Signal input_room_;  // wakes receive()
  rpc::Signal changed_;     // wakes serve()
  rpc::Signal has_output_;  // wakes send()
  rpc::Signal wait_began_;  // wakes monitor_waits()

  frontend::RequestQueue::Sender sender_ = connection_.make_sender("zookeeper", input_room_);
};

}  // namespace coord::service::zookeeper
