// A sink that writes on a thread of its own, so that a reader who stalls blocks nobody. Lines that
// do not fit into its queue are dropped and counted, and a later line says how many.
//
// Any thread.
#pragma once

#include <spdlog/sinks/sink.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

namespace coord::service {

class LogQueue final : public spdlog::sinks::sink {
 public:
  static constexpr std::size_t kQueuedBytesMax = std::size_t{1} << 20;

  explicit LogQueue(spdlog::sink_ptr target);
  // Does not wait for the thread, which may be blocked.
  ~LogQueue() override;

  void log(const spdlog::details::log_msg& line) override;
  // Waits for at most a second.
  void flush() override;
  void set_pattern(const std::string& pattern) override;
  void set_formatter(std::unique_ptr<spdlog::formatter> formatter) override;

  bool is_empty() const;
  std::uint64_t dropped() const;

 private:
  struct Shared;
  const std::shared_ptr<Shared> shared_;  // with the thread
};

}  // namespace coord::service
