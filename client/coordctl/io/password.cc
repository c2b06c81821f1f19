#include "client/coordctl/io/password.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <termios.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdlib>
#include <cstring>

#include "client/coordctl/io/text.h"
#include "schema/identity.h"
#include "schema/rpc/line_reader.h"
#include "schema/rpc/secret_text.h"

namespace coord::ctl {

namespace {

// Turns off the terminal's echo while it exists. One at a time: signal handlers need static data.
class EchoOff final {
 public:
  explicit EchoOff(int terminal) {
    terminal_ = terminal;
    ::tcgetattr(terminal, &normal_);
    quiet_ = normal_;
    quiet_.c_lflag = (quiet_.c_lflag & ~static_cast<tcflag_t>(ECHO)) | ECHONL | ICANON;
    struct sigaction action {};
    action.sa_handler = on_signal;
    action.sa_flags = SA_NODEFER | SA_RESTART;
    for (std::size_t i = 0; i < kSignals.size(); ++i) {
      ::sigaction(kSignals[i], nullptr, &before_[i]);
      if (before_[i].sa_handler != SIG_IGN) ::sigaction(kSignals[i], &action, nullptr);
    }
    ::tcsetattr(terminal, TCSANOW, &quiet_);
  }
  ~EchoOff() {
    ::tcsetattr(terminal_, TCSANOW, &normal_);
    for (std::size_t i = 0; i < kSignals.size(); ++i)
      ::sigaction(kSignals[i], &before_[i], nullptr);
  }
  EchoOff(const EchoOff&) = delete;
  EchoOff& operator=(const EchoOff&) = delete;

 private:
  static constexpr std::array kSignals = {SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGTSTP};

  static void on_signal(int number) {
    const int error = errno;
    // Flush, so that half a password does not end up at the shell's prompt.
    ::tcsetattr(terminal_, TCSAFLUSH, &normal_);
    struct sigaction plain {};
    struct sigaction ours {};
    plain.sa_handler = SIG_DFL;
    ::sigaction(number, &plain, &ours);
    ::raise(number);
    if (number != SIGTSTP) ::_exit(128 + number);  // as PID 1, which ignores the default action
    // Reached only when the process continues after Ctrl-Z.
    ::sigaction(number, &ours, nullptr);
    ::tcsetattr(terminal_, TCSANOW, &quiet_);
    errno = error;
  }

  static inline int terminal_ = -1;
  static inline termios normal_{};
  static inline termios quiet_{};
  std::array<struct sigaction, kSignals.size()> before_{};
};

Result<Secret> read_without_echo(int terminal, std::string_view prompt) {
  const EchoOff quiet(terminal);
  [[maybe_unused]] const auto written = ::write(terminal, prompt.data(), prompt.size());
  std::array<char, rpc::kPasswordLineBytesMax> buffer{};
  const ssize_t size = ::read(terminal, buffer.data(), buffer.size());
  std::string_view line(buffer.data(), size < 0 ? 0 : static_cast<std::size_t>(size));
  if (line.ends_with('\n')) line.remove_suffix(1);
  Secret password(line);
  ::explicit_bzero(buffer.data(), buffer.size());
  if (password.empty()) return make_error(ErrorCode::kInvalidArgument, "no password was entered");
  return password;
}

}  // namespace

Secret take_secret_variable(const char* name) {
  char* const value = std::getenv(name);
  if (value == nullptr) return {};
  Secret secret{std::string_view(rpc::trimmed_line(value).empty() ? "" : value)};
  // unsetenv() alone would leave it visible in /proc/PID/environ.
  ::explicit_bzero(value, std::strlen(value));
  ::unsetenv(name);
  return secret;
}

Result<Secret> read_password(const Printer& out, int file, std::string_view name) {
  Result<Secret> password = rpc::read_password_line<Secret>(file, name);
  if (!password) return password;
  const std::string_view text = password->reveal();
  if (text.front() == ' ' || text.front() == '\t' || text.back() == ' ' || text.back() == '\t') {
    out.note(fmt::format("the password in {} includes the whitespace around it", name));
  }
  return password;
}

Result<Secret> read_password_file(const Printer& out, const std::string& path) {
  const Status is_path = rpc::check_is_path("the password file (COORDCTL_PASSWORD_FILE)", path);
  if (!is_path) return is_path.error();
  const int file = ::open(path.c_str(), O_RDONLY | O_CLOEXEC);
  if (file < 0) {
    return make_error(ErrorCode::kIo, "cannot open the password file {}: {}", path,
                      std::strerror(errno));
  }
  Result<Secret> password = read_password(out, file, path);
  // Kubernetes projects a token with mode 644, on a volume that is read-only and private to its
  // pod.
  const bool is_signed_token = password && looks_like_jwt(password->reveal());
  struct stat status {};
  if (!is_signed_token && ::fstat(file, &status) == 0 && S_ISREG(status.st_mode) &&
      (status.st_mode & S_IROTH) != 0) {
    out.note(fmt::format("every user can read the password file: chmod 600 {}", shell_word(path)));
  }
  ::close(file);
  return password;
}

bool can_prompt() {
  return ::isatty(STDIN_FILENO) == 1 || ::isatty(STDERR_FILENO) == 1;
}

Result<Secret> prompt_for_password(std::string_view prompt) {
  const int terminal = ::open("/dev/tty", O_RDWR | O_CLOEXEC);
  // After setsid(), as under `su -c`, the terminal is reachable only through the standard streams.
  const int inherited = ::isatty(STDERR_FILENO) == 1 ? STDERR_FILENO : STDIN_FILENO;
  Result<Secret> password = read_without_echo(terminal >= 0 ? terminal : inherited, prompt);
  if (terminal >= 0) ::close(terminal);
  return password;
}

}  // namespace coord::ctl
