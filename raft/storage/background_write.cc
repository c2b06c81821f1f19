#include "raft/storage/background_write.h"

#include <sys/eventfd.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

#include "raft/base/check.h"

namespace coord::raft {

void SubmitLatency::note(Time start, Time returned) {
  slow_count_ = returned - start >= kSlow ? slow_count_ + 1 : 0;
  if (slow_count_ < kSlowCountMax && returned - start < kTooSlow) return;
  slow_count_ = 0;
  start_cooldown(start, returned);
}

std::unique_ptr<BackgroundWrite> BackgroundWrite::open() {
  io_context_t context = nullptr;
  if (::io_setup(1, &context) != 0) return nullptr;
  const int descriptor = ::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  if (descriptor < 0) {
    ::io_destroy(context);
    return nullptr;
  }
  return std::unique_ptr<BackgroundWrite>(new BackgroundWrite(context, descriptor));
}

BackgroundWrite::~BackgroundWrite() {
  wait();
  ::io_destroy(context_);
  ::close(descriptor_);
}

void BackgroundWrite::begin(int file, std::uint64_t offset, std::span<const std::byte> bytes,
                            Done done) {
  CHECK(!done_, "two writes at once");
  done_ = std::move(done);
  // The kernel only reads the buffer.
  void* const memory = const_cast<std::byte*>(bytes.data());
  ::io_prep_pwrite(&control_, file, memory, bytes.size(), static_cast<long long>(offset));
  ::io_set_eventfd(&control_, descriptor_);
  iocb* control = &control_;
  const auto start = std::chrono::steady_clock::now();
  const int submitted = ::io_submit(context_, 1, &control);
  const auto now = std::chrono::steady_clock::now();
  latency_.note(start, now);
  if (submitted != 1) {
    latency_.start_cooldown(start, now);
    result_ = submitted;
    ::eventfd_write(descriptor_, 1);
  }
}

void BackgroundWrite::report() {
  eventfd_t times = 0;
  ::eventfd_read(descriptor_, &times);
  if (!done_ || !collect(Wait::kNo)) return;
  const std::int64_t result = *std::exchange(result_, std::nullopt);
  std::exchange(done_, nullptr)(result);
}

void BackgroundWrite::wait() {
  if (!done_) return;
  while (!collect(Wait::kYes)) {
  }
  result_.reset();
  done_ = nullptr;
}

bool BackgroundWrite::collect(Wait wait) {
  if (result_) return true;
  io_event event = {};
  timespec no_time = {};
  const int count = wait == Wait::kYes ? ::io_getevents(context_, 1, 1, &event, nullptr)
                                       : ::io_getevents(context_, 0, 1, &event, &no_time);
  CHECK(count >= 0 || count == -EINTR, "the kernel lost a write: error {}", -count);
  if (count == 1) result_ = static_cast<std::int64_t>(event.res);
  return count == 1;
}

}  // namespace coord::raft
