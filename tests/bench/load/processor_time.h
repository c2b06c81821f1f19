// The processor time, user and system, that the members and the generator use during a window.
#pragma once

#include <algorithm>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <map>
#include <ranges>
#include <string>
#include <vector>

#include "tests/bench/measurement.h"
#include "tests/bench/socket.h"

namespace coord::bench {

struct ProcessorTime {
  // Runs the loop until the window's end. The first of the `members` is the leader.
  ProcessorTime(Loop& loop, Window window, const std::vector<int>& members) {
    for (const int sign : {-1, 1}) {
      loop.run_until(sign < 0 ? window.begin : window.end);
      elapsed_s += sign * read_s(CLOCK_MONOTONIC);
      client_s += sign * read_s(CLOCK_PROCESS_CPUTIME_ID);
      for (const int process : members) {
        clockid_t clock{};
        if (::clock_getcpuclockid(process, &clock) != 0) {
          fail("there is no process " + std::to_string(process));
        }
        members_s += sign * read_s(clock);
        if (process == members.front()) leader_s += sign * read_s(clock);
      }
      if (!members.empty()) add_threads(members.front(), sign);
    }
  }

  // A thread that ends within the window keeps a negative time, and so is not the busiest.
  void add_threads(int process, int sign) {
    const std::string tasks = "/proc/" + std::to_string(process) + "/task";
    for (const auto& task : std::filesystem::directory_iterator(tasks)) {
      double ns = 0;
      std::ifstream(task.path() / "schedstat") >> ns;
      threads_s[std::stoi(task.path().filename())] += sign * ns / 1e9;
    }
  }
  double busiest_thread_s() const { return std::ranges::max(threads_s | std::views::values); }

  static double read_s(clockid_t clock) {
    timespec time{};
    if (::clock_gettime(clock, &time) != 0) fail("a member has exited");
    return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) / 1e9;
  }

  double elapsed_s = 0;
  double members_s = 0;
  double leader_s = 0;
  double client_s = 0;
  std::map<int, double> threads_s;  // the leader's, by id
};

}  // namespace coord::bench
