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
#include <cstdlib>
#include <filesystem>
#include <memory>
#include <mutex>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/base/json_writer.h"
#include "raft/storage/file_in_use.h"
#include "service/directory/anchor.h"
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
std::filesystem::path data_directory;
std::vector<char*> restart_arguments;
bool drops_rebuild = false;
bool (*restart_applies)(const Error&) = nullptr;
std::string sigbus_line;  // preformatted, because a signal handler cannot allocate

// Passes damage on across a restart. It is empty the first time, so that the files get a second
// check: they may have been put back meanwhile. But a start does not find every kind of
// damage, so the second time it holds the error, or the member would restart without end.
constexpr const char* kDamageVariable = "_COORDD_DAMAGE";
std::optional<std::string> inherited_damage;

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
      "Exiting. Check the disk. If it is only full, free some space and start again. {}",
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
    formatter->add_flag<LogMessage>('*', config.log_format).set_pattern(json_pattern(config.name));
    logger->set_formatter(std::move(formatter));
  } else {
    logger = std::make_shared<spdlog::logger>(
        "coordd", std::make_shared<spdlog::sinks::stderr_color_sink_mt>());
    auto formatter = std::make_unique<spdlog::pattern_formatter>();
    formatter->add_flag<LogMessage>('*', config.log_format)
        .set_pattern("%Y-%m-%d %H:%M:%S.%e %^%-5l%$ " + config.name + "  %*");
    logger->set_formatter(std::move(formatter));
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
  // --rebuild condemns the data that was there at the start, not what a restart finds.
  for (; *arguments != nullptr; ++arguments) {
    const std::string_view word = *arguments;
    if (!word.starts_with("--rebuild") && !word.starts_with("--coord-rebuild")) {
      restart_arguments.push_back(*arguments);
    } else {
      drops_rebuild = true;
    }
  }
  restart_arguments.push_back(nullptr);
  restart_applies = applies;
  if (const char* damage = std::getenv(kDamageVariable)) inherited_damage = damage;
  ::unsetenv(kDamageVariable);
}

std::optional<Error> take_inherited_damage() {
  if (inherited_damage.value_or("").empty()) return std::nullopt;
  return make_error(ErrorCode::kCorrupt, "{}", *std::exchange(inherited_damage, std::nullopt));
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

namespace {

// `assignment` is added to the environment, unless it is null.
[[noreturn]] void restart_with(char* assignment) {
  std::vector<char*> variables;
  for (char** variable = environ; *variable != nullptr; ++variable) variables.push_back(*variable);
  variables.push_back(assignment);
  variables.push_back(nullptr);
  // A blocked signal stays pending across the exec, also for PID 1, until there is a handler again.
  mask_stop_signals(SIG_BLOCK);
  is_restarting = true;
  if (is_asked_to_stop) ::_exit(0);
  spdlog::info("restarting{}", drops_rebuild ? ", without --rebuild" : "");
  ::alarm(0);
  // Asio and LMDB leave descriptors open across an exec. Linux before 5.11 lacks this call.
  if (::close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC) != 0) {
    const auto end = static_cast<int>(std::min<std::uint64_t>(descriptor_limit(), 1 << 20));
    for (int file = STDERR_FILENO + 1; file < end; ++file) ::fcntl(file, F_SETFD, FD_CLOEXEC);
  }
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the path's address as a number
  ::execve(reinterpret_cast<const char*>(::getauxval(AT_EXECFN)), restart_arguments.data(),
           variables.data());
  spdlog::critical("cannot restart: {}", std::generic_category().message(errno));
  ::_exit(1);
}

}  // namespace

void restart() {
  restart_with(nullptr);
}

void die(const Error& error) {
  static std::mutex dying;  // never released: the first thread ends the process
  dying.lock();
  const std::unique_lock no_check_runs(raft::file_checks(), seconds(60));  // a broken disk may hang
  if (error.code == ErrorCode::kCorrupt) {
    spdlog::critical("{}", restarts_after(error) ? error.message : explain(error));
    spdlog::default_logger()->flush();
    if (restarts_after(error)) {
      const std::string damage = inherited_damage ? with_given_paths(error.message) : "";
      restart_with(fmt::format("{}={}", kDamageVariable, damage).data());
    }
  } else {
    spdlog::critical("{}; exiting (this member can be restarted)", error.message);
  }
  spdlog::default_logger()->flush();
  ::_exit(exit_code_of(error));
}

}  // namespace coord::service
