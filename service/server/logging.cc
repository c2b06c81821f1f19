#include "service/server/logging.h"

#include <fcntl.h>
#include <linux/close_range.h>
#include <spdlog/pattern_formatter.h>
#include <spdlog/sinks/stdout_color_sinks.h>
#include <spdlog/sinks/stdout_sinks.h>
#include <spdlog/spdlog.h>
#include <sys/auxv.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <filesystem>
#include <memory>
#include <mutex>
#include <string>
#include <system_error>

#include "raft/base/json_writer.h"
#include "service/directory/data_directory.h"
#include "service/server/config/settings.h"
#include "service/server/resource_limits.h"

namespace coord::service {

namespace {

std::atomic<bool> is_asked_to_stop = false;
std::atomic<bool> is_restarting = false;
void (*queue_signal)(int) = nullptr;

void mask_stop_signals(int how) {
  sigset_t signals;
  ::sigemptyset(&signals);
  for (const int signal : {SIGTERM, SIGINT}) ::sigaddset(&signals, signal);
  ::pthread_sigmask(how, &signals, nullptr);
}

std::string json_string(std::string_view text) {
  JsonWriter json({.letters = ""});
  return json.text(JsonWriter::kItem, text).take();
}

class JsonMessage final : public spdlog::custom_flag_formatter {
 public:
  void format(const spdlog::details::log_msg& line, const std::tm&,
              spdlog::memory_buf_t& out) override {
    out.append(json_string({line.payload.data(), line.payload.size()}));
  }
  std::unique_ptr<custom_flag_formatter> clone() const override {
    return std::make_unique<JsonMessage>();
  }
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
std::filesystem::path data_directory;
char** restart_arguments = nullptr;
bool (*restart_applies)(const Error&) = nullptr;
std::string sigbus_line;  // preformatted, because a signal handler cannot allocate

// Uses only async-signal-safe calls. The raised signal is delivered on return and kills the process
// with the default action.
void on_bus_error(int signal) {
  // A failed write cannot be handled here.
  [[maybe_unused]] const ssize_t written =
      ::write(STDERR_FILENO, sigbus_line.data(), sigbus_line.size());
  ::raise(signal);
}

void install_sigbus_handler(const ServerConfig& config) {
  std::error_code error;
  data_directory = std::filesystem::absolute(config.data_dir, error);
  const std::string text = fmt::format(
      "cannot read a memory-mapped file in {}: it was truncated, or the disk has failed (SIGBUS). "
      "Exiting. Check the disk. {}",
      data_directory.string(), kRebuildAdvice);
  if (config.log_format == LogFormat::kJson) {
    sigbus_line = fmt::format(R"({{"level":"critical","member":"{}","message":{}}})", config.name,
                              json_string(text));
  } else {
    sigbus_line = fmt::format("coordd: {}", text);
  }
  sigbus_line += '\n';
  struct sigaction action = {};
  action.sa_handler = on_bus_error;
  action.sa_flags = SA_RESETHAND;
  ::sigaction(SIGBUS, &action, nullptr);
}

}  // namespace

void set_up_logging(const ServerConfig& config) {
  std::shared_ptr<spdlog::logger> logger;
  if (config.log_format == LogFormat::kJson) {
    logger = std::make_shared<spdlog::logger>("coordd",
                                              std::make_shared<spdlog::sinks::stderr_sink_mt>());
    auto formatter = std::make_unique<spdlog::pattern_formatter>(spdlog::pattern_time_type::utc);
    formatter->add_flag<JsonMessage>('*').set_pattern(json_pattern(config.name));
    logger->set_formatter(std::move(formatter));
  } else {
    logger = std::make_shared<spdlog::logger>(
        "coordd", std::make_shared<spdlog::sinks::stderr_color_sink_mt>());
    logger->set_pattern("%Y-%m-%d %H:%M:%S.%e %^%-5l%$ " + config.name + "  %v");
  }
  logger->set_level(spdlog::level::from_str(config.log_level));
  logger->flush_on(spdlog::level::info);
  spdlog::set_default_logger(std::move(logger));
  install_sigbus_handler(config);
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

int exit_code_of(const Error& error) {
  if (error.code == ErrorCode::kMemberRemoved) return kExitRemoved;
  const bool unusable =
      error.code == ErrorCode::kWrongIncarnation || error.code == ErrorCode::kCorrupt;
  return unusable ? kExitDiskUnusable : 1;
}

std::string explain(const Error& error) {
  const bool has_advice = error.message.find("--rebuild") != std::string::npos;
  if (error.code != ErrorCode::kCorrupt || has_advice) return error.message;
  return fmt::format("{}. {}", error.message, kRebuildAdvice);
}

void enable_restart(char** arguments, bool (*applies)(const Error&)) {
  restart_arguments = arguments;
  restart_applies = applies;
}

bool restarts_after(const Error& error) {
  return restart_applies != nullptr && restart_applies(error);
}

void note_stop_signals() {
  for (const int signal : {SIGTERM, SIGINT}) {
    struct sigaction action {};
    ::sigaction(signal, nullptr, &action);
    queue_signal = action.sa_handler;
    action.sa_handler = [](int number) {
      is_asked_to_stop = true;
      if (is_restarting) ::_exit(0);
      queue_signal(number);
    };
    ::sigaction(signal, &action, nullptr);
  }
  mask_stop_signals(SIG_UNBLOCK);
}

void restart() {
  // A blocked signal stays pending across the exec, also for PID 1, until there is a handler again.
  mask_stop_signals(SIG_BLOCK);
  is_restarting = true;
  if (is_asked_to_stop) ::_exit(0);
  spdlog::info("restarting");
  ::alarm(0);
  // Asio and LMDB leave descriptors open across an exec. Linux before 5.11 lacks this call.
  if (::close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC) != 0) {
    const auto end = static_cast<int>(std::min<std::uint64_t>(descriptor_limit(), 1 << 20));
    for (int file = STDERR_FILENO + 1; file < end; ++file) ::fcntl(file, F_SETFD, FD_CLOEXEC);
  }
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the path's address as a number
  ::execv(reinterpret_cast<const char*>(::getauxval(AT_EXECFN)), restart_arguments);
  spdlog::critical("cannot restart: {}", std::generic_category().message(errno));
  ::_exit(1);
}

void die(const Error& error) {
  if (error.code == ErrorCode::kCorrupt) {
    static std::mutex marking;  // never released: the first thread ends the process
    marking.lock();
    spdlog::critical("{}", restarts_after(error) ? error.message : explain(error));
    spdlog::default_logger()->flush();
    // Writing the marker to a broken disk may hang, so bound the time.
    constexpr unsigned kSecondsMax = 5;
    std::signal(SIGALRM, [](int) { ::_exit(kExitDiskUnusable); });
    ::alarm(kSecondsMax);
    if (const Status marked = DataDirectory::mark_damaged(data_directory, error.message);
        !marked.ok()) {
      spdlog::error("cannot mark the data directory as damaged: {}", marked.error().message);
    } else if (restarts_after(error)) {
      restart();
    }
  } else {
    spdlog::critical("{}; exiting (this member can be restarted)", error.message);
  }
  spdlog::default_logger()->flush();
  ::_exit(exit_code_of(error));
}

}  // namespace coord::service
