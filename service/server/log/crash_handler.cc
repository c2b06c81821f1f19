#include "service/server/log/crash_handler.h"

#include <fcntl.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <utility>

#include "service/directory/data_directory.h"
#include "service/disk/ballast.h"

namespace coord::service {

namespace {

// Prepared, because a signal handler cannot allocate.
struct CrashPlan {
  std::filesystem::path identity;
  std::filesystem::path suspect;
  std::filesystem::path ballast;
  std::string sigbus_line;
  std::array<struct sigaction, NSIG> previous = {};
};
const CrashPlan* crash_plan = nullptr;  // never freed: a thread may crash during the exit

// Uses only async-signal-safe calls. The raised signal is delivered on return.
void on_crash(int signal) {
  constexpr unsigned kHangSecondsMax = 2;  // for a disk or a reader that hangs
  ::signal(SIGALRM, SIG_DFL);
  ::alarm(kHangSecondsMax);
  if (::access(crash_plan->identity.c_str(), F_OK) == 0) {
    if (signal == SIGBUS) ::unlink(crash_plan->ballast.c_str());
    ::close(::open(crash_plan->suspect.c_str(), O_WRONLY | O_CREAT | O_CLOEXEC, 0644));
  }
  if (signal == SIGBUS) {
    // A failed write cannot be handled here.
    [[maybe_unused]] const ssize_t written =
        ::write(STDERR_FILENO, crash_plan->sigbus_line.data(), crash_plan->sigbus_line.size());
  }
  ::alarm(0);
  ::sigaction(signal, &crash_plan->previous[static_cast<std::size_t>(signal)], nullptr);
  ::raise(signal);
}

}  // namespace

void install_crash_handler(const std::filesystem::path& data_directory, std::string sigbus_line) {
  auto* plan = new CrashPlan{.identity = data_directory / "identity",
                             .suspect = data_directory / kSuspectMarker,
                             .ballast = data_directory / Ballast::kFile,
                             .sigbus_line = std::move(sigbus_line)};
  crash_plan = plan;
  struct sigaction action = {};
  action.sa_handler = on_crash;
  for (const int signal : {SIGBUS, SIGSEGV, SIGABRT}) {
    ::sigaction(signal, &action, &plan->previous[static_cast<std::size_t>(signal)]);
  }
}

}  // namespace coord::service
