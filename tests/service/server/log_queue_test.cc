#include "service/server/log/log_queue.h"

#include <gtest/gtest.h>
#include <spdlog/details/null_mutex.h>
#include <spdlog/logger.h>
#include <spdlog/sinks/base_sink.h>

#include <future>
#include <latch>
#include <string>
#include <vector>

namespace coord::service {
namespace {

class StalledReader final : public spdlog::sinks::base_sink<spdlog::details::null_mutex> {
 public:
  std::latch stalled{1};
  std::promise<std::vector<std::string>> lines_until_report;

 private:
  void sink_it_(const spdlog::details::log_msg& line) override {
    stalled.wait();
    lines_.emplace_back(line.payload.begin(), line.payload.end());
    if (line.level == spdlog::level::warn) lines_until_report.set_value(lines_);
  }
  void flush_() override {}

  std::vector<std::string> lines_;
};

TEST(LogQueue, StalledReader_BlocksNobody_AndLearnsHowManyLinesItMissed) {
  constexpr std::size_t kLines = 3000;
  const auto reader = std::make_shared<StalledReader>();
  auto received = reader->lines_until_report.get_future();
  const auto queue = std::make_shared<LogQueue>(reader);
  spdlog::logger logger("test", queue);
  for (std::size_t i = 0; i < kLines; ++i) logger.info("{:1000}", i);
  const std::uint64_t dropped = queue->dropped();
  reader->stalled.count_down();

  const std::vector<std::string> lines = received.get();
  EXPECT_LE((lines.size() - 1) * 1000, LogQueue::kQueuedBytesMax);
  ASSERT_EQ(lines.size() - 1 + dropped, kLines);
  for (std::size_t i = 0; i + 1 < lines.size(); ++i) ASSERT_EQ(std::stoul(lines[i]), i);
  EXPECT_TRUE(lines.back().starts_with(fmt::format("{} log lines were dropped", dropped)));
}

}  // namespace
}  // namespace coord::service
