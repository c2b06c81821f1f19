// Measures the memory that one Stream and the messages received on it hold. Loop thread only.
//
// Shared by the stream and those messages, which may outlive it.
#pragma once

#include <kj/async.h>
#include <kj/refcount.h>

#include <cstddef>
#include <memory>
#include <utility>

#include "raft/base/limits.h"

namespace coord::rpc {

class Meter final : public kj::Refcounted {
 public:
  // Usage up to this is reported as none, so that small requests cause no reports.
  static constexpr std::size_t kUnreportedBytes = 16 * limits::kKiB;

  struct Usage {
    std::size_t bytes;
    std::size_t transferred;  // since the last report
    bool waits_for_peer;      // to read our output, or to complete a message
  };
  // Receives the usage, and decides when the stream may take more.
  class Account {
   public:
    virtual ~Account() = default;
    virtual void report(const Usage& usage) = 0;
    // If not, the stream reads little at a time, and does not report that input.
    virtual bool may_read_ahead() const = 0;
    // Whether a message of this size must pass admit(), even if it has arrived whole.
    virtual bool needs_turn(std::size_t bytes) const = 0;
    // Whether the current message may be read further, or delivered.
    virtual bool admit(std::size_t bytes, std::size_t received) = 0;
    virtual kj::Promise<void> when_admitted() = 0;
    // Ends the current message, which must keep the result alive.
    virtual std::shared_ptr<void> finish() = 0;
  };

  explicit Meter(std::unique_ptr<Account> account) : account_(std::move(account)) {}
  ~Meter() noexcept override {}
  // Valid until close().
  Account& account() { return *account_; }
  void close() { account_ = nullptr; }

  void set_buffers(std::size_t unsent, std::size_t unread, std::size_t just_sent) {
    unsent_ = unsent;
    unread_ = unread;
    report(just_sent);
  }
  // The received part of an incomplete message.
  void set_partial(std::size_t bytes) {
    const std::size_t before = std::exchange(partial_, bytes);
    report(bytes > before ? bytes - before : 0);
  }
  // A complete message arrives, or is freed. Reported in steps.
  void add_message(std::size_t bytes) { set_messages(messages_ + bytes); }
  void remove_message(std::size_t bytes) { set_messages(messages_ - bytes); }

 private:
  void set_messages(std::size_t bytes) {
    if (std::exchange(messages_, bytes) / kUnreportedBytes != bytes / kUnreportedBytes) report(0);
  }
  void report(std::size_t transferred) {
    const std::size_t bytes = unsent_ + unread_ + partial_ + messages_;
    const bool large = bytes > kUnreportedBytes;
    if ((std::exchange(reported_, large) || large) && account_) {
      account_->report({large ? bytes : 0, transferred, unsent_ + partial_ > 0});
    }
  }

  std::unique_ptr<Account> account_;
  std::size_t unsent_ = 0;
  std::size_t unread_ = 0;
  std::size_t partial_ = 0;
  std::size_t messages_ = 0;
  bool reported_ = false;  // the last report was of more than none
};

}  // namespace coord::rpc
