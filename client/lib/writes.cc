#include "client/lib/writes.h"

#include <vector>

#include "client/lib/routing/convert.h"
#include "schema/limits.h"

namespace coord::internal {
namespace {

constexpr std::size_t kCallWritesMax = 64;
// Well below the smallest limit that a server can have, because sizes are estimates.
constexpr std::size_t kWriteCallBytesMax = limits::kConfigurableRequestBytesMin / 4 * 3;

WriteRequest& as_write(Request& request) {
  return static_cast<WriteRequest&>(request);
}
const WriteRequest& as_write(const Request& request) {
  return static_cast<const WriteRequest&>(request);
}

}  // namespace

void Writes::gather(Batch& batch) {
  std::size_t bytes = 0;
  while (!queue().empty() && batch.requests.size() < kCallWritesMax) {
    WriteRequest& request = as_write(*queue().first());
    bytes += request.bytes();
    if (bytes > kWriteCallBytesMax && !batch.requests.empty()) return;
    if (request.numbered && !number(request)) return;
    take(batch);
  }
}

// Assigns a sequence number. Returns false if the write must wait for a session.
bool Writes::number(WriteRequest& request) {
  if (!request.sequence.is_zero()) return true;
  if (request.session == nullptr) {
    request.session = sessions_.default_session();
    if (request.session == nullptr) {
      if (!request.failures_before.has_value()) request.failures_before = sessions_.failures();
      if (*request.failures_before == sessions_.failures()) return false;
      // Otherwise a user at the quota on leases could not make room.
      if (request.revokes && sessions_.failure().code == ErrorCode::kQuotaExceeded) {
        request.numbered = false;
        return true;
      }
      refuse_unnumbered(sessions_.failure());
      return false;
    }
  }
  request.sequence = request.session->take_sequence();
  return true;
}

void Writes::refuse_unnumbered(const Error& error) {
  std::vector<Request*> refused;
  for (Request* request = queue().first(); request != nullptr; request = Queue::after(*request)) {
    const WriteRequest& write = as_write(*request);
    if (write.numbered && write.session == nullptr) refused.push_back(request);
  }
  for (Request* request : refused) {
    queue().remove(*request);
    finish(std::unique_ptr<Request>(request), error);
  }
}

void Writes::send(Batch& batch) {
  std::uint64_t words = 32;
  for (const Request* request : batch.requests) words += request->bytes() / 8 + 1;
  auto call = batch.connection->kv().writeRequest(capnp::MessageSize{words, 0});
  call.setDeadlineMs(deadline_ms(batch));
  auto writes = call.initWrites(static_cast<unsigned>(batch.requests.size()));
  for (unsigned i = 0; i < writes.size(); ++i) {
    const WriteRequest& request = as_write(*batch.requests[i]);
    auto write = writes[i];
    if (request.numbered) {
      write.setSession(request.session->id.value());
      write.setSequence(request.sequence.value());
      write.setFirstOutstanding(request.session->first_outstanding().value());
      request.session->unacknowledged_bytes = 0;
    }
    request.encode(write);
  }
  run(batch, call.send().then([this, &batch](auto&& answer) { on_answer(batch, answer); }));
}

void Writes::on_answer(Batch& batch, schema::Kv::WriteResults::Reader answer) {
  const auto results = answer.getResults();
  note_header(batch, answer.getHeader());
  std::optional<Error> whole;
  if (answer.hasFailure()) {
    whole = to_error(answer.getFailure());
  } else if (results.size() != batch.requests.size()) {
    whole = make_error(ErrorCode::kInternal, "{} writes, {} results", batch.requests.size(),
                       results.size());
    whole->outcome = Outcome::kUnknown;
  }
  const std::size_t bytes = answer.totalSize().wordCount * sizeof(capnp::word);
  for (unsigned i = 0; i < batch.requests.size(); ++i) {
    auto request = detach(batch, i);
    if (request == nullptr) continue;
    if (i == 0 && as_write(*request).numbered)
      as_write(*request).session->unacknowledged_bytes += bytes;
    if (whole.has_value()) {
      attempt_failed(std::move(request), batch, *whole);
    } else if (results[i].isFailure()) {
      attempt_failed(std::move(request), batch, to_error(results[i]));
    } else {
      answered(*request);
      as_write(*request).answer(results[i]);
    }
  }
}

bool Writes::repeatable(const Request& request) const {
  return as_write(request).numbered;
}

void Writes::on_finished(Request& request) {
  const WriteRequest& write = as_write(request);
  if (!write.sequence.is_zero()) write.session->answered(write.sequence);
}

bool Writes::try_recover(Request& request, const Error& error) {
  if (error.code != ErrorCode::kSessionExpired) return false;
  WriteRequest& write = as_write(request);
  if (!write.numbered) return false;
  sessions_.lose(*write.session, Sessions::Loss::kByServer);
  // A write with no attempt in doubt can move to the next session. Otherwise it may have been
  // applied, and its stored response was lost with the session.
  if (write.bound || write.maybe_delivered) return false;
  write.session->answered(write.sequence);
  write.session = nullptr;
  write.sequence = Sequence();
  write.failures_before.reset();
  return true;
}

std::optional<Error> Writes::blocking_error(const Request& request) const {
  const WriteRequest& write = as_write(request);
  if (write.numbered && write.sequence.is_zero()) return sessions_.open_error();
  return std::nullopt;
}

}  // namespace coord::internal
