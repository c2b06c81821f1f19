#include "client/lib/watches.h"

#include <algorithm>
#include <map>

#include "client/lib/routing/calls.h"
#include "client/lib/routing/convert.h"
#include "raft/base/backoff.h"

namespace coord::internal {
namespace {

// Default progress interval. A watch that receives nothing for several intervals is reopened on
// another member.
constexpr milliseconds kProgressDefault{2'000};
constexpr Duration kSilenceMin = seconds(1);
constexpr milliseconds kWatchOpenTimeout{2'000};
constexpr Duration kReopenPauseMin = milliseconds(5);
constexpr Duration kReopenPauseMax = milliseconds(200);
constexpr Duration kOverloadedWatchPauseMax = seconds(10);

std::vector<WatchEvent> events_of(schema::WatchBatch::Reader batch) {
  std::vector<WatchEvent> result;
  for (const auto event : batch.getEvents()) {
    WatchEvent& added = result.emplace_back();
    added.deleted = event.getDeleted();
    added.current = to_key_value(event.getCurrent());
    if (event.hasPrevious()) added.previous = to_key_value(event.getPrevious());
  }
  return result;
}

void note_answer(Directory& directory, const std::weak_ptr<Connection>& connection,
                 schema::WatchBatch::Reader batch) {
  if (const auto known = connection.lock()) directory.answered(*known, batch.getHeader());
}

}  // namespace

// One watch on one member. Shared by the sink and the coroutine that waits for the watch to end.
struct Watches::Subscription {
  std::shared_ptr<LiveWatch> watch;
  Instant last_received;
  std::optional<Error> failure = {};
  kj::Own<kj::PromiseFulfiller<void>> over = {};
  // Dropping this cancels the watch on the member.
  kj::Maybe<schema::WatchHandle::Client> handle = {};
  // The watch has moved on. Late batches must be ignored, or they would be counted together with
  // those of the new subscription.
  bool left = false;
  std::optional<Revision> behind = {};  // the member's revision at the first batch

  void take(schema::WatchBatch::Reader batch) {
    if (left) return;
    switch (batch.which()) {
      case schema::WatchBatch::LISTED: {
        std::vector<KeyValue> listed;
        for (const auto record : batch.getListed()) listed.push_back(to_key_value(record));
        watch->on_listed(std::move(listed));
        break;
      }
      case schema::WatchBatch::LIST_END:
        watch->on_list_end(Revision(batch.getListEnd()));
        break;
      case schema::WatchBatch::EVENTS:
        watch->on_events(events_of(batch), batch.getPartial());
        break;
      case schema::WatchBatch::PROGRESS:
        watch->on_progress(Revision(batch.getProgress()));
        break;
      case schema::WatchBatch::FAILURE:
        failure = to_error(batch.getFailure());
        return over->fulfill();
    }
    if (!behind.has_value()) behind = Revision(batch.getHeader().getRevision());
    if (watch->next_revision() > *behind) watch->report_current(true);
  }
  void hold(bool held) {
    KJ_IF_MAYBE (known, handle) {
      auto request = known->holdRequest();
      request.setHeld(held);
      // A failure means that the connection or the watch is gone. Both are detected elsewhere.
      request.send().ignoreResult().detach([](kj::Exception&&) {});
    }
  }
};

// The watches on one connection, which share a sink.
struct Watches::Group {
  std::weak_ptr<Connection> connection;
  std::uint64_t login = 0;  // Connection::logins(): each login has its own group
  std::map<std::uint32_t, std::shared_ptr<Subscription>> subscriptions = {};
  std::uint32_t last_number = 0;
  // Watches opened through this capability deliver to the shared sink.
  std::optional<schema::Watch::Client> service = {};
  // Resolves when the member has responded to share(): to its error, if it refused.
  std::optional<kj::ForkedPromise<std::optional<Error>>> refusal = {};
};

class Watches::SharedSink final : public schema::WatchSink::Server {
 public:
  SharedSink(std::weak_ptr<Group> group, Environment& environment, Directory& directory)
      : group_(std::move(group)), environment_(environment), directory_(directory) {}
  ~SharedSink() {
    const auto group = group_.lock();
    if (group == nullptr) return;
    for (const auto& [number, subscription] : group->subscriptions) subscription->over->fulfill();
  }

  kj::Promise<void> deliver(DeliverContext context) override {
    const auto group = group_.lock();
    if (group == nullptr) return kj::READY_NOW;
    const auto batch = context.getParams().getBatch();
    note_answer(directory_, group->connection, batch);
    for (const std::uint32_t number : batch.getWatches()) {
      const auto found = group->subscriptions.find(number);
      if (found == group->subscriptions.end()) continue;
      const std::shared_ptr<Subscription> subscription = found->second;
      subscription->last_received = environment_.clock();
      subscription->take(batch);
      const LiveWatch& watch = *subscription->watch;
      if (!subscription->left && watch.full() && !watch.is_blocking_sender()) hold(subscription);
    }
    return kj::READY_NOW;
  }

 private:
  // Pauses one watch at the member. The others on this sink continue.
  void hold(const std::shared_ptr<Subscription>& subscription) {
    subscription->hold(true);
    subscription->watch->wait_for_space()
        .then([subscription, &environment = environment_] {
          if (subscription->left) return;
          subscription->last_received = environment.clock();
          subscription->hold(false);
        })
        .detach([](kj::Exception&&) {});
  }

  const std::weak_ptr<Group> group_;
  Environment& environment_;
  Directory& directory_;
};

namespace {

Error cancelled() {
  return make_error(ErrorCode::kCancelled, "the watch was cancelled");
}

}  // namespace

void Watches::open(std::shared_ptr<LiveWatch> watch) {
  auto paf = kj::newPromiseAndFulfiller<void>();
  open_.push_back({watch, kj::mv(paf.fulfiller)});
  tasks_.add(run(watch).promise().exclusiveJoin(kj::mv(paf.promise)));
}

void Watches::cancel(LiveWatch& watch) {
  watch.end(cancelled());
  const auto found = std::ranges::find(open_, &watch, [](Open& open) { return open.watch.get(); });
  if (found == open_.end()) return;
  found->stopper->fulfill();
  open_.erase(found);
}

void Watches::close() {
  for (Open& open : std::exchange(open_, {})) {
    open.watch->end(cancelled());
    open.stopper->fulfill();
  }
}

void Watches::disable_callbacks() {
  for (const Open& open : open_) open.watch->disable_callbacks();
}

void Watches::next(std::shared_ptr<LiveWatch> watch, std::optional<milliseconds> timeout,
                   CompletionPtr<Result<WatchUpdate>> completion) {
  if (watch->pulling()) {
    return complete(std::move(completion), make_error(ErrorCode::kInvalidArgument,
                                                      "another next() of this watch is waiting"));
  }
  watch->pull(std::move(completion));
  if (watch->pulling() && timeout.has_value()) {
    tasks_.add(time_out(watch, watch->pull_number(), *timeout));
  }
}

rpc::Task<void> Watches::time_out(std::shared_ptr<LiveWatch> watch, std::uint64_t pull,
                                  milliseconds timeout) {
  co_await environment_.timer.afterDelay(to_kj(timeout));
  if (watch->pulling() && watch->pull_number() == pull) {
    watch->fail_pull(
        make_error(ErrorCode::kDeadlineExceeded, "no update within {} ms", timeout.count()));
  }
}

rpc::Task<void> Watches::run(std::shared_ptr<LiveWatch> watch) {
  Backoff backoff(kReopenPauseMin, kReopenPauseMax);
  backoff.next();  // the shortest delay is only for a subscription that worked
  const Instant deadline = environment_.clock() + timeout_;
  unsigned overloads = 0;                   // in a row
  Instant login_deadline = Instant::max();  // set while logins are refused
  while (!watch->ended()) {
    auto connection = co_await directory_.wait_for(Route::kAny);
    if (!connection.ok()) {
      // The successor of a signed token or a certificate may reach its file a little late.
      login_deadline = std::min<Instant>(login_deadline, environment_.clock() + timeout_);
      if (connection.error().code == ErrorCode::kUnauthenticated &&
          (has_password_file_ || directory_.logs_in_by_certificate()) &&
          watch->position_is_known() && environment_.clock() < login_deadline) {
        co_await environment_.timer.afterDelay(to_kj(kReopenPauseMax));
        continue;
      }
      watch->end(connection.error());
      break;
    }
    login_deadline = Instant::max();
    if ((*connection)->closed()) continue;
    std::optional<Error> overload;
    const bool useful = co_await serve(watch, std::move(connection).value(), overload);
    if (watch->ended()) break;
    if (useful) backoff.reset();
    Duration pause = environment_.jittered(backoff.next());
    overloads = overload.has_value() ? overloads + 1 : 0;
    if (overloads > kOverloadedTriesElsewhere) {
      pause = std::clamp<Duration>(overload->retry_after, pause, kOverloadedWatchPauseMax);
      // A watch that has started must resume, however long that takes.
      if (!watch->position_is_known() && environment_.clock() + pause > deadline) {
        watch->end(std::move(*overload));
        break;
      }
    }
    co_await environment_.timer.afterDelay(to_kj(pause));
  }
  cancel(*watch);
}

rpc::Task<bool> Watches::serve(std::shared_ptr<LiveWatch> watch,
                               std::shared_ptr<Connection> connection,
                               std::optional<Error>& overload) {
  const WatchOptions& options = watch->options();
  const milliseconds progress = options.progress.count() > 0 ? options.progress : kProgressDefault;
  const Duration silence_max = kSilenceMin + 3 * Duration(progress);

  auto paf = kj::newPromiseAndFulfiller<void>();
  auto over = paf.promise.fork();
  auto subscription = std::make_shared<Subscription>(
      Subscription{.watch = watch, .last_received = environment_.clock()});
  subscription->over = kj::mv(paf.fulfiller);

  const auto group = group_of(connection);
  auto call = group->service->watchRequest();
  auto request = call.initRequest();
  auto ranges = request.initRanges(static_cast<unsigned>(watch->ranges().size()));
  for (unsigned i = 0; i < ranges.size(); ++i) encode(ranges[i], watch->ranges()[i]);
  request.setFromRevision(watch->list_pending() ? 0 : watch->next_revision().value());
  request.setList(watch->list_pending());
  request.setWantPrevious(options.want_previous);
  request.setNoPut(options.no_put);
  request.setNoDelete(options.no_delete);
  request.setProgressMs(static_cast<std::uint32_t>(progress.count()));
  watch->begin_generation();
  const std::uint32_t number = ++group->last_number;
  request.setNumber(number);
  group->subscriptions.emplace(number, subscription);
  KJ_DEFER({
    subscription->left = true;
    subscription->handle = nullptr;
    group->subscriptions.erase(number);
    watch->end_generation();
  });

  std::optional<Error> failure;
  bool broken = false;
  try {
    auto answer = co_await environment_.timer.timeoutAfter(
        to_kj(kWatchOpenTimeout),
        kj::Promise<capnp::Response<schema::Watch::WatchResults>>(call.send()));
    directory_.answered(*connection, answer.getHeader());
    if (answer.hasFailure()) {
      failure = to_error(answer.getFailure());
    } else {
      watch->set_start(Revision(answer.getStartRevision()));
      subscription->handle = answer.getHandle();
      // The buffer may have filled before this response was processed.
      if (watch->is_blocking_sender()) subscription->hold(true);
      while (!watch->ended()) {
        // A member under backpressure is expected to be silent.
        if (watch->is_blocking_sender()) subscription->last_received = environment_.clock();
        const Duration silence = environment_.clock() - subscription->last_received;
        if (silence >= silence_max) {
          // Otherwise the watch would first be reopened on the same silent member.
          directory_.suspect(connection, Route::kAny);
          break;
        }
        const bool ended =
            co_await connection->calls.wrap(over.addBranch())
                .then([] { return true; }, [](kj::Exception&&) { return true; })
                .exclusiveJoin(environment_.timer.afterDelay(to_kj(silence_max - silence)).then([] {
                  return false;
                }));
        if (ended) break;
        const bool is_busy = watch->list_pending() || watch->is_blocking_sender();
        if (!is_busy && directory_.prefers_another(*connection)) break;
      }
      failure = subscription->failure;
    }
  } catch (const kj::Exception& exception) {
    if (exception.getType() == kj::Exception::Type::OVERLOADED) {
      directory_.suspect(connection, Route::kAny);
    } else if (exception.getType() != kj::Exception::Type::UNIMPLEMENTED) {
      broken = true;
    } else {
      failure =
          make_error(ErrorCode::kUnsupported, "{} does not serve watches", connection->address());
    }
    if (!failure.has_value() && !broken) co_return false;
  }
  if (broken) {
    failure = co_await refusal_of(group);
    if (!failure.has_value()) {
      directory_.lost(connection);
      co_return false;
    }
  }
  if (failure.has_value() && failure->code == ErrorCode::kUnauthenticated) {
    const bool awaits_file = directory_.logs_in_by_certificate() && watch->position_is_known();
    for (const Instant until = environment_.clock() + timeout_; !watch->ended();) {
      if (directory_.log_in_again(connection)) co_return false;
      if (!awaits_file || environment_.clock() >= until) break;
      co_await environment_.timer.afterDelay(to_kj(kReopenPauseMax));
    }
    if (watch->ended()) co_return false;
  }
  if (failure.has_value() && is_transient(failure->code)) directory_.pass_over(*connection);
  if (failure.has_value() && failure->code == ErrorCode::kOverloaded) {
    overload = failure;
    directory_.connect_to_others();
  }
  // This member has lost contact with the majority. Another, perhaps unconnected, one may not have.
  if (failure.has_value() && failure->code == ErrorCode::kNoQuorum) directory_.connect_to_others();
  // Ending the watch also lifts backpressure, so that a slow consumer cannot keep the sink alive.
  if (failure.has_value() && !is_transient(failure->code)) watch->end(std::move(*failure));
  co_return !failure.has_value();
}

std::shared_ptr<Watches::Group> Watches::group_of(const std::shared_ptr<Connection>& connection) {
  std::erase_if(groups_, [](const auto& group) {
    const auto known = group->connection.lock();
    return known == nullptr || known->closed() || known->logins() != group->login;
  });
  for (const auto& group : groups_) {
    if (group->connection.lock() == connection) return group;
  }
  auto group =
      std::make_shared<Group>(Group{.connection = connection, .login = connection->logins()});
  auto request = connection->watch().shareRequest();
  request.setSink(kj::heap<SharedSink>(group, environment_, directory_));
  auto sharing = request.send();
  group->service = sharing.getWatch();
  group->refusal = sharing
                       .then([](auto&& answer) -> std::optional<Error> {
                         if (!answer.hasFailure()) return std::nullopt;
                         return to_error(answer.getFailure());
                       })
                       .fork();
  groups_.push_back(group);
  return group;
}

// A watch is pipelined on share(), so a refusal of the latter looks like a broken connection.
rpc::Task<std::optional<Error>> Watches::refusal_of(std::shared_ptr<Group> group) {
  try {
    auto refusal = co_await environment_.timer.timeoutAfter(to_kj(kWatchOpenTimeout),
                                                            group->refusal->addBranch());
    if (refusal.has_value()) std::erase(groups_, group);
    co_return refusal;
  } catch (const kj::Exception&) {
    // The connection is broken.
  }
  co_return std::nullopt;
}

void Watches::taskFailed(kj::Exception&& exception) {
  // The client is closing: the Directory was closed while this task waited for a connection.
  (void)exception;
}

}  // namespace coord::internal
