// One connected socket as a kj::AsyncIoStream; network.h has the contract. Owned by the caller of
// connect() or accept(); must not outlive its Loop. Loop thread only.
//
// The loop only reports readiness (poller.h). The system calls are made here, so no pending
// operation holds a buffer that might be freed. Reading is demand-driven: the socket is not read
// while buffered data suffices, which applies backpressure to the peer.
//
// After hand_over(), a second Stream on an I/O thread makes the system calls. This one behaves as
// before, but has no descriptor, and so no options or addresses.
#pragma once

#include <kj/async-io.h>
#include <kj/exception.h>
#include <kj/io.h>
#include <sys/uio.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "schema/rpc/net/buffers.h"
#include "schema/rpc/net/meter.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/threads/messages.h"
#include "schema/rpc/tls/tls_session.h"

namespace coord::rpc {

class IoThread;
class ReadNode;
struct ReadTarget;

class Stream final : public kj::AsyncIoStream {
 public:
  // The owner of a stream on an I/O thread. It is not called once the stream's destructor has
  // begun.
  class Relayer {
   public:
    virtual std::size_t read_bytes_max() const = 0;
    virtual void on_sent() = 0;  // unsent_bytes() may have fallen
    virtual void on_write_failed(const kj::Exception& why) = 0;
    virtual void on_hangup(std::uint32_t events) = 0;

   protected:
    ~Relayer() = default;
  };

  // The socket is connected and non-blocking.
  Stream(Loop::Impl& loop, kj::AutoCloseFd socket);
  // On an I/O thread, with what hand_over() has sent there.
  Stream(Loop::Impl& loop, relay::Socket socket, Relayer& relayer);
  ~Stream() noexcept;
  Stream(const Stream&) = delete;

  kj::Promise<size_t> tryRead(void* buffer, size_t bytes_min, size_t bytes_max) override;
  void abortRead() override;

  kj::Promise<void> write(const void* buffer, size_t size) override;
  kj::Promise<void> write(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces) override;
  kj::Promise<void> whenWriteDisconnected() override;
  void shutdownWrite() override;

  void getsockopt(int level, int option, void* value, kj::uint* length) override;
  void setsockopt(int level, int option, const void* value, kj::uint length) override;
  void getsockname(sockaddr* address, kj::uint* length) override;
  void getpeername(sockaddr* address, kj::uint* length) override;
  kj::Maybe<int> getFd() const override { return fd(); }
  // Whether the end of the input has arrived, even behind unread data.
  bool has_peer_closed() const;

  // Sends or queues the pieces regardless of the backlog, or returns why the stream is not
  // writable. Non-urgent data is sent with the next urgent data, or after some tens of ms.
  kj::Maybe<kj::Exception> post(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces,
                                bool urgent);
  // Sends queued output now instead of at the end of the turn.
  void flush_now();
  // Resolves when at most `bytes_max` are unsent; fails if writing fails.
  kj::Promise<void> drained(std::size_t bytes_max = kStreamWriteBufferMax);
  // Drops unsent output, and fails all pending and future reads and writes with `why`.
  void break_off(const kj::Exception& why);
  // The same, and drops unread input too.
  void evict();

  // Reports this stream's memory to `account`, until it is destroyed. Call it at most once.
  void measure(std::unique_ptr<Meter::Account> account) {
    meter_ = kj::refcounted<Meter>(std::move(account));
  }
  // Null unless the stream is measured.
  Meter* meter() { return meter_.get(); }

  // Zero-copy alternative to tryRead(). buffered() returns the data already received, valid until
  // the next consume() or wait. Once it is all consumed, fill() waits for more; false means end of
  // file.
  std::span<const std::byte> buffered() const;
  void consume(std::size_t bytes);
  kj::Promise<bool> fill();
  // Makes bytes that were read the next to be read again. No read may be pending.
  void put_back(const std::byte* data, std::size_t bytes);

  // Switches a stream to TLS, before anything is written or consumed. Run a handshake_step() and
  // call finish_step(), as in TlsSession, and again after each fill(), until that returns true; it
  // throws if the handshake fails. From then on, all reads and writes are of plain text.
  void start_tls(TlsContext& context, const TlsRole& role);
  std::function<void()> handshake_step() { return tls_->handshake_step(buffered()); }
  bool finish_step();
  const TlsSession* tls() const { return tls_.get(); }

  // Moves the socket and its TLS to `thread`, after any handshake; tls() is then null. Does nothing
  // and returns false if the stream is ending, or its peer is not reading.
  bool hand_over(IoThread& thread);
  // Whether a stall may be hiding input. A deadline for the peer must wait meanwhile.
  bool is_input_late() const;
  // Ends a relayed connection without its thread, so that the peer notices even during a stall.
  void abandon();

  Loop::Impl& loop() { return loop_; }

  // The bytes that the kernel has yet to accept, and the total that it has accepted.
  std::size_t unsent_bytes() const { return queued_bytes() + relayed_bytes_; }
  std::uint64_t sent_bytes() const { return sent_bytes_; }
  // The unsent bytes that are not with an I/O thread.
  std::size_t queued_bytes() const { return out_.size() + (tls_ ? tls_->output().size() : 0); }
  // The input that has arrived, and is not in buffered() yet.
  std::size_t unread_bytes() const;

  // Called by the poller, with epoll's flags.
  void on_events(std::uint32_t events);
  // Called by the IoThread.
  void on_report(relay::Report& report);
  // Called by the loop at the start of a turn: makes the system calls that had to wait.
  std::uint64_t transfer();             // returns its cost, in bytes
  std::uint64_t pending_bytes() const;  // that wait for transfer()
  // Called by the loop at the end of a turn.
  void flush_turn();
  // Called by the loop when non-urgent output has waited long enough.
  void flush_overdue();

 private:
  friend class ReadNode;

  // What is read at a time while memory is short. The meter does not count it.
  static constexpr std::size_t kShortReadBytes = 32 * limits::kKiB;

  // What this end knows of a socket that it has handed over.
  struct Relay {
    IoThread& thread;
    // The thread's, but open for as long as this stream exists. Never read, written or closed here.
    const int descriptor;
    relay::Id id = 0;
    std::unique_ptr<TlsSession> released_tls = {};
    relay::Buffer input = {};  // waits for transfer(), as it would in the kernel
    std::optional<relay::InputEnded> end = {};
    std::size_t bytes_since_credit = 0;
    std::size_t charged_bytes = 0;  // the last credit, if it is large, until its input is consumed
    // These three as last reported.
    std::size_t waiting_bytes = 0;
    bool is_paused = false;
    bool is_blocked = false;
  };

  int fd() const { return socket_.get(); }
  // Only clients' streams are measured or relayed.
  bool is_client() const { return meter_.get() != nullptr || relayer_ != nullptr; }
  void note_hangup(std::uint32_t events);
  void note_ready(std::uint32_t events);
  kj::Maybe<kj::Exception> cannot_write() const;
  std::size_t send_at_once(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces);
  void need_flush();
  void flush();
  void send_queue(WriteQueue& queue);
  std::size_t send(std::span<iovec> pieces);
  void fail_write(const kj::Exception& why);
  void release_writers();
  void finish_shutdown();
  void update_meter(std::size_t just_sent = 0);

  template <class T>
  kj::Promise<T> start_read(const ReadTarget& target);
  void start_reader(ReadNode& reader);
  void continue_reader(ReadNode& reader);
  bool take_buffered(ReadNode& reader);
  bool can_read() const;
  void schedule_transfer();
  ssize_t receive(std::span<iovec> pieces);
  void receive_into(ReadNode& reader);
  std::size_t read_ahead_bytes();
  void keep(BlockPool::Block block, std::size_t bytes);
  void drop_buffer();

  // In stream_tls.cc.
  void receive_encrypted(ReadNode& reader);
  void decrypt(std::span<const std::byte> cipher);
  void send_encrypted();

  // In stream_relay.cc.
  void order(relay::Order order);
  void on_input(relay::Input& input);
  void receive_relayed(ReadNode& reader);
  void give_credit();
  void charge_credit(std::size_t bytes);
  void send_relayed(std::size_t bytes_max);
  void on_sent(const relay::Sent& sent);
  void close_relay();

  Loop::Impl& loop_;
  kj::AutoCloseFd socket_;
  // The events since the last short read or write: epoll reports each only once.
  std::uint32_t events_ = 0;
  std::uint32_t hangups_ = 0;  // all events so far that end a direction
  std::uint64_t received_bytes_ = 0;
  bool scheduled_ = false;  // the loop will call transfer()
  // Null without TLS. It lies between the socket and the buffers below, which hold plain text.
  std::unique_ptr<TlsSession> tls_;
  kj::Own<Meter> meter_;
  std::unique_ptr<Relay> relay_;  // null before hand_over()
  Relayer* relayer_ = nullptr;    // null unless this is the other end, on an I/O thread

  // Read side. Bytes [in_begin_, in_end_) of in_ are received but not consumed; in_ is held only
  // while there are any. Little input is copied out of the pool's block, so that all streams read
  // into the same one.
  BlockPool::Block in_;
  std::size_t in_begin_ = 0;
  std::size_t in_end_ = 0;
  // Bytes returned by a cancelled read that did not fit before in_begin_, read while memory is
  // short, or relayed. They are read first.
  std::vector<std::byte> returned_;
  std::size_t returned_begin_ = 0;
  ReadNode* reader_ = nullptr;  // the pending read, until its result is taken
  bool end_of_file_ = false;
  kj::Maybe<kj::Exception> read_error_;

  // Write side.
  WriteQueue out_;
  std::size_t relayed_bytes_ = 0;  // with the I/O thread, and not reported as sent
  std::uint64_t sent_bytes_ = 0;
  bool dirty_ = false;             // the loop will call flush_turn()
  bool lingering_ = false;         // the loop will call flush_overdue()
  bool waiting_writable_ = false;  // the kernel's buffer is full, or the I/O thread's
  bool shutdown_ = false;          // no further writes are allowed
  kj::Maybe<kj::Exception> write_error_;
  // Waiters for the queue to shrink, keyed by their threshold in bytes.
  std::multimap<std::size_t, kj::Own<kj::PromiseFulfiller<void>>> writers_;
  kj::Maybe<kj::ForkedPromise<void>> disconnected_;
  kj::Maybe<kj::Own<kj::PromiseFulfiller<void>>> disconnect_;
};

// Converts errno values to KJ exceptions: DISCONNECTED if the other side is gone, OVERLOADED for
// temporary conditions, otherwise FAILED.
kj::Exception system_error(const char* operation, int error);

// Throws the exception for errno if `result` is negative.
void require_success(const char* operation, int result);

}  // namespace coord::rpc
