// The write pipeline: assigns session sequence numbers and batches writes into Kv.write calls.
#pragma once

#include "client/lib/pipeline.h"
#include "client/lib/sessions.h"
#include "client/lib/write_codec.h"

namespace coord::internal {

class WriteRequest : public Request {
 public:
  virtual void encode(schema::Write::Builder target) const = 0;
  // `result` is not a failure.
  virtual void answer(schema::WriteResult::Reader result) = 0;

  // Gets a sequence number in a session (by default the client's) and is retried until answered.
  bool numbered = false;
  bool revokes = false;  // a lease
  std::shared_ptr<LiveSession> session;
  // Sessions::failures() when it started to wait for the default session.
  std::optional<unsigned> failures_before;
  // The caller chose the session, so it is never replaced by another.
  bool bound = false;
  Sequence sequence;
  std::shared_ptr<void> implied_guard;  // delays the release of its hold: see imply_guard()
};

class Writes final : public Pipeline {
 public:
  Writes(Parts parts, Sessions& sessions)
      : Pipeline(std::move(parts), Route::kLeader), sessions_(sessions) {}

  // Sends one of the library's own writes in `session`. A zero timeout means the client's default.
  template <class Op>
  kj::Promise<typename Op::Response> write(Op op, std::shared_ptr<LiveSession> session,
                                           milliseconds timeout);

 private:
  void gather(Batch& batch) override;
  void send(Batch& batch) override;
  bool repeatable(const Request& request) const override;
  Outcome outcome_in_doubt() const override { return Outcome::kUnknown; }
  void on_finished(Request& request) override;
  bool try_recover(Request& request, const Error& error) override;
  std::optional<Error> blocking_error(const Request& request) const override;

  bool number(WriteRequest& request);
  void refuse_unnumbered(const Error& error);
  void on_answer(Batch& batch, schema::Kv::WriteResults::Reader answer);

  Sessions& sessions_;
};

}  // namespace coord::internal
