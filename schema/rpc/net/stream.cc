#include "schema/rpc/net/stream.h"

#include <kj/debug.h>
#include <kj/string.h>
#include <poll.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <system_error>
#include <utility>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/read_node.h"

namespace coord::rpc {

namespace {
kj::Exception::Type type_of(int error) {
  switch (error) {
    case ECONNREFUSED:
    case ECONNRESET:
    case ECONNABORTED:
    case EHOSTDOWN:
    case EHOSTUNREACH:
    case ENETDOWN:
    case ENETRESET:
    case ENETUNREACH:
    case ENOTCONN:
    case EPIPE:
    case ESHUTDOWN:
    case ETIMEDOUT:
      return kj::Exception::Type::DISCONNECTED;
    case EMFILE:
    case ENFILE:
    case ENOBUFS:
    case ENOMEM:
    case EADDRNOTAVAIL:
      return kj::Exception::Type::OVERLOADED;
    default:
      return kj::Exception::Type::FAILED;
  }
}
}  // namespace

kj::Exception system_error(const char* operation, int error) {
  return kj::Exception(type_of(error), __FILE__, __LINE__,
                       kj::str(operation, ": ", std::generic_category().message(error).c_str()));
}

void require_success(const char* operation, int result) {
  if (result < 0) kj::throwFatalException(system_error(operation, errno));
}

namespace {
constexpr std::size_t kPiecesMax = 64;  // of one writev
constexpr std::size_t kLingeringBytesMax = 4 * limits::kKiB;
// Larger writes go straight to the kernel: buffering would cost a copy, which is not worth saving
// one system call.
constexpr std::size_t kGatheredBytesMax = 64 * limits::kKiB;
constexpr std::size_t kCopiedInputBytesMax = 8 * limits::kKiB;
// A close cancels the connection's calls, so it counts like the arrival of some tens of them.
constexpr std::size_t kCloseBytes = 8 * limits::kKiB;
constexpr std::uint32_t kHungUp = EPOLLERR | EPOLLHUP;  // both directions closed, or reset
// A short read clears only EPOLLIN: it stops before the end of the input, and before urgent data.
constexpr std::uint32_t kReadable = EPOLLIN | EPOLLPRI | EPOLLRDHUP | kHungUp;
}  // namespace

ReadNode::~ReadNode() noexcept {
  if (stream_ == nullptr) return;
  stream_->reader_ = nullptr;
  if (got_ > 0) stream_->put_back(target_.buffer, got_);
}

void ReadNode::taken() {
  if (stream_ != nullptr) stream_->reader_ = nullptr;
  stream_ = nullptr;
}

Stream::Stream(Loop::Impl& loop, kj::AutoCloseFd socket)
    : loop_(loop), socket_(kj::mv(socket)), out_(loop.write_blocks) {
  loop_.poller().add(fd(), *this);
}

Stream::Stream(Loop::Impl& loop, relay::Socket socket, Relayer& relayer)
    : loop_(loop), socket_(kj::mv(socket.descriptor)), relayer_(&relayer), out_(loop.write_blocks) {
  if (socket.tls) tls_ = std::make_unique<TlsSession>(std::move(socket.tls), loop.write_blocks);
  // The descriptor must stay open even so: see Relay::descriptor.
  KJ_IF_MAYBE (refused, kj::runCatchingExceptions([this] { loop_.poller().add(fd(), *this); })) {
    break_off(*refused);
  }
}

Stream::~Stream() noexcept {
  if (meter() != nullptr) meter_->close();
  relayer_ = nullptr;
  if (tls_ != nullptr) shutdown_ = true;  // sends close_notify, unless output is cut short
  if (relay_ != nullptr) {
    close_relay();
  } else if ((shutdown_ || !out_.empty()) && write_error_ == nullptr && !waiting_writable_) {
    flush();
  }
  if (scheduled_ || dirty_ || lingering_) loop_.forget(*this);
  if (reader_ != nullptr) {
    if (!reader_->ready()) reader_->fail(KJ_EXCEPTION(DISCONNECTED, "the stream was destroyed"));
    reader_->detach();
  }
  if (in_ != nullptr) drop_buffer();
  if (relay_ == nullptr) loop_.poller().remove(fd());
}

void Stream::on_events(std::uint32_t events) {
  loop_.busy_poll.note_event(fd(), loop_.now());
  if (const std::uint32_t ends = events & (kHungUp | EPOLLRDHUP); ends != 0) note_hangup(ends);
  note_ready((events & kHungUp) != 0 ? events | EPOLLOUT : events);  // a write reports the error
}

void Stream::note_hangup(std::uint32_t events) {
  hangups_ |= events;
  if (relayer_ != nullptr) relayer_->on_hangup(events);
  if ((events & kHungUp) == 0) return;
  KJ_IF_MAYBE (disconnect, disconnect_) (*disconnect)->fulfill();
}

void Stream::note_ready(std::uint32_t events) {
  events_ |= events;
  // Input that was too large for one read does not queue again.
  const bool is_request = is_client() && can_read();
  if (is_request && !std::exchange(scheduled_, true)) loop_.queue_client(*this);
  schedule_transfer();
}

// Without a pending read, the data stays in the kernel.
bool Stream::can_read() const {
  return (events_ & kReadable) != 0 && reader_ != nullptr && !reader_->ready();
}

void Stream::schedule_transfer() {
  const bool has_work = can_read() || (waiting_writable_ && (events_ & EPOLLOUT) != 0);
  if (!has_work || scheduled_) return;
  scheduled_ = true;
  if (is_client()) return loop_.continue_client(*this);
  loop_.mark_ready(*this);
}

std::size_t Stream::unread_bytes() const {
  if (relay_ != nullptr) return relay_->input.size() + relay_->waiting_bytes;
  int unread = 0;
  if ((events_ & kReadable) != 0) ::ioctl(fd(), FIONREAD, &unread);
  return static_cast<std::size_t>(unread);
}

std::uint64_t Stream::pending_bytes() const {
  if (hangups_ != 0) return kCloseBytes;
  return (can_read() ? unread_bytes() : 0) + (waiting_writable_ ? queued_bytes() : 0);
}

std::uint64_t Stream::transfer() {
  scheduled_ = false;
  const auto total = [this] { return sent_bytes_ + relayed_bytes_ + received_bytes_; };
  const std::uint64_t before = total();
  if ((events_ & EPOLLOUT) != 0 && std::exchange(waiting_writable_, false)) flush();
  if (can_read() && relay_ != nullptr) {
    receive_relayed(*reader_);
  } else if (can_read() && tls_ != nullptr && tls_->established()) {
    receive_encrypted(*reader_);
  } else if (can_read()) {
    receive_into(*reader_);
  }
  return total() - before + (end_of_file_ || read_error_ != nullptr ? kCloseBytes : 0);
}

// ---------------------------------------------------------------------------------------------
// Reading

template <class T>
kj::Promise<T> Stream::start_read(const ReadTarget& target) {
  auto* node = new ReadNodeOf<T>(*this, target);
  auto promise = internal::to_promise<T>(internal::own(node));
  start_reader(*node);
  return promise;
}

kj::Promise<size_t> Stream::tryRead(void* buffer, size_t bytes_min, size_t bytes_max) {
  return start_read<size_t>({static_cast<std::byte*>(buffer), bytes_min, bytes_max});
}

kj::Promise<bool> Stream::fill() {
  return start_read<bool>({});
}

void Stream::start_reader(ReadNode& reader) {
  if (reader_ != nullptr) {
    if (!reader_->ready()) {
      reader.detach();
      return reader.fail(KJ_EXCEPTION(FAILED, "a read is already pending on this stream"));
    }
    reader_->detach();
  }
  reader_ = &reader;
  continue_reader(reader);
}

void Stream::continue_reader(ReadNode& reader) {
  if (take_buffered(reader)) return reader.finish(false);
  if (end_of_file_) return reader.finish(true);
  KJ_IF_MAYBE (error, read_error_) return reader.fail(kj::cp(*error));
  if (relay_ != nullptr) give_credit();
  schedule_transfer();
}

// Returns true if the read is satisfied.
bool Stream::take_buffered(ReadNode& reader) {
  if (!reader.into_buffer()) return !buffered().empty();
  while (reader.free_bytes() > 0 && !buffered().empty()) {
    const auto source = buffered().first(std::min(buffered().size(), reader.free_bytes()));
    std::memcpy(reader.free_space(), source.data(), source.size());
    reader.add(source.size());
    consume(source.size());
  }
  return reader.satisfied();
}

std::span<const std::byte> Stream::buffered() const {
  if (!returned_.empty()) return std::span(returned_).subspan(returned_begin_);
  return {in_.get() + in_begin_, in_end_ - in_begin_};
}

void Stream::consume(std::size_t bytes) {
  if (!returned_.empty()) {
    returned_begin_ += bytes;
    if (returned_begin_ == returned_.size()) {
      returned_ = std::vector<std::byte>();
      returned_begin_ = 0;
      if (relay_ != nullptr) charge_credit(0);
    }
    return;
  }
  in_begin_ += bytes;
  if (in_begin_ == in_end_ && in_ != nullptr) drop_buffer();
}

void Stream::drop_buffer() {
  if (in_end_ > kCopiedInputBytesMax) loop_.read_blocks.give_back(std::move(in_));
  in_ = nullptr;
  in_begin_ = in_end_ = 0;
  update_meter();
}

void Stream::put_back(const std::byte* data, std::size_t bytes) {
  if (returned_.empty() && in_begin_ >= bytes) {
    in_begin_ -= bytes;
    std::memcpy(in_.get() + in_begin_, data, bytes);
    return;
  }
  returned_.erase(returned_.begin(),
                  returned_.begin() + static_cast<std::ptrdiff_t>(returned_begin_));
  returned_begin_ = 0;
  returned_.insert(returned_.begin(), data, data + bytes);
}

// As readv(), but EINTR is retried.
ssize_t Stream::receive(std::span<iovec> pieces) {
  ssize_t got;
  do {
    got = pieces.size() == 1 ? ::recv(fd(), pieces[0].iov_base, pieces[0].iov_len, 0)
                             : ::readv(fd(), pieces.data(), static_cast<int>(pieces.size()));
  } while (got < 0 && errno == EINTR);
  if (got > 0) received_bytes_ += static_cast<std::size_t>(got);
  std::size_t room = 0;
  for (const iovec& piece : pieces) room += piece.iov_len;
  if (got < 0 && errno == EAGAIN) events_ &= ~kReadable;
  if (std::cmp_less(got, room)) events_ &= ~EPOLLIN;
  return got;
}

void Stream::receive_into(ReadNode& reader) {
  BlockPool::Block block = loop_.read_blocks.take();
  std::array<iovec, 2> pieces;
  std::size_t count = 0;
  const std::size_t direct = reader.into_buffer() ? reader.free_bytes() : 0;
  if (direct > 0) pieces[count++] = {reader.free_space(), direct};
  pieces[count++] = {block.get(), read_ahead_bytes()};

  const ssize_t got = receive(std::span(pieces).first(count));
  const int error = errno;

  const std::size_t bytes = got > 0 ? static_cast<std::size_t>(got) : 0;
  reader.add(std::min(bytes, direct));
  keep(std::move(block), bytes - std::min(bytes, direct));
  if (got > 0) {
    if (reader.satisfied() || !reader.into_buffer()) return reader.finish(false);
    return schedule_transfer();
  }
  if (got == 0) {
    end_of_file_ = true;
    return reader.finish(true);
  }
  if (error == EAGAIN || error == EWOULDBLOCK) return schedule_transfer();
  read_error_ = system_error("read", error);
  reader.fail(system_error("read", error));
}

std::size_t Stream::read_ahead_bytes() {
  if (relayer_ != nullptr) return std::min(kStreamReadBuffer, relayer_->read_bytes_max());
  // No account is charged while a new connection waits for its turn (acceptor.h).
  if (meter() == nullptr && received_bytes_ == 0) return kCopiedInputBytesMax;
  const bool is_short = meter() != nullptr && !meter_->account().may_read_ahead();
  return is_short ? kShortReadBytes : kStreamReadBuffer;
}

// The buffer is always empty here, because readers consume buffered data first.
void Stream::keep(BlockPool::Block block, std::size_t bytes) {
  if (bytes == 0) return loop_.read_blocks.give_back(std::move(block));
  if (read_ahead_bytes() == kShortReadBytes) {
    // The input may wait for long, and must not hold a whole block meanwhile.
    returned_.insert(returned_.end(), block.get(), block.get() + bytes);
    return loop_.read_blocks.give_back(std::move(block));
  }
  if (bytes > kCopiedInputBytesMax) {
    in_ = std::move(block);
  } else {
    in_ = std::make_unique_for_overwrite<std::byte[]>(bytes);
    std::memcpy(in_.get(), block.get(), bytes);
    loop_.read_blocks.give_back(std::move(block));
  }
  in_begin_ = 0;
  in_end_ = bytes;
  update_meter();
}

void Stream::abortRead() {
  if (relay_ == nullptr) ::shutdown(fd(), SHUT_RD);
  end_of_file_ = true;
  if (reader_ != nullptr && !reader_->ready()) reader_->finish(true);
}

// ---------------------------------------------------------------------------------------------
// Writing

kj::Maybe<kj::Exception> Stream::cannot_write() const {
  KJ_IF_MAYBE (error, write_error_) return kj::cp(*error);
  if (shutdown_) return KJ_EXCEPTION(FAILED, "write after shutdownWrite()");
  return nullptr;
}

kj::Promise<void> Stream::write(const void* buffer, size_t size) {
  const kj::ArrayPtr<const kj::byte> pieces[] = {{static_cast<const kj::byte*>(buffer), size}};
  return write(pieces);
}

kj::Promise<void> Stream::write(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces) {
  KJ_IF_MAYBE (refused, post(pieces, true)) return kj::mv(*refused);
  return drained();
}

kj::Maybe<kj::Exception> Stream::post(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces,
                                      bool urgent) {
  KJ_IF_MAYBE (refused, cannot_write()) return kj::mv(*refused);
  std::size_t sent = send_at_once(pieces);
  // As with buffered writes, the next write reports the error, so that pending input is read first.
  if (write_error_ != nullptr) return nullptr;
  for (const auto& piece : pieces) {
    const std::size_t skipped = std::min(sent, piece.size());
    sent -= skipped;
    out_.append(piece.begin() + skipped, piece.size() - skipped);
  }
  if (unsent_bytes() > kStreamWriteBufferMax && !waiting_writable_) {
    flush();
    KJ_IF_MAYBE (error, write_error_) return kj::cp(*error);
  }
  // Otherwise the flush at the end of this turn does it.
  if (waiting_writable_) update_meter();
  if (urgent || out_.size() > kLingeringBytesMax) {
    need_flush();
  } else if (!lingering_) {
    lingering_ = true;
    loop_.mark_lingering(*this);
  }
  return nullptr;
}

// Returns the number of bytes that the kernel accepted.
std::size_t Stream::send_at_once(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces) {
  if (tls_ != nullptr || relay_ != nullptr) return 0;
  std::size_t bytes = 0;
  for (const auto& piece : pieces) bytes += piece.size();
  if (bytes <= kGatheredBytesMax || pieces.size() > kPiecesMax) return 0;
  // Earlier output must be sent first.
  flush_now();
  if (!out_.empty() || write_error_ != nullptr) return 0;
  std::array<iovec, kPiecesMax> vector;
  std::ranges::transform(pieces, vector.begin(), [](const auto& piece) {
    return iovec{const_cast<kj::byte*>(piece.begin()), piece.size()};
  });
  return send(std::span(vector).first(pieces.size()));
}

void Stream::need_flush() {
  if (dirty_ || waiting_writable_) return;
  dirty_ = true;
  loop_.mark_dirty(*this);
}

void Stream::flush_overdue() {
  lingering_ = false;
  if (!out_.empty()) need_flush();
}

kj::Promise<void> Stream::drained(std::size_t bytes_max) {
  KJ_IF_MAYBE (error, write_error_) return kj::cp(*error);
  if (unsent_bytes() <= bytes_max) return kj::READY_NOW;
  auto paf = kj::newPromiseAndFulfiller<void>();
  writers_.emplace(bytes_max, kj::mv(paf.fulfiller));
  return kj::mv(paf.promise);
}

void Stream::flush_turn() {
  dirty_ = false;
  if (!waiting_writable_ && (queued_bytes() > 0 || shutdown_)) flush();
}

void Stream::flush_now() {
  if (!waiting_writable_ && !out_.empty()) flush();
}

void Stream::flush() {
  const std::uint64_t sent_before = sent_bytes_;
  if (relay_ != nullptr) {
    send_relayed(relay::kOutputBytesMax);
  } else if (tls_ != nullptr) {
    send_encrypted();
  } else {
    send_queue(out_);
  }
  update_meter(sent_bytes_ - sent_before);
  release_writers();
  if (relayer_ != nullptr) relayer_->on_sent();
  if (queued_bytes() == 0) {
    finish_shutdown();
  } else if (write_error_ == nullptr) {
    waiting_writable_ = true;
    schedule_transfer();
  }
}

void Stream::send_queue(WriteQueue& queue) {
  while (!queue.empty() && write_error_ == nullptr) {
    std::array<iovec, kPiecesMax> room;
    const auto pieces = std::span(room).first(queue.front(room));
    std::size_t offered = 0;
    for (const iovec& piece : pieces) offered += piece.iov_len;
    const std::size_t sent = send(pieces);
    queue.consume(sent);
    if (sent < offered) {
      events_ &= ~EPOLLOUT;
      return;
    }
  }
}

// Returns the number of bytes that the kernel accepted. A failure clears the queue.
std::size_t Stream::send(std::span<iovec> pieces) {
  msghdr message{};
  message.msg_iov = pieces.data();
  message.msg_iovlen = pieces.size();
  ssize_t sent;
  do {
    constexpr int kFlags = MSG_NOSIGNAL | MSG_DONTWAIT;
    sent = pieces.size() == 1 ? ::send(fd(), pieces[0].iov_base, pieces[0].iov_len, kFlags)
                              : ::sendmsg(fd(), &message, kFlags);
  } while (sent < 0 && errno == EINTR);
  if (sent < 0) {
    if (errno != EAGAIN && errno != EWOULDBLOCK) fail_write(system_error("write", errno));
    return 0;
  }
  sent_bytes_ += static_cast<std::size_t>(sent);
  return static_cast<std::size_t>(sent);
}

void Stream::fail_write(const kj::Exception& why) {
  write_error_ = kj::cp(why);
  out_.clear();
  relayed_bytes_ = 0;
  if (tls_ != nullptr) tls_->output().clear();
  if (relayer_ != nullptr) relayer_->on_write_failed(why);
  update_meter();
  auto writers = std::exchange(writers_, {});
  for (auto& [bytes_max, writer] : writers) writer->reject(kj::cp(why));
  KJ_IF_MAYBE (disconnect, disconnect_) (*disconnect)->fulfill();
}

void Stream::break_off(const kj::Exception& why) {
  if (relay_ != nullptr) {
    order(relay::Abort{});
    relay_->input = relay::Buffer();
    charge_credit(0);
  }
  if (write_error_ == nullptr) fail_write(why);
  if (read_error_ == nullptr) read_error_ = kj::cp(why);
  if (reader_ != nullptr && !reader_->ready()) reader_->fail(kj::cp(why));
}

void Stream::evict() {
  break_off(KJ_EXCEPTION(DISCONNECTED, "the connection holds too much memory"));
  while (!buffered().empty()) consume(buffered().size());
}

// The whole input block is held until its last byte is consumed.
void Stream::update_meter(std::size_t just_sent) {
  if (meter() == nullptr) return;
  meter_->set_buffers(unsent_bytes(), in_end_ + (relay_ ? relay_->charged_bytes : 0), just_sent);
}

void Stream::release_writers() {
  const std::size_t unsent = unsent_bytes();
  for (auto at = writers_.lower_bound(unsent); at != writers_.end(); at = writers_.erase(at)) {
    at->second->fulfill();
  }
}

void Stream::finish_shutdown() {
  if (!shutdown_) return;
  if (relay_ != nullptr) return order(relay::Shutdown{});
  ::shutdown(fd(), SHUT_WR);
}

void Stream::shutdownWrite() {
  if (shutdown_) return;
  shutdown_ = true;
  if (tls_ != nullptr) return need_flush();  // of close_notify
  if (out_.empty()) finish_shutdown();
}

bool Stream::has_peer_closed() const {
  pollfd poll{relay_ != nullptr ? relay_->descriptor : fd(), POLLRDHUP, 0};
  return ::poll(&poll, 1, 0) > 0;
}

kj::Promise<void> Stream::whenWriteDisconnected() {
  if (write_error_ != nullptr || (hangups_ & kHungUp) != 0) return kj::READY_NOW;
  KJ_IF_MAYBE (disconnected, disconnected_) return disconnected->addBranch();
  auto paf = kj::newPromiseAndFulfiller<void>();
  disconnect_ = kj::mv(paf.fulfiller);
  auto forked = paf.promise.fork();
  auto branch = forked.addBranch();
  disconnected_ = kj::mv(forked);
  return branch;
}

// ---------------------------------------------------------------------------------------------
// The socket

void Stream::getsockopt(int level, int option, void* value, kj::uint* length) {
  socklen_t size = *length;
  require_success("getsockopt", ::getsockopt(fd(), level, option, value, &size));
  *length = size;
}
void Stream::setsockopt(int level, int option, const void* value, kj::uint length) {
  require_success("setsockopt", ::setsockopt(fd(), level, option, value, length));
}
void Stream::getsockname(sockaddr* address, kj::uint* length) {
  socklen_t size = *length;
  require_success("getsockname", ::getsockname(fd(), address, &size));
  *length = size;
}
void Stream::getpeername(sockaddr* address, kj::uint* length) {
  socklen_t size = *length;
  require_success("getpeername", ::getpeername(fd(), address, &size));
  *length = size;
}

}  // namespace coord::rpc
