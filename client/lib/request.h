// Request: one outstanding read or write, with the state of its attempts. Its Pipeline owns it
// until it completes. I/O thread.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <utility>

#include "client/lib/job.h"
#include "client/lib/list.h"
#include "client/lib/write_codec.h"
#include "coord/async.h"
#include "raft/base/result.h"

namespace coord::internal {

class Pipeline;
class LiveSession;
struct Batch;

class Request : public Job {
 public:
  // Either one completes the request; call only once.
  virtual void fail(Error error) = 0;
  void abandon(const Error& reason) override { fail(reason); }
  // Estimated size on the wire.
  virtual std::size_t bytes() const = 0;
  // Zero: the client's default.
  virtual milliseconds timeout() const = 0;

  Link<Request> queue_link;     // Pipeline: waiting to be sent
  Link<Request> deadline_link;  // Deadlines
  Pipeline* pipeline = nullptr;
  // The batch that it is in, and its slot there; null while it is queued.
  Batch* batch = nullptr;
  std::size_t place = 0;
  // Arrival order; unchanged by retries.
  std::uint64_t number = 0;
  Instant deadline{};
  milliseconds deadline_class{0};
  // The error from the last attempt.
  std::optional<Error> last_error;
  // An earlier attempt may have reached a server and may still take effect.
  bool maybe_delivered = false;
};

class WriteRequest : public Request {
 public:
  virtual void encode(schema::Write::Builder target) const = 0;
  // `result` is not a failure.
  virtual void answer(schema::WriteResult::Reader result) = 0;

  // Gets a sequence number in a session (by default the client's) and is retried until answered.
  bool numbered = false;
  std::shared_ptr<LiveSession> session;
  // Sessions::failures() when it started to wait for the default session.
  std::optional<unsigned> failures_before;
  // The caller chose the session, so it is never replaced by another.
  bool bound = false;
  Sequence sequence;
};

class ReadRequest : public Request {
 public:
  virtual void encode(schema::Read::Builder target) const = 0;
  virtual void answer(schema::RangeResult::Reader result, schema::Header::Reader header,
                      const Consistency& got) = 0;
  virtual const Consistency& consistency() const = 0;
};

}  // namespace coord::internal
