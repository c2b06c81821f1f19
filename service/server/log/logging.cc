#include "service/server/log/logging.h"

#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/stdout_color_sinks.h>
#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <filesystem>
#include <memory>
#include <string>
#include <system_error>
#include <utility>

#include "raft/base/json_writer.h"
#include "service/directory/anchor.h"
#include "service/server/log/crash_handler.h"
#include "service/server/log/log_queue.h"
#include "service/settings/settings.h"

namespace coord::service {

namespace {

std::string json_string(std::string_view text) {
  JsonWriter json({.letters = ""});
  return json.text(JsonWriter::kItem, text).take();
}

class LogMessage final : public spdlog::custom_flag_formatter {
 public:
  explicit LogMessage(LogFormat format) : format_(format) {}

  void format(const spdlog::details::log_msg& line, const std::tm&,
              spdlog::memory_buf_t& out) override {
    const std::string text = with_given_paths({line.payload.data(), line.payload.size()});
    out.append(format_ == LogFormat::kJson ? json_string(text) : text);
  }
  std::unique_ptr<custom_flag_formatter> clone() const override {
    return std::make_unique<LogMessage>(format_);
  }

 private:
  const LogFormat format_;
};

// Member names never need JSON escaping.
std::string json_pattern(const std::string& name) {
  return R"({"time":"%Y-%m-%dT%H:%M:%S.%eZ","level":"%l","member":")" + name + R"(","message":%*})";
}

constexpr const char* kRebuildAdvice =
    "If a file was moved or replaced, put the right one back. To restore this member from the "
    "others, start it once with --rebuild and its usual settings. Without a majority of others, "
    "run coordctl snapshot recover FILE --data-dir DIR --salvage, and restore that file";

// Set once, before other threads start.
std::weak_ptr<LogQueue> log_queue;

std::string sigbus_line(const ServerConfig& config, const std::filesystem::path& data_directory) {
  const std::string text = fmt::format(
      "cannot read a memory-mapped file in {}: it was truncated, or the disk has failed (SIGBUS). "
      "Exiting. Check the disk. If it is only full, free some space and start again. {}",
      data_directory.string(), kRebuildAdvice);
  if (config.log_format == LogFormat::kText) return fmt::format("coordd: {}\n", text);
  return fmt::format(R"({{"level":"critical","member":"{}","message":{}}})", config.name,
                     json_string(text)) +
         '\n';
}

std::shared_ptr<spdlog::logger> queued_logger(spdlog::sink_ptr target) {
  const auto queue = std::make_shared<LogQueue>(std::move(target));
  log_queue = queue;
  return std::make_shared<spdlog::logger>("coordd", queue);
}

}  // namespace

void set_up_logging(const ServerConfig& config) {
  std::shared_ptr<spdlog::logger> logger;
  if (config.log_format == LogFormat::kJson) {
    logger = queued_logger(std::make_shared<spdlog::sinks::stderr_sink_mt>());
    auto formatter = std::make_unique<spdlog::pattern_formatter>(spdlog::pattern_time_type::utc);
    formatter->add_flag<LogMessage>('*', config.log_format).set_pattern(json_pattern(config.name));
    logger->set_formatter(std::move(formatter));
  } else {
    logger = queued_logger(std::make_shared<spdlog::sinks::stderr_color_sink_mt>());
    auto formatter = std::make_unique<spdlog::pattern_formatter>();
    formatter->add_flag<LogMessage>('*', config.log_format)
        .set_pattern("%Y-%m-%d %H:%M:%S.%e %^%-5l%$ " + config.name + "  %*");
    logger->set_formatter(std::move(formatter));
  }
  logger->set_level(spdlog::level::from_str(config.log_level));
  logger->flush_on(spdlog::level::critical);
  spdlog::set_default_logger(std::move(logger));
  std::error_code error;
  const std::filesystem::path directory = std::filesystem::absolute(config.data_dir, error);
  install_crash_handler(directory, sigbus_line(config, directory));
}

bool flush_log() {
  const auto queue = log_queue.lock();
  if (queue == nullptr) return true;
  queue->flush();
  return queue->is_empty();
}

std::uint64_t dropped_log_lines() {
  const auto queue = log_queue.lock();
  return queue != nullptr ? queue->dropped() : 0;
}

Result<std::string> change_log_level(std::string_view level) {
  if (!level.empty()) {
    const auto known = read_value(*find_setting("log-level"), level);
    if (!known) return known.error();
    spdlog::set_level(spdlog::level::from_str(*known));
    spdlog::log(std::max(spdlog::level::info, spdlog::get_level()), "the log level is now {}",
                *known);
  }
  const auto name = spdlog::level::to_string_view(spdlog::get_level());
  return read_value(*find_setting("log-level"), {name.data(), name.size()});
}

std::string explain(const Error& error) {
  const bool has_advice = error.message.contains("--rebuild");
  if (error.code != ErrorCode::kCorrupt || has_advice) return error.message;
  return fmt::format("{}. {}", error.message, kRebuildAdvice);
}

}  // namespace coord::service
