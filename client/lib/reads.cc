#include "client/lib/reads.h"

#include "client/lib/convert.h"

namespace coord::internal {
namespace {

constexpr std::size_t kCallReadsMax = 64;
constexpr std::size_t kReadCallBytesMax = 256 * 1024;

ReadRequest& as_read(Request& request) {
  return static_cast<ReadRequest&>(request);
}

}  // namespace

void Reads::gather(Batch& batch) {
  std::size_t bytes = 0;
  while (!queue().empty() && batch.requests.size() < kCallReadsMax) {
    ReadRequest& request = as_read(*queue().first());
    bytes += request.bytes();
    if (!batch.requests.empty()) {
      if (bytes > kReadCallBytesMax) return;
      if (as_read(*batch.requests[0]).consistency() != request.consistency()) return;
    }
    take(batch);
  }
}

void Reads::send(Batch& batch) {
  std::uint64_t words = 32;
  for (const Request* request : batch.requests) words += request->bytes() / 8 + 1;
  auto call = batch.connection->kv().readRequest(capnp::MessageSize{words, 0});
  call.setDeadlineMs(deadline_ms(batch));
  encode(call.initConsistency(), as_read(*batch.requests[0]).consistency());
  auto reads = call.initReads(static_cast<unsigned>(batch.requests.size()));
  for (unsigned i = 0; i < reads.size(); ++i) as_read(*batch.requests[i]).encode(reads[i]);
  run(batch, call.send().then([this, &batch](auto&& answer) { on_answer(batch, answer); }));
}

void Reads::on_answer(Batch& batch, schema::Kv::ReadResults::Reader answer) {
  const auto results = answer.getResults();
  const auto header = answer.getHeader();
  const Consistency got = to_consistency(answer.getGot());
  note_header(batch, header);
  std::optional<Error> whole;
  if (answer.hasFailure()) {
    whole = to_error(answer.getFailure());
  } else if (results.size() != batch.requests.size()) {
    whole = make_error(ErrorCode::kInternal, "{} reads, {} results", batch.requests.size(),
                       results.size());
  }
  some_were_answered_ = false;
  for (unsigned i = 0; i < batch.requests.size(); ++i) {
    auto request = detach(batch, i);
    if (request == nullptr) continue;
    if (whole.has_value()) {
      attempt_failed(std::move(request), batch, *whole);
    } else if (results[i].isFailure()) {
      attempt_failed(std::move(request), batch, to_error(results[i].getFailure()));
    } else {
      some_were_answered_ = true;
      answered(*request);
      as_read(*request).answer(results[i].getRange(), header, got);
    }
  }
}

bool Reads::try_recover(Request&, const Error& error) {
  return error.code == ErrorCode::kOverloaded && some_were_answered_;
}

}  // namespace coord::internal
