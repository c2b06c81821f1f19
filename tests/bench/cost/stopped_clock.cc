// An LD_PRELOAD library for coordd, with which lockstep.py sets the time and requests profiles.
// An event loop follows the file STOPPED_CLOCK whenever it waits. SIGCONT interrupts that wait.
#include <fcntl.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#include <atomic>
#include <cerrno>
#include <cstdint>
#include <cstdlib>
#include <ctime>

namespace {

struct Control {
  std::atomic<std::int64_t> elapsed_ns;  // since the clocks stopped; 0 while they run
  std::atomic<std::int64_t> profiles;    // wanted so far, of each thread that has an event loop
  std::atomic<std::int64_t> had_events;
};

constexpr std::int64_t kSecond = 1'000'000'000;
constexpr itimerspec kAtOnce{{}, {0, 1}};
constexpr itimerspec kNever{};

Control* control;
[[gnu::tls_model("initial-exec")]] thread_local bool is_loop;
[[gnu::tls_model("initial-exec")]] thread_local std::int64_t profiles;
int loop_timer = -1;
std::int64_t stopped_at_ns[CLOCK_BOOTTIME + 1];
std::atomic<std::int64_t> elapsed_ns;

std::int64_t to_ns(const timespec& time) {
  return time.tv_sec * kSecond + time.tv_nsec;
}

[[gnu::constructor]] void map_control() {
  const int file = open(std::getenv("STOPPED_CLOCK"), O_RDWR | O_CLOEXEC);
  void* const page = mmap(nullptr, sizeof(Control), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (page == MAP_FAILED) std::abort();
  control = static_cast<Control*>(page);
  is_loop = true;
}

void follow_control() {
  if (profiles != control->profiles) {
    profiles = control->profiles;
    CALLGRIND_START_INSTRUMENTATION;
    CALLGRIND_DUMP_STATS;  // of this thread only
  }
  if (!is_loop || control->elapsed_ns == elapsed_ns) return;
  for (clockid_t clock = 0; elapsed_ns == 0 && clock <= CLOCK_BOOTTIME; ++clock) {
    timespec now{};
    syscall(SYS_clock_gettime, clock, &now);
    stopped_at_ns[clock] = to_ns(now);
  }
  elapsed_ns = control->elapsed_ns.load();
  timerfd_settime(loop_timer, TFD_TIMER_ABSTIME, &kAtOnce, nullptr);
}

}  // namespace

extern "C" int clock_gettime(clockid_t clock, timespec* time) noexcept {
  if (elapsed_ns == 0 || clock < 0 || clock > CLOCK_BOOTTIME)
    return static_cast<int>(syscall(SYS_clock_gettime, clock, time));
  const std::int64_t now = stopped_at_ns[clock] + elapsed_ns;
  *time = {now / kSecond, now % kSecond};
  return 0;
}

extern "C" int timerfd_settime(int timer, int flags, const itimerspec* value,
                               itimerspec* old) noexcept {
  if (is_loop) loop_timer = timer;
  if (const std::int64_t at = to_ns(value->it_value); at != 0 && elapsed_ns != 0) {
    const bool is_due =
        (flags & TFD_TIMER_ABSTIME) != 0 && at <= stopped_at_ns[CLOCK_MONOTONIC] + elapsed_ns;
    value = is_due ? &kAtOnce : &kNever;
  }
  return static_cast<int>(syscall(SYS_timerfd_settime, timer, flags, value, old));
}

extern "C" int epoll_wait(int set, epoll_event* events, int size, int timeout_ms) {
  while (true) {
    follow_control();
    const int count = epoll_pwait(set, events, size, timeout_ms, nullptr);
    if (count > 0) control->had_events = 1;
    if (count >= 0 || errno != EINTR) return count;
  }
}
