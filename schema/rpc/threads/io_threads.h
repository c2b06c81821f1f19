// Threads that own clients' sockets and TLS, and relay plain bytes to the Streams of the main loop.
// schema/README.md has the rules.
//
// Main loop only. That Loop must outlive this object, which must outlive the streams that it took.
#pragma once

#include <kj/async-io.h>

#include <cstddef>
#include <cstdint>
#include <ctime>
#include <future>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <unordered_map>
#include <vector>

#include "raft/base/types.h"
#include "schema/rpc/loop.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "schema/rpc/threads/messages.h"

namespace coord::rpc {

class RelayedSockets;
class Stream;

// The main loop's view of one thread.
class IoThread final {
 public:
  // A thread that has connections must answer a mark this often.
  static constexpr Duration kMarkInterval = milliseconds(250);
  // After a stall, its backlog gets as long as the stall has lasted, up to this.
  static constexpr Duration kCatchUpMax = seconds(2);

  IoThread(Loop& main, std::string name);
  // Waits until the thread has carried out all orders.
  ~IoThread() noexcept;
  IoThread(const IoThread&) = delete;

  // For Stream, which gets the connection's reports until it calls close().
  relay::Id adopt(Stream& stream, relay::Socket socket);
  void order(relay::Id id, relay::Order order) { orders_.push(id, std::move(order)); }
  void close(relay::Id id, relay::Close how);
  // Whether input may be waiting at the thread, because it or the main loop has stalled.
  bool is_behind() const;

  const std::string& name() const { return name_; }
  std::size_t connections() const { return streams_.size(); }
  // The processor time that it has used.
  Duration busy() const;
  // For how long it has been silent although it owes a mark.
  Duration stall() const;
  // For tests.
  Loop& loop() { return *loop_; }

 private:
  friend class IoThreads;
  using Reports = relay::Outbox<relay::Report>::Batch;

  void run(const std::weak_ptr<IoThread*>& self, std::promise<void> started);
  void receive(Reports& reports);
  void mark();
  Task<void> await_input();
  Task<void> abandon_streams();

  Loop& main_;
  const std::string name_;
  // Both belong to the thread, and are set before the constructor returns.
  Loop* loop_ = nullptr;
  RelayedSockets* sockets_ = nullptr;
  relay::Outbox<relay::Order> orders_;

  relay::Id last_id_ = 0;
  std::unordered_map<relay::Id, Stream*> streams_;
  std::size_t unclosed_ = 0;  // the descriptors of former streams

  std::optional<Instant> marked_at_;  // of the one mark that is under way
  std::uint64_t marks_returned_ = 0;
  Broadcast marked_;
  Instant heard_at_;  // the last report, or the end of a time without connections
  Instant caught_up_at_;
  std::optional<Task<void>> abandoning_;

  const std::shared_ptr<IoThread*> self_ = std::make_shared<IoThread*>(this);  // for weak_ptr
  std::thread thread_;
  clockid_t processor_clock_ = {};
};

class IoThreads final {
 public:
  IoThreads(Loop& main, std::size_t count);
  ~IoThreads() noexcept;
  IoThreads(const IoThreads&) = delete;

  // Moves the stream's socket to the working thread with the fewest connections, for good. False if
  // it stays on the main loop.
  bool take(kj::AsyncIoStream& stream);

  // The fence: resolves once every thread has relayed the input that its sockets hold now. A thread
  // that has stalled also gets time for its backlog.
  Task<void> await_input();
  // The longest IoThread::stall().
  Duration stall() const;
  // Ends the connections of the threads that are stalled, over the next turns. Their input is lost,
  // so the fence no longer protects it.
  void abandon_stalled();
  // The descriptors of destroyed streams that the threads have yet to close.
  std::size_t unclosed() const;

  const std::vector<std::unique_ptr<IoThread>>& all() const { return threads_; }

 private:
  Task<void> keep_marking();

  Loop& main_;
  std::vector<std::unique_ptr<IoThread>> threads_;
  Task<void> marking_;
};

}  // namespace coord::rpc
