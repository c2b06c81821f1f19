// Logs why something waits: once the reason has lasted a moment, and again every few minutes.
#pragma once

#include <spdlog/spdlog.h>

#include <string>
#include <utility>

#include "raft/base/types.h"

namespace coord::service {

class ProblemLog {
 public:
  // Call it periodically. Empty: there is no problem.
  void set(Instant now, std::string problem) {
    if (problem != text_) due_ = now + kGrace;
    text_ = std::move(problem);
    if (text_.empty() || now < due_) return;
    spdlog::warn("cluster file: {}", text_);
    due_ = now + kRepeatInterval;
  }
  const std::string& text() const { return text_; }

 private:
  static constexpr Duration kGrace = seconds(2);
  static constexpr Duration kRepeatInterval = std::chrono::minutes(5);

  std::string text_;
  Instant due_{};
};

}  // namespace coord::service
