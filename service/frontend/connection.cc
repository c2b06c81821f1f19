#include "service/frontend/connection.h"

#include <array>
#include <utility>

#include "raft/base/limits.h"
#include "schema/rpc/net/stream.h"

namespace coord::frontend {

namespace {

// An idle connection holds a small buffer. A large one is used while reads fill it.
constexpr std::size_t kSmallReadBytes = 1 * limits::kKiB;
constexpr std::size_t kLargeReadBytes = 16 * limits::kKiB;
// Input that is buffered without being asked for.
constexpr std::size_t kReadAheadBytes = 2 * limits::kKiB;
// A larger buffer shrinks with its contents, because only those are charged to the budget.
constexpr std::size_t kKeptInputBytes = 128 * limits::kKiB;
// Each piece of output must be taken within the write timeout.
constexpr std::size_t kWritePieceBytes = 128 * limits::kKiB;
constexpr kj::Duration kLinger = 5 * kj::SECONDS;

kj::ArrayPtr<const kj::byte> as_piece(std::string_view bytes) {
  return kj::arrayPtr(bytes.data(), bytes.size()).asBytes();
}

}  // namespace

std::optional<kj::Promise<void>> start_write(
    kj::AsyncIoStream& stream, rpc::Stream* socket,
    kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces, bool urgent) {
  if (socket == nullptr) {
    return pieces.size() == 1 ? stream.write(pieces[0].begin(), pieces[0].size())
                              : stream.write(pieces);
  }
  KJ_IF_MAYBE (refused, socket->post(pieces, urgent)) return kj::Promise<void>(kj::mv(*refused));
  if (socket->unsent_bytes() <= kUnsentBytesMax) return std::nullopt;
  return socket->drained(kUnsentBytesMax);
}

Connection::Connection(kj::Own<kj::AsyncIoStream> stream, kj::Timer& timer, MemoryBudget& budget,
                       const service::PoolHolderPtr& holder)
    : stream_(kj::mv(stream)),
      socket_(dynamic_cast<rpc::Stream*>(stream_.get())),
      timer_(timer),
      requests_(budget.requests()),
      holder_(holder),
      request_memory_(
          budget, [this] { aborted_.notify(); }, holder),
      response_memory_(
          budget, [this] { aborted_.notify(); }, holder),
      receiving_(receive()) {}

void Connection::consume(std::size_t bytes) {
  consumed_ += bytes;
  if (consumed_ == input_.size()) {
    input_.clear();
    consumed_ = 0;
    if (input_.capacity() > kReadAheadBytes) input_.shrink_to_fit();
  } else if (input_.capacity() > kKeptInputBytes && input().size() < input_.capacity() / 4) {
    input_.erase(0, std::exchange(consumed_, 0));
    input_.shrink_to_fit();
  }
  if (input().size() < kReadAheadBytes) room_.notify();
}

kj::Promise<void> Connection::await_input(std::optional<kj::TimePoint> deadline) {
  if (input_ended_) return kj::READY_NOW;
  input_wanted_ = true;
  input_deadline_ = deadline;
  room_.notify();
  return arrived_.wait();
}

bool Connection::is_input_late() const {
  return socket_ != nullptr && socket_->is_input_late();
}

bool Connection::is_input_paused() const {
  return !input_wanted_ && input().size() >= kReadAheadBytes;
}

kj::Promise<void> Connection::when_input_ends() {
  if (input_ended_) return kj::READY_NOW;
  return ended_.wait();
}

bool Connection::has_client_closed() const {
  return input_ended_ || (socket_ != nullptr && socket_->has_peer_closed());
}

rpc::Task<void> Connection::write(std::string_view head, std::string_view body) {
  writing_bytes_ = body.size();
  set_pending(pending_bytes_);
  while (!head.empty() || !body.empty()) {
    const std::string_view part = body.substr(0, kWritePieceBytes);
    const std::array pieces = {as_piece(head), as_piece(part)};
    const auto used = kj::arrayPtr(pieces.data(), 2).slice(head.empty(), part.empty() ? 1 : 2);
    write_deadline_ = timer_.now() + kWriteTimeout;
    auto backlog = start_write(*stream_, socket_, used);
    if (backlog) co_await kj::mv(*backlog);
    response_memory_.advance(part.size());
    head = {};
    body.remove_prefix(part.size());
  }
  write_deadline_.reset();
  writing_bytes_ = 0;
  set_pending(pending_bytes_);
}

void Connection::set_pending(std::size_t bytes) {
  pending_bytes_ = bytes;
  response_memory_.hold(writing_bytes_ + pending_bytes_);
}

rpc::Task<void> Connection::close() {
  write_deadline_ = timer_.now() + kWriteTimeout;
  if (socket_ != nullptr) co_await socket_->drained(0);
  write_deadline_.reset();
  stream_->shutdownWrite();
  const kj::TimePoint deadline = timer_.now() + kLinger;
  while (!input_ended_ && timer_.now() < deadline) {
    consume(input().size());
    co_await await_input(deadline);
  }
}

void Connection::check_deadlines() {
  if (input_deadline_ && has_missed(*input_deadline_)) arrived_.notify();
  if (write_deadline_ && has_missed(*write_deadline_)) aborted_.notify();
}

rpc::Task<void> Connection::receive() {
  std::array<char, kSmallReadBytes> small;
  kj::Array<char> large;
  try {
    while (true) {
      while (is_input_paused()) co_await room_.wait();
      kj::ArrayPtr<char> buffer =
          large == nullptr ? kj::arrayPtr(small.data(), small.size()) : large.asPtr();
      const std::size_t bytes = co_await stream_->tryRead(buffer.begin(), 1, buffer.size());
      if (bytes == 0) break;
      input_.erase(0, std::exchange(consumed_, 0));
      input_.append(buffer.begin(), bytes);
      request_memory_.advance(bytes);
      if (bytes < buffer.size()) {
        large = nullptr;
      } else if (large == nullptr) {
        large = kj::heapArray<char>(kLargeReadBytes);
      }
      input_wanted_ = false;
      arrived_.notify();
    }
  } catch (const kj::Exception&) {
    // A reset ends the input like a close. The next write fails.
  }
  input_ended_ = true;
  arrived_.notify();
  ended_.notify();
}

}  // namespace coord::frontend
