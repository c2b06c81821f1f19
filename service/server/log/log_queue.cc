#include "service/server/log/log_queue.h"

#include <spdlog/details/log_msg_buffer.h>

#include <chrono>
#include <condition_variable>
#include <deque>
#include <mutex>
#include <thread>
#include <utility>

namespace coord::service {

namespace {

// A line that finds the queue empty is awaited this long, so that a crash right after it keeps it.
constexpr std::chrono::milliseconds kLineWaitMax{2};
constexpr std::chrono::seconds kFlushWaitMax{1};

std::size_t queued_size(const spdlog::details::log_msg& line) {
  return sizeof(spdlog::details::log_msg_buffer) + line.payload.size();
}

}  // namespace

struct LogQueue::Shared {
  void push(const spdlog::details::log_msg& line) {
    lines.emplace_back(line);
    bytes += queued_size(line);
    changed.notify_all();
  }

  void write_until_closed() {
    std::unique_lock lock(mutex);
    for (;;) {
      changed.wait(lock, [this] { return closed || !lines.empty(); });
      if (lines.empty()) return;
      const spdlog::details::log_msg_buffer& line = lines.front();  // pushes do not move it
      lock.unlock();
      target->log(line);
      lock.lock();
      bytes -= queued_size(line);
      lines.pop_front();
      if (lines.empty() && unreported > 0) {
        const std::string text = fmt::format(
            "{} log lines were dropped, because standard error was not read in time", unreported);
        unreported = 0;
        push({"", spdlog::level::warn, text});
      }
      changed.notify_all();
    }
  }

  spdlog::sink_ptr target;
  std::mutex mutex;
  std::condition_variable changed;
  std::deque<spdlog::details::log_msg_buffer> lines;  // the first one is being written
  std::size_t bytes = 0;
  std::uint64_t dropped = 0;
  std::uint64_t unreported = 0;
  bool closed = false;
};

LogQueue::LogQueue(spdlog::sink_ptr target) : shared_(std::make_shared<Shared>()) {
  shared_->target = std::move(target);
  std::thread([shared = shared_] { shared->write_until_closed(); }).detach();
}

LogQueue::~LogQueue() {
  const std::lock_guard lock(shared_->mutex);
  shared_->closed = true;
  shared_->changed.notify_all();
}

void LogQueue::log(const spdlog::details::log_msg& line) {
  std::unique_lock lock(shared_->mutex);
  const bool was_empty = shared_->lines.empty();
  // Once full, it empties first, so that the count stands where the lines are missing.
  if (!was_empty &&
      (shared_->unreported > 0 || shared_->bytes + queued_size(line) > kQueuedBytesMax)) {
    ++shared_->dropped;
    ++shared_->unreported;
    return;
  }
  shared_->push(line);
  if (was_empty)
    shared_->changed.wait_for(lock, kLineWaitMax, [&] { return shared_->lines.empty(); });
}

void LogQueue::flush() {
  std::unique_lock lock(shared_->mutex);
  shared_->changed.wait_for(lock, kFlushWaitMax, [this] { return shared_->lines.empty(); });
}

void LogQueue::set_pattern(const std::string& pattern) {
  shared_->target->set_pattern(pattern);
}

void LogQueue::set_formatter(std::unique_ptr<spdlog::formatter> formatter) {
  shared_->target->set_formatter(std::move(formatter));
}

bool LogQueue::is_empty() const {
  const std::lock_guard lock(shared_->mutex);
  return shared_->lines.empty();
}

std::uint64_t LogQueue::dropped() const {
  const std::lock_guard lock(shared_->mutex);
  return shared_->dropped;
}

}  // namespace coord::service
