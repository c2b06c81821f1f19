#include "schema/rpc/threads/relayed_sockets.h"

#include <kj/debug.h>

#include <algorithm>
#include <cstdint>
#include <optional>
#include <utility>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/stream.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"

namespace coord::rpc {

namespace {

constexpr std::size_t kSmallOutputBytes = TlsSession::kRecordBytes;
// Of larger outputs. Encrypting and sending that takes about half a millisecond.
constexpr std::size_t kBulkBytesPerTurn = 512 * limits::kKiB;

}  // namespace

class RelayedSockets::Socket final : private Stream::Relayer {
 public:
  Socket(Loop& loop, relay::Id id, relay::Socket moved, Reports& reports)
      : id_(id),
        reports_(reports),
        stream_(loop.impl(), std::move(moved), *this),
        reading_(read()) {}
  ~Socket() noexcept {}

  void take(relay::Order& order) {
    if (auto* output = std::get_if<relay::Output>(&order)) {
      if (output_.empty()) return output_.swap(output->bytes);
      output_.append_range(output->bytes);
    } else if (const auto* credit = std::get_if<relay::Credit>(&order)) {
      credit_ = credit->bytes;
      credited_.notify();
    } else if (std::holds_alternative<relay::Shutdown>(order)) {
      shuts_down_ = true;
    } else if (std::holds_alternative<relay::Abort>(order)) {
      abort();
    } else {
      close_ = std::get<relay::Close>(order);
    }
  }

  // Passes on the output, and then the orders that follow it.
  void send() {
    if (!output_.empty()) {
      const relay::Buffer output = std::exchange(output_, {});
      const auto piece = kj::arrayPtr(output.data(), output.size()).asBytes();
      // A refusal follows a failure, which the main loop has been told.
      if (stream_.post(kj::arrayPtr(&piece, 1), true) == nullptr) unreported_ += output.size();
      stream_.flush_now();
      on_sent();
    }
    if (shuts_down_) stream_.shutdownWrite();
    if (close_ && close_->is_cut_short) abort();
  }

  std::size_t output_bytes() const { return output_.size(); }
  bool closes() const { return close_.has_value(); }

  bool is_queued = false;  // in RelayedSockets::bulk_

 private:
  Task<void> read() {
    std::unique_ptr<kj::Exception> error;
    try {
      while (co_await stream_.fill()) {
        relay_input();
        while (credit_ == 0) co_await credited_.wait();
      }
    } catch (const kj::Exception& exception) {
      error = std::make_unique<kj::Exception>(exception);
    }
    reports_.push(id_, relay::InputEnded{std::move(error)});
  }

  void relay_input() {
    const auto input = stream_.buffered();
    credit_ = std::min(credit_ - std::min(credit_, input.size()), relay::kUnaskedBytes);
    const bool is_paused = credit_ == 0;
    const auto waiting = static_cast<std::uint32_t>(is_paused ? stream_.unread_bytes() : 0);
    reports_.push(id_, relay::Input{{input.begin(), input.end()}, is_paused, waiting});
    stream_.consume(input.size());
  }

  void abort() {
    output_ = relay::Buffer();
    stream_.evict();
  }

  std::size_t read_bytes_max() const override {
    return std::max(credit_, TlsSession::kRecordBytes);
  }
  // Encrypted bytes count in full, so the report lags a little until all are sent.
  void on_sent() override {
    if (unreported_ == 0) return;
    const std::size_t left = std::min(unreported_, stream_.unsent_bytes());
    reports_.push(id_, relay::Sent{std::exchange(unreported_, left) - left, left > 0});
  }
  void on_write_failed(const kj::Exception& why) override {
    reports_.push(id_, relay::WriteFailed{std::make_unique<kj::Exception>(why)});
  }
  void on_hangup(std::uint32_t events) override { reports_.push(id_, relay::HungUp{events}); }

  const relay::Id id_;
  Reports& reports_;
  std::size_t credit_ = relay::kUnaskedBytes;
  Signal credited_;
  relay::Buffer output_;        // not passed to the stream yet
  std::size_t unreported_ = 0;  // passed to it, and in no relay::Sent yet
  bool shuts_down_ = false;
  std::optional<relay::Close> close_;
  Stream stream_;
  Task<void> reading_;  // last, because it uses the others
};

RelayedSockets::RelayedSockets(Loop& loop, Reports::Post post)
    : loop_(loop), reports_(std::move(post)) {
  loop_.impl().after_output = [this] { end_turn(); };
}

RelayedSockets::~RelayedSockets() noexcept {
  loop_.impl().after_output = nullptr;
  send_bulk(SIZE_MAX);
}

void RelayedSockets::carry_out(Orders& orders) {
  for (auto& [id, order] : orders) {
    if (auto* adopted = std::get_if<relay::Adopt>(&order)) {
      auto socket = std::make_unique<Socket>(loop_, id, std::move(*adopted->socket), reports_);
      sockets_.emplace(id, std::move(socket));
    } else if (std::holds_alternative<relay::Mark>(order)) {
      mark();
    } else if (const auto found = sockets_.find(id); found != sockets_.end()) {
      Socket& socket = *found->second;
      socket.take(order);
      if (socket.is_queued) continue;
      socket.is_queued = socket.output_bytes() > kSmallOutputBytes;
      if (socket.is_queued) {
        bulk_.push_back(id);
      } else {
        send(id, socket);
      }
    }
  }
}

// A due timer makes the loop poll, and the turn then ends only after its clients.
void RelayedSockets::mark() {
  polling_ = loop_.timer()
                 .afterDelay(0 * kj::SECONDS)
                 .then([this] { is_mark_due_ = true; })
                 .eagerlyEvaluate(nullptr);
}

std::size_t RelayedSockets::send(relay::Id id, Socket& socket) {
  const std::size_t bytes = socket.output_bytes();
  socket.is_queued = false;
  socket.send();
  if (socket.closes()) {
    sockets_.erase(id);
    reports_.push(id, relay::Closed{});
  }
  return bytes;
}

void RelayedSockets::send_bulk(std::size_t bytes_max) {
  for (std::size_t bytes = 0; bytes < bytes_max && !bulk_.empty(); bulk_.pop_front()) {
    bytes += send(bulk_.front(), *sockets_.at(bulk_.front()));
  }
}

void RelayedSockets::end_turn() {
  if (std::exchange(is_mark_due_, false)) reports_.push(0, relay::Marked{});
  reports_.flush();
  if (bulk_.empty()) return;
  send_bulk(kBulkBytesPerTurn);
  reports_.flush();
  // For the rest, and for what sending has left to the end of a turn.
  loop_.post([] {});
}

}  // namespace coord::rpc
