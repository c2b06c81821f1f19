// Reading a member's state as a file.
#include <memory>
#include <utility>

#include "client/lib/convert.h"
#include "client/lib/perform.h"

namespace coord::internal {
namespace {

// Timeout for each snapshot chunk.
constexpr milliseconds kChunkTimeout{30'000};

struct OpenSnapshot {
  schema::SnapshotReader::Client reader;
  ResponseHeader header;
};

// Reads all chunks in order, requesting the next one while the sink consumes the current one.
rpc::Task<Result<std::uint64_t>> read_all(Core& core, schema::SnapshotReader::Client reader,
                                          SnapshotSink sink) {
  using Answer = capnp::Response<schema::SnapshotReader::ReadResults>;
  const auto ask = [&core, &reader](std::uint64_t offset) {
    auto request = reader.readRequest();
    request.setOffset(offset);
    return core.environment().timer.timeoutAfter(to_kj(kChunkTimeout),
                                                 kj::Promise<Answer>(request.send()));
  };
  std::uint64_t offset = 0;
  auto asked = ask(0);
  while (true) {
    const Answer answer = co_await kj::mv(asked);
    if (answer.hasFailure()) co_return to_error(answer.getFailure());
    const std::string_view data(reinterpret_cast<const char*>(answer.getData().begin()),
                                answer.getData().size());
    const SnapshotPiece piece{.data = data, .offset = offset, .size = answer.getSize()};
    offset += data.size();
    const bool complete = piece.size != 0 && offset >= piece.size;
    if (piece.size != 0 && data.empty() && !complete) {
      co_return make_error(ErrorCode::kInternal, "the member sent an empty snapshot chunk");
    }
    if (!complete) asked = ask(offset);
    const Status taken = sink(piece);
    if (!taken.ok()) co_return taken.error();
    if (complete) co_return offset;
  }
}

}  // namespace

rpc::Task<Result<SnapshotResult>> perform(Core& core, op::ReadSnapshot op) {
  using Opened = std::shared_ptr<OpenSnapshot>;
  const Instant deadline = core.deadline(op.options.timeout);
  const auto attempt = [&core, local = op.options.local, deadline](Connection& connection) {
    auto request = connection.maintenance().snapshotRequest();
    request.setLocal(local);
    request.setDeadlineMs(server_deadline_ms(deadline, core.environment().clock()));
    return core.calls().send(connection, kj::mv(request), [](auto&& answer) -> Result<Opened> {
      if (answer.hasFailure()) return to_error(answer.getFailure());
      return std::make_shared<OpenSnapshot>(
          OpenSnapshot{answer.getSnapshot(), to_header(answer.getHeader())});
    });
  };
  const Result<Opened> opened = co_await core.calls().retry<Opened>(
      {.route = Route::kAny,
       .deadline = deadline,
       .attempt_timeout = core.timeout_or_default(op.options.timeout)},
      attempt);
  if (!opened.ok()) co_return opened.error();
  std::string reason;
  try {
    auto reading = read_all(core, (*opened)->reader, std::move(op.sink));
    const Result<std::uint64_t> size = co_await std::move(reading);
    if (!size.ok()) co_return size.error();
    co_return SnapshotResult{.size = *size, .header = (*opened)->header};
  } catch (const kj::Exception& exception) {
    reason = exception.getDescription().cStr();
  }
  co_return make_error(ErrorCode::kConnectionLost,
                       "the connection was lost while reading the snapshot: {}", reason);
}

}  // namespace coord::internal
