// Resumable watches. Each is a coroutine that keeps a watch open on some member and tracks exactly
// which events it has delivered.
//
// The position is (first incomplete revision, number of its events delivered). All members order
// the events of a revision identically, so a watch reopened at that revision skips that many events
// and continues. I/O thread.
#pragma once

#include <kj/async.h>

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "client/lib/callbacks.h"
#include "client/lib/routing/directory.h"
#include "client/lib/routing/environment.h"
#include "coord/async.h"
#include "coord/watch.h"

namespace coord::internal {

// The last reference may be dropped on any thread, so a watch that has ended holds no KJ object.
class LiveWatch final {
 public:
  LiveWatch(std::vector<KeyRange> ranges, WatchOptions options, WatchCallback callback)
      : ranges_(std::move(ranges)),
        options_(std::move(options)),
        push_(std::move(callback), name_of(ranges_)),
        next_(options_.from),
        list_pending_(options_.list) {}
  ~LiveWatch() noexcept {}

  const std::vector<KeyRange>& ranges() const { return ranges_; }
  const WatchOptions& options() const { return options_; }

  // Where to resume.
  Revision next_revision() const { return next_; }
  bool list_pending() const { return list_pending_; }
  // True if a member, not just the caller, has confirmed that all earlier revisions exist.
  bool position_is_known() const { return accepted_ || next_ != options_.from; }

  // Starts a subscription to one member, from the current position.
  void begin_generation();
  // Ends that subscription and fulfills its pending wait_for_space() promises.
  void end_generation();
  // Records that a member accepted the watch from `start`. Only the first member decides what "from
  // now" means; otherwise a resumed watch would miss the events in between.
  void set_start(Revision start);
  void on_listed(std::vector<KeyValue> listed);
  void on_list_end(Revision revision);
  // Takes whole revisions, unless `partial`: then more events of the last revision follow.
  void on_events(std::vector<WatchEvent> events, bool partial);
  void on_progress(Revision revision);
  // Ends the watch. The consumer receives the error after any buffered updates.
  void end(Error error);
  bool ended() const { return error_.has_value(); }
  // Optional. Gets true while a subscription has caught up with its member, and false at its end.
  std::function<void(bool)> on_current;
  void report_current(bool current) {
    if (on_current && !ended()) on_current(current);
  }

  // Backpressure: full() when the buffer exceeds its limit; wait_for_space() resolves at half the
  // limit.
  bool full() const;
  kj::Promise<void> wait_for_space();
  // True while the member is waiting for wait_for_space().
  bool is_blocking_sender() const { return !space_waiters_.empty(); }

  // Requests the next update. At most one pull can be pending.
  void pull(CompletionPtr<Result<WatchUpdate>> completion);
  bool pulling() const { return puller_ != nullptr; }
  // Fails the pending pull. The watch continues.
  void fail_pull(Error error);
  // Identifies the pending pull, so that a timeout cannot fail a later one.
  std::uint64_t pull_number() const { return pull_number_; }

  // Any thread. Stops further callbacks: see WatchPush::close().
  void disable_callbacks() { push_.close(); }

 private:
  static std::string name_of(const std::vector<KeyRange>& ranges);
  void enqueue(WatchUpdate update, std::size_t bytes);
  void deliver();

  const std::vector<KeyRange> ranges_;
  const WatchOptions options_;
  WatchPush push_;

  // The position.
  Revision next_;
  std::size_t delivered_of_next_ = 0;
  bool accepted_ = false;  // by some member
  bool list_pending_;
  // Per subscription: whether the list has begun, and how many events of `seen_revision_` arrived.
  bool list_begun_ = false;
  Revision seen_revision_;
  std::size_t seen_ = 0;

  std::deque<std::pair<WatchUpdate, std::size_t>> ready_;
  std::size_t ready_bytes_ = 0;
  std::optional<Error> error_;
  bool error_delivered_ = false;
  CompletionPtr<Result<WatchUpdate>> puller_;
  std::uint64_t pull_number_ = 0;
  std::vector<kj::Own<kj::PromiseFulfiller<void>>> space_waiters_;
};

class Watches final : private kj::TaskSet::ErrorHandler {
 public:
  // A new watch fails if members refuse it as overloaded for `options.timeout`. A running one
  // waits as long for a new password or certificate in its file.
  Watches(Environment& environment, Directory& directory, const ClientOptions& options)
      : environment_(environment),
        directory_(directory),
        timeout_(options.timeout),
        has_password_file_(!options.password_file.empty()),
        tasks_(*this) {}
  ~Watches() { close(); }

  void open(std::shared_ptr<LiveWatch> watch);
  void cancel(LiveWatch& watch);
  void next(std::shared_ptr<LiveWatch> watch, std::optional<milliseconds> timeout,
            CompletionPtr<Result<WatchUpdate>> completion);
  void close();
  // Stops the callbacks of all watches.
  void disable_callbacks();

 private:
  struct Open {
    std::shared_ptr<LiveWatch> watch;
    kj::Own<kj::PromiseFulfiller<void>> stopper;  // cancels the watch's coroutine
  };
  struct Subscription;
  struct Group;
  class SharedSink;

  rpc::Task<void> run(std::shared_ptr<LiveWatch> watch);
  // Runs one subscription to one member. Returns false if it failed, so that the caller backs off.
  // Sets `overload` if the member refused it with kOverloaded.
  rpc::Task<bool> serve(std::shared_ptr<LiveWatch> watch, std::shared_ptr<Connection> connection,
                        std::optional<Error>& overload);
  // The error with which the member refused the group's shared sink, if it did.
  rpc::Task<std::optional<Error>> refusal_of(std::shared_ptr<Group> group);
  std::shared_ptr<Group> group_of(const std::shared_ptr<Connection>& connection);
  rpc::Task<void> time_out(std::shared_ptr<LiveWatch> watch, std::uint64_t pull,
                           milliseconds timeout);
  void taskFailed(kj::Exception&& exception) override;

  Environment& environment_;
  Directory& directory_;
  const milliseconds timeout_;
  const bool has_password_file_;
  std::vector<Open> open_;
  std::vector<std::shared_ptr<Group>> groups_;  // one for each connection that has had watches
  kj::TaskSet tasks_;
};

}  // namespace coord::internal
