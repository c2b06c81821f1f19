// Polling for a condition that has no notification: the state of another process, or of a thread
// behind an interface that does not signal completion.
#pragma once

#include <chrono>
#include <thread>

namespace coord::test {

// Polls until the condition holds. Returns false on timeout.
template <typename Condition>
bool eventually(Condition&& condition,
                std::chrono::milliseconds timeout = std::chrono::seconds(30)) {
  const auto deadline = std::chrono::steady_clock::now() + timeout;
  while (!condition()) {
    if (std::chrono::steady_clock::now() >= deadline) return false;
    std::this_thread::sleep_for(std::chrono::milliseconds(2));
  }
  return true;
}

}  // namespace coord::test
