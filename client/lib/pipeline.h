// Pipeline: batches, sends and retries requests. The requests of one loop turn are sent together,
// and several batches can be in flight at once.
//
// There is one pipeline each for writes, linearizable reads, and reads that any member can serve. A
// request is in exactly one place: the queue, or a batch in flight. I/O thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <cstdint>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "client/lib/request.h"
#include "client/lib/routing/directory.h"
#include "raft/base/backoff.h"

namespace coord::internal {

// Deadlines of outstanding requests. Requests with equal timeouts expire in arrival order, so one
// FIFO list per timeout avoids sorting.
class Deadlines final : private kj::TaskSet::ErrorHandler {
 public:
  explicit Deadlines(Environment& environment) : environment_(environment), tasks_(*this) {}

  // Calls request.pipeline->expire(request) at request.deadline, unless it is removed first.
  void add(Request& request, milliseconds timeout);
  void remove(Request& request);

 private:
  using TimeoutList = List<Request, &Request::deadline_hook>;

  void arm();
  void expire_due();
  void taskFailed(kj::Exception&& exception) override;

  Environment& environment_;
  std::map<milliseconds, TimeoutList> lists_;
  // The timer fires no later than this; Instant::max() if it is not armed.
  Instant armed_ = Instant::max();
  kj::TaskSet tasks_;
};

// One RPC in flight. The slots of requests that have since expired are null.
struct Batch {
  std::shared_ptr<Connection> connection;
  std::vector<Request*> requests;
  std::size_t bytes = 0;
  Instant sent;
  Instant next_probe = {};  // earliest time to probe its member again
};

class Pipeline : private kj::TaskSet::ErrorHandler {
 public:
  struct Parts {
    Environment& environment;
    Directory& directory;
    Deadlines& deadlines;
    milliseconds timeout;  // default for requests without one
    // Schedules flush() for the end of this turn.
    std::function<void()> schedule;
  };

  Pipeline(Parts parts, Route route);
  virtual ~Pipeline();
  Pipeline(const Pipeline&) = delete;
  Pipeline& operator=(const Pipeline&) = delete;

  // Queues the request for the next flush().
  void submit(std::unique_ptr<Request> request);
  void flush();
  // Fails a request whose deadline has passed. Called by Deadlines.
  void expire(Request& request);
  // Reports the connection of an overdue batch to Directory::suspect().
  void check_batches(Instant now);
  bool idle() const { return queue_.empty() && batches_.empty(); }
  // Completes everything with kCancelled.
  void close();

 protected:
  using Queue = List<Request, &Request::queue_hook>;

  // Moves as many requests as fit in one RPC from the front of the queue into the batch; none if
  // they cannot be sent yet.
  virtual void gather(Batch& batch) = 0;
  virtual void send(Batch& batch) = 0;
  // Whether the request can be resent even though an earlier attempt may have arrived.
  virtual bool repeatable(const Request& request) const = 0;
  // The outcome of a request that was sent but got no response.
  virtual Outcome outcome_in_doubt() const = 0;
  // Called just before the request is completed.
  virtual void on_finished(Request&) {}
  // Called when an attempt fails. Returns true to requeue the request immediately.
  virtual bool try_recover(Request&, const Error&) { return false; }
  // The reason why the request could not be sent, if known.
  virtual std::optional<Error> blocking_error(const Request&) const { return std::nullopt; }

  Queue& queue() { return queue_; }
  void take(Batch& batch);
  Instant now() const { return parts_.environment.clock(); }
  void schedule() { parts_.schedule(); }
  // The server's deadline. It is shorter than the requests' own, so that the server's error, which
  // has a definite outcome, arrives before they expire here with an unknown one.
  std::uint32_t deadline_ms(const Batch& batch) const;
  void run(Batch& batch, kj::Promise<void> call);

  // For send()'s continuation. Takes a request out of its batch; null if it has expired. Then pass
  // it to answered(), attempt_failed(), requeue() or finish().
  std::unique_ptr<Request> detach(Batch& batch, std::size_t place);
  void answered(Request& request);
  void note_header(const Batch& batch, schema::Header::Reader header);
  void attempt_failed(std::unique_ptr<Request> request, Batch& batch, Error error);
  void requeue(std::unique_ptr<Request> request);
  void finish(std::unique_ptr<Request> request, Error error);

 private:
  void on_lost(Batch& batch, const kj::Exception& exception);
  void end(Batch& batch);
  void pause(Duration at_least);
  std::size_t batches_max() const;
  void settle(Request& request);
  void cancel(Request& request);
  void taskFailed(kj::Exception&& exception) override;

  Parts parts_;
  const Route route_;
  Queue queue_;
  std::list<Batch> batches_;
  std::uint64_t next_number_ = 1;
  // Set during the backoff after a transient error. Cleared by the timer, not by reading the clock,
  // which runs slightly ahead of the timer.
  bool paused_ = false;
  // The error that caused the pause, if a member was overloaded. It explains the timeouts of the
  // requests that were never sent.
  std::optional<Error> overload_;
  // Until then only one batch is in flight, so that none can overtake a refused one.
  Instant serial_until_{};
  Backoff backoff_;
  kj::TaskSet tasks_;
};

}  // namespace coord::internal
