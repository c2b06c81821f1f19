#include "schema/rpc/net/acceptor.h"

#include <kj/debug.h>

#include <algorithm>
#include <array>
#include <string_view>
#include <utility>

#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/net/stream.h"
#include "schema/rpc/other_protocols.h"
#include "schema/rpc/tls/handshake_workers.h"

namespace coord::rpc {

namespace {

// Between these batches the loop serves everything else, including the connections just started.
constexpr std::size_t kStartsPerTurnMax = 32;
// Accepting costs far less than a login. It keeps the kernel's queue short, in which every host
// would wait behind one host's flood.
constexpr int kAcceptsPerTurnMax = 128;
// Making room frees a descriptor only once its I/O thread has closed it. Beyond this many, new
// connections wait in the kernel.
constexpr std::size_t kUnclosedMax = 32;

std::string address_of(kj::AsyncIoStream& stream) {
  SocketAddress address;
  kj::uint length = sizeof(address.storage);
  // Not every stream has one.
  kj::runCatchingExceptions(
      [&] { stream.getpeername(reinterpret_cast<sockaddr*>(&address.storage), &length); });
  return address.to_string();
}

// Puts the first bytes back, for stream types that cannot be peeked at.
class RewoundStream final : public kj::AsyncIoStream {
 public:
  RewoundStream(std::string first, kj::Own<kj::AsyncIoStream> rest)
      : first_(std::move(first)), rest_(kj::mv(rest)) {}

  kj::Promise<size_t> tryRead(void* buffer, size_t bytes_min, size_t bytes_max) override {
    if (first_.empty() || bytes_max == 0) return rest_->tryRead(buffer, bytes_min, bytes_max);
    auto* bytes = static_cast<char*>(buffer);
    const size_t copied = first_.copy(bytes, bytes_max);
    first_.erase(0, copied);
    if (bytes_min <= copied) return copied;
    return rest_->tryRead(bytes + copied, bytes_min - copied, bytes_max - copied)
        .then([copied](size_t got) { return got + copied; });
  }
  kj::Promise<void> write(const void* buffer, size_t size) override {
    return rest_->write(buffer, size);
  }
  kj::Promise<void> write(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces) override {
    return rest_->write(pieces);
  }
  kj::Promise<void> whenWriteDisconnected() override { return rest_->whenWriteDisconnected(); }
  void shutdownWrite() override { rest_->shutdownWrite(); }
  void abortRead() override { rest_->abortRead(); }

 private:
  std::string first_;
  kj::Own<kj::AsyncIoStream> rest_;
};

bool starts_tls(std::string_view start) {
  return static_cast<std::byte>(start.front()) == kTlsHandshakeByte;
}

// Sets Arrival::start. False if the stream ends before its first byte.
Task<bool> peek(Arrival& arrival, const AcceptorOptions& options) {
  const auto is_enough = [&options](std::string_view start) {
    return start.size() == Arrival::kStartBytesMax ||
           (!start.empty() && (starts_tls(start) || !options.needs_more(start)));
  };
  auto* ours = dynamic_cast<Stream*>(arrival.stream.get());
  if (ours != nullptr) {
    const bool has_data = co_await ours->fill();
    if (!has_data) co_return false;
    const auto bytes = ours->buffered();
    arrival.start.assign(reinterpret_cast<const char*>(bytes.data()),
                         std::min(bytes.size(), Arrival::kStartBytesMax));
    if (is_enough(arrival.start)) co_return true;
  }
  std::string start;
  while (!is_enough(start)) {
    char next = 0;
    const std::size_t got = co_await arrival.stream->tryRead(&next, 1, 1);
    if (got == 0) break;
    start += next;
  }
  if (start.empty()) co_return false;
  arrival.start = start;
  if (ours != nullptr) {
    ours->put_back(reinterpret_cast<const std::byte*>(start.data()), start.size());
  } else {
    arrival.stream = kj::heap<RewoundStream>(std::move(start), kj::mv(arrival.stream));
  }
  co_return true;
}

// Closing with unread input would reset the connection, and the last output could be lost.
Task<void> close_gently(kj::AsyncIoStream& stream) {
  constexpr std::size_t kDiscardedBytesMax = 2 * limits::kMiB;
  stream.shutdownWrite();
  std::array<std::byte, 2048> discarded;
  for (std::size_t total = 0; total < kDiscardedBytesMax;) {
    const std::size_t got = co_await stream.tryRead(discarded.data(), 1, discarded.size());
    if (got == 0) break;
    total += got;
  }
}

}  // namespace

Task<void> refuse_in_text(kj::AsyncIoStream& stream, std::string sentence) {
  const std::string response = text_refusal(sentence);
  co_await stream.write(response.data(), response.size());
  co_await close_gently(stream);
}

struct Acceptor::Waiter {
  Signal started;
  bool is_queued = true;
};

Acceptor::Acceptor(kj::Timer& timer, AcceptorOptions options, Serve serve)
    : timer_(timer),
      options_(std::move(options)),
      serve_(std::move(serve)),
      unadmitted_(std::make_shared<std::set<Id>>()),
      workers_(options_.tls.context == nullptr
                   ? nullptr
                   : std::make_unique<HandshakeWorkers>(timer, options_.tls.handshakes)),
      tasks_(*this) {
  tasks_.add(start_in_turns());
}

Acceptor::~Acceptor() noexcept {}

kj::Promise<void> Acceptor::listen(kj::Own<kj::ConnectionReceiver> receiver, Remote preset) {
  return accept_from(kj::mv(receiver), std::move(preset));
}

Task<void> Acceptor::accept_from(kj::Own<kj::ConnectionReceiver> receiver, Remote preset) {
  while (true) {
    for (int i = 0; i < kAcceptsPerTurnMax; ++i) {
      while (is_full() && options_.unclosed() >= kUnclosedMax) {
        co_await timer_.afterDelay(1 * kj::MILLISECONDS);
      }
      add(co_await receiver->accept(), preset);
    }
    co_await timer_.afterDelay(1 * kj::NANOSECONDS);
  }
}

Task<void> Acceptor::start_in_turns() {
  while (true) {
    for (std::size_t i = 0; i < kStartsPerTurnMax; ++i) {
      while (backlog_.empty()) co_await backlog_grown_.wait();
      Waiter& next = *backlog_.pop();
      next.is_queued = false;
      next.started.notify();
    }
    co_await timer_.afterDelay(1 * kj::NANOSECONDS);
  }
}

Task<void> Acceptor::await_turn(const Remote& remote) {
  Waiter waiter;
  const auto place = backlog_.push(split_port(remote.address).host, &waiter);
  KJ_DEFER(if (waiter.is_queued) backlog_.erase(place));
  backlog_grown_.notify();
  co_await waiter.started.wait();
}

void Acceptor::add(kj::Own<kj::AsyncIoStream> stream, const Remote& preset) {
  const Id id = ++stats_.accepted;
  if (is_full()) {
    if (unadmitted_->empty()) {
      ++stats_.refused;
      return;
    }
    evict(*unadmitted_->begin());
  }
  auto evicted = kj::newPromiseAndFulfiller<void>();
  open_.emplace(id, kj::mv(evicted.fulfiller));
  unadmitted_->insert(id);
  tasks_.add(run(id, kj::mv(stream), preset).promise().exclusiveJoin(kj::mv(evicted.promise)));
}

// The connection is closed a little later, and may be evicted again until then.
void Acceptor::evict(Id id) {
  if (!open_.contains(id)) return;
  ++stats_.refused;
  open_.at(id)->fulfill();
  forget(id);
}

void Acceptor::forget(Id id) {
  open_.erase(id);
  unadmitted_->erase(id);
}

Task<void> Acceptor::run(Id id, kj::Own<kj::AsyncIoStream> stream, Remote preset) {
  KJ_DEFER(forget(id));
  Arrival arrival;
  arrival.remote = std::move(preset);
  arrival.remote.address = address_of(*stream);
  arrival.stream = kj::mv(stream);
  arrival.admit = [unadmitted = unadmitted_, id] { unadmitted->erase(id); };
  bool is_queued = false;
  kj::Promise<bool> preparing = prepare(id, arrival, is_queued);
  if (options_.timeout > Duration::zero()) preparing = preparing.exclusiveJoin(time_out(is_queued));
  const bool prepared = co_await kj::mv(preparing);
  if (!prepared) co_return;
  // The queue of handshakes has paced the others.
  if (!arrival.remote.encrypted) co_await await_turn(arrival.remote);
  co_await serve_(std::move(arrival));
}

// Counts in checks, so that neither our backlog nor our own pause is taken for the client's delay.
Task<bool> Acceptor::time_out(const bool& is_queued) {
  constexpr int kChecks = 4;
  for (int checks = 0; checks < kChecks;) {
    co_await timer_.afterDelay(to_kj(options_.timeout) / kChecks);
    if (!is_queued) ++checks;
  }
  co_return false;
}

Task<bool> Acceptor::prepare(Id id, Arrival& arrival, bool& is_queued) {
  const bool has_data = co_await peek(arrival, options_);
  if (!has_data || !starts_tls(arrival.start)) co_return has_data;
  auto* stream = dynamic_cast<Stream*>(arrival.stream.get());
  if (options_.tls.context == nullptr || stream == nullptr) {
    report_failure(arrival.remote.address, "the client uses TLS, but this port has no certificate");
    // TLS libraries report any answer that is not TLS as such; an alert would mislead.
    co_await refuse_in_text(*arrival.stream, "This port does not use TLS.");
    co_return false;
  }
  const bool secured = co_await secure(id, *stream, arrival.remote.address, is_queued);
  if (!secured) co_return false;
  arrival.remote.encrypted = true;
  arrival.remote.certificate = stream->tls()->peer_certificate();
  co_return co_await peek(arrival, options_);
}

Task<bool> Acceptor::secure(Id id, Stream& stream, const std::string& address, bool& is_queued) {
  std::optional<std::string> failure;
  try {
    const bool established = co_await shake_hands(id, stream, is_queued);
    if (established) ++stats_.tls_handshakes;
    co_return established;
  } catch (const kj::Exception& exception) {
    failure = tls_failure(exception);
    if (!failure) throw;
  }
  report_failure(address, *failure);
  co_await close_gently(stream);
  co_return false;
}

Task<bool> Acceptor::shake_hands(Id id, Stream& stream, bool& is_queued) {
  HandshakeWorkers::Handshake handshake(*workers_, stream.loop(), [this, id] { evict(id); });
  const kj::TimePoint arrived = timer_.now();
  is_queued = true;
  co_await handshake.begin();
  // The client may have given up meanwhile.
  if (timer_.now() > arrived && stream.has_peer_closed()) co_return false;
  stream.start_tls(*options_.tls.context,
                   {.client_certificates = options_.tls.client_certificates});
  while (true) {
    is_queued = true;
    co_await handshake.run(stream.handshake_step());
    is_queued = false;
    if (stream.finish_step()) co_return true;
    using Answered = HandshakeWorkers::Handshake::Answered;
    handshake.await_client(stream.sent_bytes() + stream.unsent_bytes() > 0 ? Answered::kYes
                                                                           : Answered::kNotYet);
    const bool has_data = co_await stream.fill();
    if (!has_data) co_return false;
  }
}

void Acceptor::report_failure(const std::string& address, const std::string& reason) {
  ++stats_.tls_failures;
  if (options_.tls.failed) options_.tls.failed(address, reason);
}

// A broken connection is the peer's problem, and was already reported to the calls on it.
void Acceptor::taskFailed(kj::Exception&&) {}

}  // namespace coord::rpc
