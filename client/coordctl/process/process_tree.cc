#include "client/coordctl/process/process_tree.h"

#include <dirent.h>
#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <charconv>
#include <csignal>
#include <cstddef>
#include <fstream>
#include <span>
#include <string_view>
#include <utility>

#include "raft/base/printable.h"

namespace coord::ctl {

namespace {

struct ProcessStat {
  bool zombie = false;
  pid_t parent = 0;
  pid_t group = 0;
  pid_t session = 0;
  std::uint64_t started = 0;
  bool ignores_hangup = false;
};

// Zero if the text does not begin with a number.
template <class Number>
Number leading_number(std::string_view text) {
  Number number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

// Reads /proc/PID/stat, see proc(5). Returns nullopt if the process is gone.
std::optional<ProcessStat> read_stat(pid_t pid) {
  std::array<char, 32> path{"/proc/"};
  char* const number = path.data() + std::string_view(path.data()).size();
  std::ranges::copy(std::string_view("/stat"), std::to_chars(number, number + 16, pid).ptr);
  const int file = ::open(path.data(), O_RDONLY | O_CLOEXEC);
  if (file < 0) return std::nullopt;
  std::array<char, 1024> bytes{};
  const auto size = ::read(file, bytes.data(), bytes.size());
  ::close(file);
  if (size <= 0) return std::nullopt;
  const std::string_view line(bytes.data(), static_cast<std::size_t>(size));
  // Field 2 is the name in parentheses, which may contain spaces and parentheses itself.
  const auto field = [line](int wanted) {
    std::size_t at = line.rfind(')');
    for (int i = 2; i < wanted; ++i) at = line.find(' ', at) + 1;
    return line.substr(at);
  };
  const auto ignored_signals = leading_number<std::uint64_t>(field(33));
  return ProcessStat{.zombie = field(3).starts_with('Z'),
                     .parent = leading_number<pid_t>(field(4)),
                     .group = leading_number<pid_t>(field(5)),
                     .session = leading_number<pid_t>(field(6)),
                     .started = leading_number<std::uint64_t>(field(22)),
                     .ignores_hangup = (ignored_signals & (1U << (SIGHUP - 1))) != 0};
}

// In the /proc of another PID namespace, the same numbers mean other processes.
bool proc_is_ours() {
  std::array<char, 16> self{};
  return ::readlink("/proc/self", self.data(), self.size() - 1) > 0 &&
         leading_number<pid_t>(self.data()) == ::getpid();
}

// Without opendir(), which allocates.
template <class Visit>
void for_each_process(Visit visit) {
  const int proc = ::open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (proc < 0) return;
  alignas(dirent64) std::array<char, 16384> bytes{};
  for (ssize_t size = 0; (size = ::getdents64(proc, bytes.data(), bytes.size())) > 0;) {
    for (const char* at = bytes.data(); at < bytes.data() + size;) {
      const auto* entry = reinterpret_cast<const dirent64*>(at);
      if (const auto pid = leading_number<pid_t>(entry->d_name); pid > 0) visit(pid);
      at += entry->d_reclen;
    }
  }
  ::close(proc);
}

}  // namespace

std::optional<std::uint64_t> start_time(pid_t pid) {
  const auto stat = read_stat(pid);
  return stat && !stat->zombie ? std::optional(stat->started) : std::nullopt;
}

bool ignores_hangup(pid_t pid) {
  const auto stat = read_stat(pid);
  return stat && stat->ignores_hangup;
}

void terminate_process(pid_t pid) {
  ::kill(pid, SIGTERM);
  ::kill(pid, SIGCONT);
}

std::string describe_processes(const std::vector<pid_t>& processes) {
  std::string text;
  for (const pid_t pid : processes) {
    const auto stat = read_stat(pid);
    if (!stat || stat->zombie) continue;
    std::string name;  // not the arguments, which may hold secrets
    if (!std::getline(std::ifstream(fmt::format("/proc/{}/comm", pid)), name)) continue;
    text += fmt::format("{}{} {}", text.empty() ? "" : ", ", pid, printable(name));
  }
  return text;
}

ProcessTree::ProcessTree(pid_t root, pid_t group) : root_(root), group_(group) {
  if (!proc_is_ours()) return;
  if (const auto stat = read_stat(root)) root_started_ = stat->started;
}

bool ProcessTree::contains(pid_t pid) const {
  if (!root_started_) return false;
  pid_t missing = 0;
  for (pid_t at = pid; at > 0;) {
    const auto stat = read_stat(at);
    if (!stat) {
      // An ancestor that has just exited has left its children to another one, so start again. If
      // the same one is missing twice, /proc hides it.
      if (at == pid || std::exchange(missing, at) == at) return false;
      at = pid;
      continue;
    }
    if (stat->parent == root_) return true;
    if (stat->started < *root_started_) return false;
    at = stat->parent;
  }
  return false;
}

std::vector<pid_t> ProcessTree::descendants() const {
  std::vector<pid_t> found;
  for_each_process([&](pid_t pid) {
    if (contains(pid)) found.push_back(pid);
  });
  return found;
}

bool ProcessTree::is_daemon(pid_t pid, DaemonMarks marks) const {
  for (pid_t at = pid; at > 0 && at != root_;) {
    const auto stat = read_stat(at);
    if (!stat) return false;
    if (stat->session != ::getsid(0) || (marks.counts_nohup && stat->ignores_hangup)) return true;
    at = stat->parent;
  }
  return false;
}

template <class Visit>
void ProcessTree::for_each_outside_group(Visit visit) const {
  if (!root_started_) return;
  for_each_process([&](pid_t pid) {
    const auto stat = read_stat(pid);
    if (!stat || stat->group == group_ || stat->started < *root_started_) return;
    if (contains(pid)) visit(pid, *stat);
  });
}

void ProcessTree::terminate_after(std::optional<pid_t> first) const {
  // Collect first, or the scan would also find the processes that signal handlers start to clean
  // up.
  std::array<std::pair<std::uint64_t, pid_t>, 4096> found{};  // with their start times
  std::size_t count = 0;
  const auto flush = [&] {
    if (first) terminate_process(*std::exchange(first, std::nullopt));
    const std::span batch(found.data(), std::exchange(count, 0));
    std::ranges::sort(batch);
    for (const auto& [started, pid] : batch) terminate_process(pid);
  };
  for_each_outside_group([&](pid_t pid, const ProcessStat& stat) {
    found[count++] = {stat.started, pid};
    if (count == found.size()) flush();
  });
  flush();
}

bool ProcessTree::kill() const {
  bool worthwhile = ::kill(-group_, SIGKILL) == 0 || errno != ESRCH;
  bool out_of_reach = !root_started_;
  for_each_outside_group([&](pid_t pid, const ProcessStat& stat) {
    // Also to a zombie, which may be the main thread of a process whose other threads run.
    if (::kill(pid, SIGKILL) == 0) {
      worthwhile = worthwhile || !stat.zombie;
    } else if (errno == EPERM) {
      out_of_reach = true;
    }
  });
  return worthwhile || !out_of_reach;
}

}  // namespace coord::ctl
