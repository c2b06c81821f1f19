// The sanitizers' hooks in coordd. They copy every report to the file that .ci/sanitized reads, if
// that file exists. Its name is compiled in, because tests clean the environment and discard logs.
// The hooks run inside the runtime, so this file is not instrumented and avoids intercepted calls.
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

extern "C" {

void __sanitizer_on_print(const char* text) {
  const auto file =
      ::syscall(SYS_openat, AT_FDCWD, COORD_REPORTS, O_WRONLY | O_APPEND | O_CLOEXEC | O_NOFOLLOW);
  if (file < 0) return;
  const char* end = text;
  while (*end != '\0') ++end;
  ::syscall(SYS_write, file, text, end - text);
  ::syscall(SYS_close, file);
}

// SIGBUS is how coordd stops when a mapped file is damaged. Tests preload libraries.
const char* __asan_default_options() {
  return "handle_sigbus=0:verify_asan_link_order=0";
}

// After a fatal error coordd exits without destructors, so a thread that has finished stays
// unjoined. No other std::thread can leak: its destructor would abort.
const char* __tsan_default_options() {
  return "handle_sigbus=0:report_thread_leaks=0";
}

const char* __ubsan_default_options() {
  return "print_stacktrace=1";
}
}
