#include "schema/rpc/message_stream.h"

#include <capnp/rpc.capnp.h>
#include <capnp/serialize-async.h>
#include <capnp/serialize.h>
#include <kj/debug.h>

#include <algorithm>
#include <array>
#include <memory_resource>
#include <utility>
#include <vector>

#include "schema/rpc/framing.h"
#include "schema/rpc/sync.h"

namespace coord::rpc {

namespace {

// Our own Finish messages are much smaller than this.
constexpr std::size_t kFinishWordsMax = 8;
// In addition to what the kernel buffers.
constexpr std::size_t kBacklogBytes = 512 * limits::kKiB;
// A client leaves a member that sends nothing for 500 ms.
constexpr kj::Duration kPingInterval = 200 * kj::MILLISECONDS;
// An unanswered ping takes memory, so a sender that trickles less than this gets none.
constexpr std::size_t kPingedReadBytes = 1 * limits::kKiB;

}  // namespace

MessageStream::MessageStream(kj::AsyncIoStream& stream, kj::Timer& timer,
                             MessageStreamOptions options)
    : stream_(stream),
      ours_(dynamic_cast<Stream*>(&stream)),
      timer_(timer),
      options_(options),
      last_received_(timer.now()),
      tasks_(*this) {
  if (ours_ == nullptr) other_written_ = kj::Promise<void>(kj::READY_NOW).fork();
}

// ---------------------------------------------------------------------------------------------
// Reading

kj::Promise<MessageStream::Received> MessageStream::receive(const capnp::ReaderOptions& options) {
  KJ_IF_MAYBE (why, broken_) return kj::cp(*why);
  if (ours_ == nullptr) return other_reads_.wrap<Received>(receive_from_other(options));
  if (options_.hold_reads && blocked()) return receive_from_ours(options);
  Received received;
  KJ_IF_MAYBE (exception, kj::runCatchingExceptions([&] { received = take_buffered(options); })) {
    return kj::mv(*exception);
  }
  if (received != nullptr) return kj::mv(received);
  return receive_from_ours(options);
}

MessageStream::Received MessageStream::take_buffered(const capnp::ReaderOptions& options) {
  const auto buffered = ours_->buffered();
  const auto size = framed_size(buffered, options_.message_bytes_max);
  if (!size.has_value() || *size > buffered.size()) return nullptr;
  if (meter() != nullptr && meter()->account().needs_turn(*size)) return nullptr;
  auto reader = read_framed(buffered.first(*size), options);
  ours_->consume(*size);
  return kj::mv(reader);
}

Task<MessageStream::Received> MessageStream::receive_from_ours(capnp::ReaderOptions options) {
  if (options_.hold_reads && blocked()) co_await until_written();
  MessageAssembler assembler(options_.message_bytes_max);
  while (true) {
    throw_if_broken();
    if (assembler.empty()) {
      KJ_IF_MAYBE (reader, take_buffered(options)) co_return kj::mv(*reader);
    }
    ours_->consume(assembler.take(ours_->buffered()));
    const std::size_t size = assembler.size().value_or(0);
    const bool is_allowed = assembler.complete() || size <= options_.unadmitted_bytes_max;
    if (meter() != nullptr) {
      if (is_allowed && !meter()->account().admit(size, assembler.received())) {
        co_await await_turn(assembler);
      }
      meter()->set_partial(assembler.complete() ? 0 : assembler.received());
    }
    if (assembler.complete()) {
      incomplete_since_.reset();
      next_ping_.reset();
      auto reader = assembler.read(options);
      if (meter() != nullptr) reader = reader.attach(meter()->account().finish());
      co_return kj::mv(reader);
    }
    if (!assembler.empty() && !incomplete_since_) incomplete_since_ = timer_.now();
    if (!is_allowed) {
      auto paf = kj::newPromiseAndFulfiller<void>();
      admitted_ = kj::mv(paf.fulfiller);
      co_await kj::mv(paf.promise);
      continue;
    }
    if (!ours_->buffered().empty()) continue;
    if (!co_await ours_->fill()) break;
    last_received_ = timer_.now();
    if (next_ping_ && ours_->buffered().size() >= kPingedReadBytes) ping_if_due();
  }
  if (!assembler.empty()) {
    kj::throwFatalException(
        KJ_EXCEPTION(DISCONNECTED, "the stream ended in the middle of a message"));
  }
  co_return Received();
}

Task<void> MessageStream::await_turn(const MessageAssembler& message) {
  Meter::Account& account = meter()->account();
  meter()->set_partial(0);
  next_ping_ = timer_.now() + kPingInterval;
  while (!account.admit(*message.size(), message.received())) {
    co_await account.when_admitted().exclusiveJoin(timer_.atTime(*next_ping_));
    throw_if_broken();
    ping_if_due();
  }
}

void MessageStream::ping_if_due() {
  if (timer_.now() < *next_ping_) return;
  next_ping_ = timer_.now() + kPingInterval;
  ping_();
}

Task<MessageStream::Received> MessageStream::receive_from_other(capnp::ReaderOptions options) {
  if (options_.hold_reads) co_await until_written();
  options.traversalLimitInWords = std::min<std::uint64_t>(
      options.traversalLimitInWords, options_.message_bytes_max / sizeof(capnp::word));
  auto received = co_await capnp::tryReadMessage(stream_, options);
  last_received_ = timer_.now();
  co_return kj::mv(received);
}

void MessageStream::admit() {
  options_.unadmitted_bytes_max = SIZE_MAX;
  KJ_IF_MAYBE (admitted, admitted_) (*admitted)->fulfill();
}

bool MessageStream::blocked() const {
  if (ours_ == nullptr) return other_writes_ > 0;
  return ours_->unsent_bytes() > kStreamWriteBufferMax;
}

Task<void> MessageStream::until_written() {
  while (blocked()) {
    auto written = ours_ != nullptr ? ours_->drained() : other_written_.addBranch();
    co_await kj::mv(written);
  }
}

// ---------------------------------------------------------------------------------------------
// Writing

namespace {

bool is_finish(MessageStream::Segments segments) {
  if (segments.size() != 1 || segments[0].size() > kFinishWordsMax) return false;
  capnp::SegmentArrayMessageReader message(segments);
  return message.getRoot<capnp::rpc::Message>().isFinish();
}

}  // namespace

void MessageStream::write(Segments message) {
  if (ours_ == nullptr) return write_to_other(message);
  std::array<std::byte, 512> room;
  std::pmr::monotonic_buffer_resource memory(room.data(), room.size());
  // The segment table: the segment count minus one, the sizes, and padding to a whole word.
  std::pmr::vector<std::uint32_t> table((message.size() / 2 + 1) * 2, &memory);
  std::pmr::vector<kj::ArrayPtr<const kj::byte>> pieces(message.size() + 1, &memory);
  table[0] = static_cast<std::uint32_t>(message.size() - 1);
  pieces[0] = kj::arrayPtr(table.data(), table.size()).asBytes();
  for (std::size_t i = 0; i < message.size(); ++i) {
    table[i + 1] = static_cast<std::uint32_t>(message[i].size());
    pieces[i + 1] = message[i].asBytes();
  }
  // post() sends or copies the pieces before it returns.
  KJ_IF_MAYBE (refused,
               ours_->post(kj::arrayPtr(pieces.data(), pieces.size()), !is_finish(message))) {
    tasks_.add(kj::mv(*refused));
  } else if (blocked()) {
    start_stall_watch();
  }
}

void MessageStream::flush() {
  if (ours_ != nullptr) ours_->flush_now();
}

kj::Maybe<kj::Promise<void>> MessageStream::backlog() {
  if (ours_ == nullptr && other_writes_ > 0) return other_written_.addBranch();
  if (ours_ == nullptr || ours_->unsent_bytes() <= kBacklogBytes) return nullptr;
  start_stall_watch();
  return ours_->drained(kBacklogBytes);
}

void MessageStream::start_stall_watch() {
  if (!std::exchange(watching_for_stall_, true)) tasks_.add(watch_for_stall());
}

void MessageStream::write_to_other(Segments message) {
  ++other_writes_;
  auto words = capnp::messageToFlatArray(message);
  other_written_ =
      other_written_.addBranch()
          .then([this, words = kj::mv(words)]() mutable {
            const auto bytes = words.asBytes();
            const auto timeout = to_kj(options_.stall_timeout);
            return timer_.timeoutAfter(timeout, stream_.write(bytes.begin(), bytes.size()))
                .attach(kj::mv(words));
          })
          .then([this] { --other_writes_; })
          .fork();
  tasks_.add(other_written_.addBranch());
}

// Checks for progress several times per `stall_timeout`, while there is a backlog.
Task<void> MessageStream::watch_for_stall() {
  constexpr int kChecks = 4;
  const auto backlogged = [this] { return ours_->unsent_bytes() > kBacklogBytes; };
  const auto interval = to_kj(options_.stall_timeout) / kChecks;
  std::uint64_t sent = ours_->sent_bytes();
  for (int checks = 0; checks < kChecks && backlogged(); ++checks) {
    co_await timer_.afterDelay(interval);
    if (ours_->sent_bytes() != sent) checks = -1;
    sent = ours_->sent_bytes();
  }
  watching_for_stall_ = false;
  if (backlogged()) kj::throwFatalException(KJ_EXCEPTION(DISCONNECTED, "the peer is not reading"));
}

void MessageStream::break_off(const kj::Exception& why) {
  if (broken_ != nullptr) return;
  broken_ = kj::cp(why);
  KJ_IF_MAYBE (admitted, admitted_) (*admitted)->reject(kj::cp(why));
  if (ours_ != nullptr) {
    ours_->break_off(why);
  } else {
    other_reads_.cancel(why);
  }
}

void MessageStream::throw_if_broken() const {
  KJ_IF_MAYBE (why, broken_) kj::throwFatalException(kj::cp(*why));
}

kj::Promise<void> MessageStream::end() {
  if (ours_ == nullptr) {
    return other_written_.addBranch().then([this] { stream_.shutdownWrite(); });
  }
  stream_.shutdownWrite();
  return ours_->drained();
}

}  // namespace coord::rpc
