// internal::start(): wraps each operation in a Job and submits it to the Engine.
#include "client/lib/engine.h"
#include "client/lib/handles.h"
#include "client/lib/holds/implied_guards.h"
#include "client/lib/perform/perform.h"
#include "client/lib/routing/environment.h"
#include "client/lib/typed_request.h"
#include "coord/async.h"

namespace coord::internal {
namespace {

// Runs an operation's perform() on the I/O thread.
class UnbatchedJob : public Job {
 public:
  void run(std::unique_ptr<Job> self, Core& core) final {
    core.spawn(drive(std::move(self), core));
  }
  void abandon(const Error& reason) final { finish(reason); }

 protected:
  // Guarantees that the operation completes, even if its task is destroyed.
  void cancel_if_running() {
    if (!running_) return;
    Error error = client_closed();
    error.outcome = Outcome::kUnknown;
    finish(std::move(error));
  }

 private:
  virtual rpc::Task<Status> begin(Core& core) = 0;
  virtual void finish(const Status& status) = 0;

  rpc::Task<void> drive(std::unique_ptr<Job> self, Core& core) {
    running_ = true;
    const Status status = co_await begin(core);
    running_ = false;
    finish(status);
    self.reset();
  }

  bool running_ = false;
};

template <class Op>
class TypedJob final : public UnbatchedJob {
 public:
  using Response = typename Op::Response;

  TypedJob(Op op, CompletionPtr<Response> completion)
      : op_(std::move(op)), completion_(std::move(completion)) {}
  ~TypedJob() override { cancel_if_running(); }

 private:
  rpc::Task<Status> begin(Core& core) override { return perform(core, *op_, result_); }
  void finish(const Status& status) override {
    op_.reset();  // its handles and callbacks must not outlive the call
    if constexpr (std::is_same_v<Response, Status>) {
      complete(std::move(completion_), status);
    } else {
      complete(std::move(completion_),
               status.ok() ? Response(std::move(result_)) : Response(status.error()));
    }
  }

  std::optional<Op> op_;
  ValueOf<Op> result_ = ValueOf<Op>();
  CompletionPtr<Response> completion_;
};

class WatchNextJob final : public Job {
 public:
  WatchNextJob(op::WatchNext op, CompletionPtr<Result<WatchUpdate>> completion)
      : op_(std::move(op)), completion_(std::move(completion)) {}

  void run(std::unique_ptr<Job>, Core& core) override {
    core.watches().next(op_.watch->live, op_.timeout, std::move(completion_));
  }
  void abandon(const Error& reason) override { complete(std::move(completion_), reason); }

 private:
  op::WatchNext op_;
  CompletionPtr<Result<WatchUpdate>> completion_;
};

template <class Op>
concept IsWrite = requires(schema::Write::Builder target, const Op& op) {
  encode(target, op);
};
template <class Op>
concept IsRead = requires(schema::Read::Builder target, const Op& op) {
  encode(target, op);
};

// Runs on the caller's thread, so that its writes and releases take effect in the order of their
// calls. Returns what a write must keep.
template <class Op>
std::shared_ptr<void> apply_implied_guards(const Engine& engine, Op& op) {
  if constexpr (std::is_same_v<Op, op::Transact>) {
    if (!changes_keys(op.txn)) return nullptr;
  }
  if constexpr (requires { op.options.guard; }) {
    return imply_guard(engine, op.options.guard);
  } else if constexpr (std::is_same_v<Op, op::Release> || std::is_same_v<Op, op::FinishAttempt>) {
    op.hold->live->guards.store(false);
  } else if constexpr (std::is_same_v<Op, op::CloseSession>) {
    if (!op.abandon) end_guards_of(engine, *op.session->live);
  }
  return nullptr;
}

template <class Op>
std::unique_ptr<Job> make_job(const Engine& engine, Op op,
                              CompletionPtr<typename Op::Response> completion) {
  std::shared_ptr<void> implied_guard = apply_implied_guards(engine, op);
  if constexpr (IsWrite<Op>) {
    const milliseconds timeout = timeout_of(op);
    auto write = std::make_unique<TypedWrite<Op>>(std::move(op), std::move(completion), timeout);
    write->implied_guard = std::move(implied_guard);
    return write;
  } else if constexpr (IsRead<Op>) {
    return std::make_unique<TypedRead<Op>>(std::move(op), std::move(completion));
  } else if constexpr (std::is_same_v<Op, op::WatchNext>) {
    return std::make_unique<WatchNextJob>(std::move(op), std::move(completion));
  } else {
    return std::unique_ptr<Job>(new TypedJob<Op>(std::move(op), std::move(completion)));
  }
}

}  // namespace

template <class Op>
void start(const EnginePtr& engine, Op op, CompletionPtr<typename Op::Response> completion) {
  if (engine == nullptr) {
    return complete(std::move(completion),
                    make_error(ErrorCode::kInvalidArgument,
                               "the object is empty (default-constructed or moved from)"));
  }
  if constexpr (std::is_same_v<Op, op::LeaseGrant>) {
    // Choose the id here, so that a lost response cannot leave a lease with an unknown id.
    if (op.options.id.is_zero()) op.options.id = random_lease_id(engine->random());
  }
  engine->submit(make_job(*engine, std::move(op), std::move(completion)));
}

#define COORD_START(Op) \
  template void start(const EnginePtr&, op::Op, CompletionPtr<op::Op::Response>);
COORD_START(Put)
COORD_START(Delete)
COORD_START(Cas)
COORD_START(Transact)
COORD_START(Get)
COORD_START(Range)
COORD_START(LeaseGrant)
COORD_START(LeaseRevoke)
COORD_START(BreakLock)
COORD_START(BreakShard)
COORD_START(ForgetJob)
COORD_START(WatchNext)
COORD_UNBATCHED_OPERATIONS(COORD_START)
#undef COORD_START

}  // namespace coord::internal
