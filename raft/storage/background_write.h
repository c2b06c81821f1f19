// Asynchronous writes through Linux AIO.
//
// Passing a small write to another thread and getting its completion back takes about half as long
// as the write itself, so the event loop submits such writes directly.
#pragma once

#include <libaio.h>

#include <chrono>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>

#include "raft/base/backoff.h"

namespace coord::raft {

// Decides whether to use AIO, from how long io_submit() takes. On some file systems it blocks,
// either always or while the journal is busy; then writes are better left to a thread.
class SubmitLatency {
 public:
  using Time = std::chrono::steady_clock::time_point;
  // Ten times the normal latency, several times in a row: a single one may be due to preemption.
  static constexpr std::chrono::microseconds kSlow{200};
  static constexpr int kSlowCountMax = 3;
  // A single submission this slow starts a cooldown.
  static constexpr std::chrono::milliseconds kTooSlow{3};
  // Short at first: on a virtual machine, the host may have taken the CPU away.
  static constexpr std::chrono::milliseconds kCooldown{20};
  static constexpr std::chrono::seconds kCooldownMax{1};

  bool allow(Time now) const { return cooldown_.is_over(now); }
  void note(Time start, Time returned);
  void start_cooldown(Time since, Time now) { cooldown_.begin(since, now); }

 private:
  int slow_count_ = 0;  // consecutive
  Cooldown<std::chrono::steady_clock> cooldown_{kCooldown, kCooldownMax};
};

// One write at a time, one thread at a time. The thread that began the write calls report().
class BackgroundWrite {
 public:
  // Gets the number of bytes written, or a negative errno.
  using Done = std::function<void(std::int64_t result)>;

  // Null if the kernel has no asynchronous I/O, or a sandbox forbids it.
  static std::unique_ptr<BackgroundWrite> open();
  ~BackgroundWrite();
  BackgroundWrite(const BackgroundWrite&) = delete;
  BackgroundWrite& operator=(const BackgroundWrite&) = delete;

  // Becomes readable when a write has finished; the owner must then call report().
  int descriptor() const { return descriptor_; }
  // Calls `done` if the write has finished.
  void report();

  // `file` is a descriptor opened for direct, synchronous writes. `bytes` must stay valid and
  // unchanged until `done` is called or wait() returns.
  void begin(int file, std::uint64_t offset, std::span<const std::byte> bytes, Done done);
  // Waits for the write in flight, if any, without calling its `done`.
  void wait();

  // False during the cooldown after slow or failed submissions.
  bool is_fast() const { return latency_.allow(std::chrono::steady_clock::now()); }

 private:
  BackgroundWrite(io_context_t context, int descriptor)
      : context_(context), descriptor_(descriptor) {}
  enum class Wait { kNo, kYes };
  // Whether the write has finished.
  bool collect(Wait wait);

  const io_context_t context_;
  const int descriptor_;
  iocb control_ = {};
  Done done_;  // null if no write is in flight
  std::optional<std::int64_t> result_;
  SubmitLatency latency_;
};

}  // namespace coord::raft
