// Terminal: a pseudo-terminal that runs a shell script, for tests of prompts and job control.
#pragma once

#include <gtest/gtest.h>
#include <poll.h>
#include <pty.h>
#include <signal.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <cstddef>
#include <string>

#include "tests/eventually.h"

namespace coord::test {

class Terminal {
 public:
  explicit Terminal(const std::string& script) {
    pid_ = ::forkpty(&terminal_, nullptr, nullptr, nullptr);
    if (pid_ != 0) return;
    ::execl("/bin/bash", "bash", "-c", script.c_str(), nullptr);
    ::_exit(127);
  }
  ~Terminal() {
    // Hangs up.
    ::close(terminal_);
    ::kill(pid_, SIGKILL);
    ::waitpid(pid_, nullptr, 0);
  }
  Terminal(const Terminal&) = delete;
  Terminal& operator=(const Terminal&) = delete;

  void type(const std::string& text) {
    EXPECT_EQ(::write(terminal_, text.data(), text.size()), static_cast<ssize_t>(text.size()));
  }
  // Waits until the terminal shows the text.
  bool shows(const std::string& text) {
    return eventually([&] {
      pollfd file{terminal_, POLLIN, 0};
      std::array<char, 1000> bytes;
      while (::poll(&file, 1, 0) > 0) {
        const auto size = ::read(terminal_, bytes.data(), bytes.size());
        if (size <= 0) break;
        screen_.append(bytes.data(), static_cast<std::size_t>(size));
      }
      return screen_.find(text) != std::string::npos;
    });
  }
  const std::string& screen() const { return screen_; }

 private:
  int terminal_ = -1;
  pid_t pid_ = -1;
  std::string screen_;
};

}  // namespace coord::test
