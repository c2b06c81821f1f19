#include "service/metrics/process.h"

#include <poll.h>
#include <sys/resource.h>

#include <algorithm>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <fstream>
#include <optional>
#include <sstream>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/limits.h"

namespace coord::service::metrics {

namespace {

const std::chrono::system_clock::time_point kProcessStart = std::chrono::system_clock::now();

microseconds duration_of(const timeval& time) {
  return seconds(time.tv_sec) + microseconds(time.tv_usec);
}

std::string read_status() {
  std::ostringstream text;
  text << std::ifstream("/proc/self/status").rdbuf();
  return text.str();
}

// The number after `label` in the text of /proc/self/status.
std::optional<std::uint64_t> status_field(const std::string& status, std::string_view label) {
  const std::size_t at = status.find(label);
  if (at == std::string::npos) return std::nullopt;
  std::uint64_t number = 0;
  if (!(std::istringstream(status.substr(at + label.size())) >> number)) return std::nullopt;
  return number;
}

// Listing /proc/self/fd would block the loop for many milliseconds with thousands of connections.
// One poll() of all `slots` of the descriptor table marks the unused ones.
std::optional<std::uint64_t> count_descriptors(std::uint64_t slots) {
  std::vector<pollfd> all(slots);
  for (std::size_t i = 0; i < all.size(); ++i) all[i].fd = static_cast<int>(i);
  if (::poll(all.data(), all.size(), 0) < 0) return std::nullopt;
  return static_cast<std::uint64_t>(
      std::ranges::count_if(all, [](const pollfd& one) { return (one.revents & POLLNVAL) == 0; }));
}

}  // namespace

Descriptors descriptors() {
  rlimit limit = {};
  if (::getrlimit(RLIMIT_NOFILE, &limit) != 0) return {};
  const auto slots = status_field(read_status(), "\nFDSize:");
  if (!slots) return {.max = limit.rlim_cur};
  // poll() rejects more entries than the limit.
  return {count_descriptors(std::min<std::uint64_t>(*slots, limit.rlim_cur)), limit.rlim_cur};
}

std::optional<std::uint64_t> resident_bytes() {
  const auto kib = status_field(read_status(), "\nVmRSS:");
  return kib ? std::optional(*kib * limits::kKiB) : std::nullopt;
}

void add_process_metrics(Exposition& out) {
  out.gauge("process_start_time_seconds", "When the process started, in seconds since 1970.",
            kProcessStart.time_since_epoch());
  if (rusage usage = {}; ::getrusage(RUSAGE_SELF, &usage) == 0) {
    out.counter("process_cpu_seconds_total", "CPU time of all threads, in user and kernel mode.",
                duration_of(usage.ru_utime) + duration_of(usage.ru_stime));
  }
  const std::string status = read_status();
  if (const auto bytes = resident_bytes()) {
    out.gauge("process_resident_memory_bytes", "Resident memory, with the mapped state file.",
              *bytes);
  }
  if (const auto kib = status_field(status, "\nVmSize:")) {
    out.gauge("process_virtual_memory_bytes", "Size of the address space.", *kib * limits::kKiB);
  }
  if (const auto threads = status_field(status, "\nThreads:")) {
    out.gauge("process_threads", "Threads of the process.", *threads);
  }
  const auto [open, max] = descriptors();
  if (max) out.gauge("process_max_fds", "Limit on open file descriptors.", *max);
  if (open) out.gauge("process_open_fds", "Open file descriptors.", *open);
}

}  // namespace coord::service::metrics
