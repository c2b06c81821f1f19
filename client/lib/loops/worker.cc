// The worker of a group: joins, follows its assignment, starts and stops the work of its shards,
// and joins again after a lost session. It has no assignment logic and no threads. I/O thread.
#include <algorithm>
#include <map>
#include <stop_token>
#include <utility>

#include "client/lib/long_poll.h"
#include "client/lib/loops/failures.h"
#include "client/lib/loops/wakeup.h"
#include "client/lib/perform/perform.h"
#include "client/lib/typed_request.h"

namespace coord::internal {
namespace {

// A poll lasts a quarter of the TTL, within these bounds. It also limits its read barrier.
constexpr milliseconds kAssignmentPollMin{1'000};
constexpr milliseconds kAssignmentPollMax{2'000};
// Delay after a call that failed, and between checks of an overdue session.
constexpr Duration kWorkerRetryDelay = milliseconds(100);
// How long a grant may wait for the work of the shard's last grant, which was broken.
constexpr seconds kHungAfter{10};
// A refused mark is repeated rarely, because the refusal may last.
constexpr seconds kMarkRetryDelay{5};

// A worker during one session.
class SessionWorker final {
 public:
  // Sets `accepted` when the cluster has accepted the worker.
  SessionWorker(Core& core, const op::Join& op, std::shared_ptr<LiveSession> session,
                Wakeup& wakeup, bool& accepted)
      : core_(core), op_(op), session_(std::move(session)), wakeup_(wakeup), accepted_(accepted) {}

  // Returns when the worker has left, failed or lost its session, and all its work has ended.
  rpc::Task<Status> run() {
    session_->locks.emplace(whole_->token, whole_);
    session_->names = whole_->names;
    const std::function<void()> lose_all = [this] {
      for (auto& [number, grant] : holds_) grant.hold->lose();
      wakeup_.notify();
    };
    const std::stop_callback on_loss(session_->stop.get_token(), lose_all);
    const auto following = follow();
    const auto releasing = send_releases();
    const auto marking = send_marks();
    for (reconcile(); !is_over(); reconcile()) {
      co_await wakeup_.wait(session_->is_fresh(now()) ? next_check_ : now() + kWorkerRetryDelay);
    }
    if (core_.sessions().closed()) co_return client_closed();
    whole_->in_use.store(false);
    if (failure_.ok() && session_->ended.load() && session_->refusal) co_return *session_->refusal;
    co_return failure_;
  }

 private:
  struct Assigned {
    LockToken token;
    bool wanted = false;
  };
  struct Assignment {
    bool joined = false;
    std::uint64_t version = 0;
    std::map<std::uint32_t, Assigned> shards = {};
  };
  struct Grant {
    std::shared_ptr<LiveLock> hold;
    std::shared_ptr<Failures> failures = std::make_shared<Failures>();
    Instant blocks_since = Instant::max();  // its work has kept a later grant from starting
    LockToken blocked = {};                 // that grant
    LockToken released = {};                // the same, once it is released
    bool has_let_go = false;                // the release of `hold` is queued or sent
  };

  Instant now() const { return core_.environment().clock(); }
  bool is_leaving() const {
    return op_.options.stop.stop_requested() || !failure_.ok() || is_hung_;
  }
  bool is_over() const {
    const auto works = [this](const auto& each) {
      return each.second.hold->in_use.load() || each.second.hold->awaits_writes(now());
    };
    return core_.sessions().closed() ||
           ((is_leaving() || session_->ended.load()) && std::ranges::none_of(holds_, works));
  }

  // Brings the holds in line with the assignment.
  void reconcile() {
    next_check_ = Instant::max();
    marks_.clear();
    for (auto each = holds_.begin(); each != holds_.end();) {
      LiveLock& hold = *each->second.hold;
      const auto assigned = assignment_.shards.find(each->first);
      const bool ours =
          assigned != assignment_.shards.end() && assigned->second.token == hold.token;
      if (!ours) hold.lose();
      if (!ours && release_if_stopped(each->first, each->second)) {
        each = holds_.erase(each);
        continue;
      }
      if (assigned != assignment_.shards.end()) {
        note_trouble(each->first, assigned->second.token, each->second);
      }
      ++each;
    }
    for (const auto& [number, assigned] : assignment_.shards) {
      const bool must_stop = assigned.wanted || is_leaving();
      if (!holds_.contains(number)) {
        if (!must_stop && !session_->is_fresh(now())) continue;
        const Grant& added = holds_[number] = {make_hold(assigned.token)};
        added.hold->in_use.store(!must_stop);
        if (!must_stop) start_work(number, added);
      }
      Grant& grant = holds_.at(number);
      LiveLock& hold = *grant.hold;
      if (must_stop) hold.stop.request_stop();
      // A grant that could not start has no work to wait for.
      if (must_stop && hold.token != assigned.token && grant.released != assigned.token) {
        releases_.emplace_back(number, grant.released = assigned.token);
      }
      release_if_stopped(number, grant);
    }
    has_writes_.notify();
    has_marks_.notify();
  }

  // Returns true if the grant was told to stop, and its work has ended. The release also lets go
  // of a broken grant.
  bool release_if_stopped(std::uint32_t number, Grant& grant) {
    LiveLock& hold = *grant.hold;
    if (!hold.stop.stop_requested() || hold.in_use.load()) return false;
    if (hold.awaits_writes(now())) {
      next_check_ = std::min(next_check_, now() + kGuardedWritesPoll);
      return false;
    }
    hold.gone.store(true);
    if (!std::exchange(grant.has_let_go, true)) releases_.emplace_back(number, hold.token);
    return true;
  }

  // Adds the mark that the shard should have. `token` is that of its latest grant.
  void note_trouble(std::uint32_t number, LockToken token, Grant& grant) {
    GroupWrite::Mark mark{number, token};
    if (std::exchange(grant.blocked, token) != token) grant.blocks_since = now();
    if (grant.hold->token == token) {
      if (auto streak = grant.failures->streak(now())) {
        mark = {number, token, ShardTrouble::kFailing, std::move(streak->reason), streak->count};
        next_check_ = std::min(next_check_, streak->until);
      }
    } else if (now() < grant.blocks_since + kHungAfter) {
      next_check_ = std::min(next_check_, grant.blocks_since + kHungAfter);
    } else if (op_.options.on_error) {
      mark = {number, token, ShardTrouble::kHung, "the work of its last grant has not ended"};
    } else if (!std::exchange(is_hung_, true)) {
      report_retry(op_.options.on_retry,
                   make_error(ErrorCode::kDeadlineExceeded,
                              "the work for shard {} does not stop: leaving until it has", number));
    }
    if (mark.trouble != ShardTrouble::kNone) marks_.emplace(number, std::move(mark));
  }

  std::shared_ptr<LiveLock> make_hold(LockToken token) const {
    return std::make_shared<LiveLock>(session_, LockName{.name = op_.group},
                                      LockTerms{.delay = op_.options.delay}, token);
  }

  void start_work(std::uint32_t number, const Grant& grant) {
    try {
      op_.on_shard(Access::shard(std::make_shared<ShardState>(core_.engine(), grant.hold, number,
                                                              grant.failures, wakeup_.notifier())));
    } catch (...) {
      abort_on_exception("the callback for the shards of " + op_.group);
    }
  }

  // Joins, and then keeps one poll in flight, so that assignments arrive in order.
  rpc::Task<void> follow() {
    GroupWrite::Join terms{op_.options.shards, op_.value, op_.options.delay, op_.options.worker_id,
                           op_.options.return_within};
    const Status joined = co_await write(std::move(terms));
    if (!joined.ok()) co_return fail(joined);
    on_accepted();
    const milliseconds wait = std::clamp(session_->ttl / 4, kAssignmentPollMin, kAssignmentPollMax);
    LongPolls polls{.calls = core_.calls(),
                    .sessions = core_.sessions(),
                    .environment = core_.environment(),
                    .session = *session_,
                    .poll = std::bind_front(&SessionWorker::poll, this)};
    while (!session_->ended.load()) {
      const std::uint64_t version = assignment_.version;
      const Instant sent = now();
      auto doubted =
          core_.sessions().until_doubted(*whole_).promise().then([] { return Status(); });
      const Status polled =
          co_await polls.next(wait, wait + kAttemptTimeout, 2 * (wait + kAttemptTimeout))
              .promise()
              .exclusiveJoin(kj::mv(doubted));
      if (whole_->is_doubted()) {
        co_await confirm();
        continue;
      }
      if (!polled.ok() && !is_retried(polled.error())) co_return fail(polled);
      if (!polled.ok()) report_retry(op_.options.on_retry, polled.error());
      if (polled.ok() && !assignment_.joined) {
        // Its session is over, unless it has left and released everything.
        if (!left_) core_.sessions().lose(*session_, Sessions::Loss::kByServer);
        co_return;
      }
      if (assignment_.version == version && now() < sent + kWorkerRetryDelay) co_await pause();
    }
  }

  void on_accepted() noexcept {
    accepted_ = true;
    if (op_.options.on_joined) op_.options.on_joined(session_->id);
  }

  // Reads the assignment again, because a poll at a member that lags shows no break.
  rpc::Task<void> confirm() {
    std::optional<Assignment> found;
    const Send send = [&](Attempt attempt) {
      return read(attempt, 0, [&, before = session_->renewed](Assignment given) {
        found = std::move(given);
        whole_->confirmed = before;
      });
    };
    co_await core_.sessions().confirm(session_, send);
    if (found.has_value()) adopt(std::move(*found));
  }

  kj::Promise<Status> poll(Attempt attempt, milliseconds wait) {
    attempt.deadline_ms = static_cast<std::uint32_t>(wait.count());
    return read(attempt, assignment_.version, std::bind_front(&SessionWorker::adopt, this));
  }

  // Waits while the assignment has the version `known`. With 0, it returns at once.
  kj::Promise<Status> read(Attempt attempt, std::uint64_t known,
                           std::function<void(Assignment)> take) {
    auto request = attempt.connection.group().awaitRequest();
    request.setName(to_data(op_.group));
    request.setLease(session_->id.value());
    request.setVersion(known);
    return attempt.send(kj::mv(request), [take](auto answer) {
      const schema::Assignment::Reader given = answer.getAssignment();
      Assignment next{.joined = given.getJoined(), .version = given.getVersion()};
      for (const auto shard : given.getShards()) {
        next.shards[shard.getNumber()] = {LockToken(shard.getToken()), shard.getWanted()};
      }
      take(std::move(next));
    });
  }

  void adopt(Assignment assignment) {
    assignment_ = std::move(assignment);
    wakeup_.notify();
  }

  // After a loss by the clock, a release could skip the delay. After a kill, it lets go of a shard.
  bool may_release() const { return !session_->ended.load() || whole_->must_let_go.load(); }

  // Leaves first, if it should: otherwise a released shard could come back.
  rpc::Task<void> send_releases() {
    while (may_release()) {
      if (is_leaving() && assignment_.joined && !std::exchange(left_, true)) {
        co_await write_until_answered(GroupWrite::Leave());
      } else if (!releases_.empty()) {
        co_await write_until_answered(std::exchange(releases_, {}));
      } else {
        co_await has_writes_.wait();
      }
    }
  }

  rpc::Task<void> write_until_answered(GroupWrite::What what) {
    while (may_release()) {
      const Status written = co_await write(what);
      if (written.ok() || is_definitive(written.error().code)) co_return;
      if (session_->ended.load() && !is_outage(written.error().code)) co_return;
      if (!is_retried(written.error())) co_return fail(written);
      report_retry(op_.options.on_retry, written.error());
      co_await pause();
    }
  }

  // Apart from the releases, which a mark must never delay. No error here ends the worker.
  rpc::Task<void> send_marks() {
    std::map<std::uint32_t, GroupWrite::Mark> shown;  // what the cluster may have
    while (!session_->ended.load()) {
      std::vector<GroupWrite::Mark> changes;
      for (const auto& [number, mark] : shown) {
        if (!marks_.contains(number)) changes.push_back({number, mark.token});
      }
      for (const auto& [number, mark] : marks_) {
        if (!shown.contains(number) || shown.at(number) != mark) changes.push_back(mark);
      }
      if (changes.empty()) co_await has_marks_.wait();
      for (const GroupWrite::Mark& mark : changes) {
        const Status written = co_await write(mark);
        if (!written.ok()) {
          if (written.error().outcome != Outcome::kNotApplied) {
            shown[mark.number] = {mark.number, mark.token};
          }
          report_retry(op_.options.on_retry, written.error());
          co_await core_.environment().timer.afterDelay(to_kj(kMarkRetryDelay));
          break;
        }
        shown[mark.number] = mark;
        if (mark.trouble == ShardTrouble::kNone) shown.erase(mark.number);
      }
    }
  }

  kj::Promise<Status> write(GroupWrite::What what) {
    return core_.writes().write(GroupWrite{op_.group, session_->id, std::move(what)}, session_,
                                milliseconds(0));
  }
  kj::Promise<void> pause() {
    return core_.environment().timer.afterDelay(to_kj(kWorkerRetryDelay));
  }
  // As for a lock, only the cluster's verdict ends a hold before the session's deadline.
  bool is_retried(const Error& error) const {
    return is_undecided(error.code) || core_.engine()->may_pass(error.code, accepted_);
  }
  void fail(const Status& failure) {
    if (failure_.ok()) failure_ = failure;
    wakeup_.notify();
  }

  Core& core_;
  const op::Join& op_;
  const std::shared_ptr<LiveSession> session_;
  Wakeup& wakeup_;
  bool& accepted_;
  // To its session the worker is one lock, so a lost session is not revoked under running work.
  const std::shared_ptr<LiveLock> whole_ = make_hold(LockToken());
  Assignment assignment_;  // the latest
  // By number. A hold stays until its work has ended and the assignment no longer has its token,
  // so no grant starts twice, and none beside the work of an earlier one.
  std::map<std::uint32_t, Grant> holds_;
  GroupWrite::Release releases_;  // not sent yet
  rpc::Signal has_writes_;
  std::map<std::uint32_t, GroupWrite::Mark> marks_;  // what the group should show
  rpc::Signal has_marks_;
  Instant next_check_ = Instant::max();  // when time alone changes the result of reconcile()
  // Without `on_error` the worker writes no marks, so it leaves to let a blocked shard run
  // elsewhere. It joins again when all its work has ended.
  bool is_hung_ = false;
  bool left_ = false;  // the request to leave has been sent
  Status failure_;     // the first; the worker then leaves
};

rpc::Task<Status> work_in_new_session(Core& core, const op::Join& op, Wakeup& wakeup,
                                      bool& accepted) {
  SessionOptions options;
  options.ttl = op.options.ttl.count() != 0 ? op.options.ttl : core.options().session_ttl;
  std::optional<Result<std::shared_ptr<LiveSession>>> opened;
  const auto take = [&](Result<std::shared_ptr<LiveSession>> result) {
    opened = std::move(result);
    wakeup.notify();
  };
  const auto opening = core.sessions()
                           .open(options, core.deadline(milliseconds(0)))
                           .promise()
                           .then(take)
                           .eagerlyEvaluate(nullptr);
  while (!opened && !op.options.stop.stop_requested()) co_await wakeup.wait();
  if (!opened) co_return Status();
  if (!opened->ok()) co_return opened->error();
  SessionWorker worker(core, op, **opened, wakeup, accepted);
  const Status status = co_await worker.run();
  // This releases the remaining shards, without their delay.
  co_await core.close_quietly(**opened);
  co_return status;
}

}  // namespace

rpc::Task<Status> perform(Core& core, op::Join& op, NoValue&) {
  if (op.options.delay.count() < 0 || (op.options.shards > 0 && !op.on_shard)) {
    co_return make_error(
        ErrorCode::kInvalidArgument,
        "shards need a function for their work, and the delay must not be negative");
  }
  if (op.options.shards == 0 && op.on_shard) {
    co_return make_error(ErrorCode::kInvalidArgument,
                         "the work would never run: set the option shards, or pass nullptr");
  }
  const milliseconds return_within = op.options.return_within;
  if (return_within.count() < 0 || (return_within.count() > 0 && op.options.worker_id.empty())) {
    co_return make_error(ErrorCode::kInvalidArgument,
                         "return_within needs a worker_id, and must not be negative");
  }
  const auto wakeup = std::make_shared<Wakeup>(core);
  const std::stop_callback on_stop(op.options.stop, wakeup->notifier());
  bool accepted = false;
  while (!op.options.stop.stop_requested()) {
    const Status status = co_await work_in_new_session(core, op, *wakeup, accepted);
    if (core.sessions().closed()) co_return client_closed();
    if (status.ok()) continue;
    if (!core.engine()->may_pass(status.error().code, accepted)) co_return status;
    report_retry(op.options.on_retry, status.error());
    co_await wakeup->wait(core.environment().clock() + pause_after(status.error()));
  }
  co_return Status();
}

}  // namespace coord::internal
