// Request implementations for each operation type, and a Completion that resumes a coroutine.
#pragma once

#include <kj/async.h>

#include "client/lib/core.h"
#include "client/lib/reads.h"
#include "client/lib/request.h"
#include "client/lib/routing/convert.h"
#include "client/lib/write_codec.h"
#include "client/lib/writes.h"

namespace coord::internal {

// Runs a decoder, and turns a malformed response into an error.
template <class Response, class Decode>
Response decode_or_fail(Decode decode) {
  std::string reason;
  try {
    return decode();
  } catch (const kj::Exception& exception) {
    reason = exception.getDescription().cStr();
  }
  Error error = make_error(ErrorCode::kInternal, "the response is malformed: {}", reason);
  error.outcome = Outcome::kApplied;
  return error;
}

template <class Op>
milliseconds timeout_of(const Op& op) {
  if constexpr (requires { op.options.timeout; }) {
    return op.options.timeout;
  } else if constexpr (requires { op.timeout; }) {
    return op.timeout;
  } else {
    return milliseconds(0);
  }
}

// Rejects an empty guard, and that of a Lock that holds nothing. The client must check this,
// because a server treats a zero token as no guard.
inline std::optional<Error> check_guard(const Guard& guard) {
  if (guard.lock == LockName() && guard.token.is_zero() && !guard.shard.has_value()) {
    if (guard.may_be_empty) return std::nullopt;
    return make_error(ErrorCode::kInvalidArgument,
                      "the guard is empty: to write without one, pass Guard::unguarded()");
  }
  if (!guard.token.is_zero() && guard.token != Guard::kInvalidToken) return std::nullopt;
  return make_error(ErrorCode::kStaleToken,
                    "the guard does not belong to a held lock{}: its Lock, Leadership or Shard was "
                    "empty, moved from, released or lost",
                    guard.lock.name.empty() ? "" : fmt::format(" ({:?})", guard.lock.name));
}

template <class Op>
class TypedWrite final : public WriteRequest {
 public:
  using Response = typename Op::Response;

  TypedWrite(Op op, CompletionPtr<Response> completion, milliseconds timeout)
      : op_(std::move(op)), completion_(std::move(completion)), timeout_(timeout) {}

  void run(std::unique_ptr<Job> self, Core& core) override {
    if constexpr (requires { op_.options.guard; }) {
      if (auto error = check_guard(op_.options.guard)) return fail(std::move(*error));
    }
    if constexpr (requires { check_deletes(op_); }) {
      if (const Status status = check_deletes(op_); !status.ok()) return fail(status.error());
    }
    static_cast<void>(self.release());
    if constexpr (requires { op_.options.retry; }) {
      switch (op_.options.retry) {
        case Retry::kDefault:
          numbered = core.options().exactly_once;
          break;
        case Retry::kExactlyOnce:
          numbered = true;
          break;
        case Retry::kNever:
          numbered = false;
          break;
      }
    } else {
      numbered = core.options().exactly_once;
    }
    revokes = std::is_same_v<Op, op::LeaseRevoke>;
    core.writes().submit(std::unique_ptr<Request>(this));
  }

  void fail(Error error) override { complete(std::move(completion_), std::move(error)); }
  std::size_t bytes() const override { return bytes_of(op_); }
  milliseconds timeout() const override { return timeout_; }

  void encode(schema::Write::Builder target) const override {
    internal::encode(target, op_);
    if constexpr (requires { op_.options.guard; }) {
      const Guard& guard = op_.options.guard;
      if (!guard.token.is_zero()) internal::encode(target.initGuard(), guard);
    }
  }
  void answer(schema::WriteResult::Reader result) override {
    complete(std::move(completion_), decode_or_fail<Response>([&] { return decode(result, op_); }));
  }

 private:
  Op op_;
  CompletionPtr<Response> completion_;
  const milliseconds timeout_;
};

template <class Op>
class TypedRead final : public ReadRequest {
 public:
  using Response = typename Op::Response;

  TypedRead(Op op, CompletionPtr<Response> completion)
      : op_(std::move(op)), completion_(std::move(completion)) {}

  void run(std::unique_ptr<Job> self, Core& core) override {
    static_cast<void>(self.release());
    core.reads(consistency()).submit(std::unique_ptr<Request>(this));
  }

  void fail(Error error) override { complete(std::move(completion_), std::move(error)); }
  std::size_t bytes() const override { return bytes_of(op_); }
  milliseconds timeout() const override { return op_.options.timeout; }
  const Consistency& consistency() const override { return op_.options.consistency; }

  void encode(schema::Read::Builder target) const override { internal::encode(target, op_); }
  void answer(schema::RangeResult::Reader result, schema::Header::Reader header,
              const Consistency& got) override {
    complete(std::move(completion_), decode_or_fail<Response>([&]() -> Response {
               return decode(Answer{result, header, got}, op_);
             }));
  }

 private:
  Op op_;
  CompletionPtr<Response> completion_;
};

// A Completion that fulfills a KJ promise.
template <class Response>
class PromiseCompletion final : public Completion<Response> {
 public:
  explicit PromiseCompletion(kj::Own<kj::PromiseFulfiller<Response>> fulfiller)
      : fulfiller_(kj::mv(fulfiller)) {}
  ~PromiseCompletion() noexcept override {}
  void complete(Response response) override { fulfiller_->fulfill(kj::mv(response)); }

 private:
  kj::Own<kj::PromiseFulfiller<Response>> fulfiller_;
};

template <class Op>
kj::Promise<typename Op::Response> Writes::write(Op op, std::shared_ptr<LiveSession> session,
                                                 milliseconds timeout) {
  using Response = typename Op::Response;
  auto paf = kj::newPromiseAndFulfiller<Response>();
  auto request = std::make_unique<TypedWrite<Op>>(
      std::move(op), std::make_unique<PromiseCompletion<Response>>(kj::mv(paf.fulfiller)), timeout);
  request->numbered = true;
  request->bound = true;
  request->session = std::move(session);
  submit(std::move(request));
  schedule();
  return kj::mv(paf.promise);
}

}  // namespace coord::internal
