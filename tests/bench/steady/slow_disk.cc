// slow-disk FILE COMMAND...: runs a command whose durable writes are delayed. A seccomp filter
// stops each one in the kernel, so this also works for Go programs, which ignore LD_PRELOAD.
// FILE holds a Disk. Needs Linux 5.19.
#include <err.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <csignal>
#include <cstddef>
#include <ctime>
#include <map>
#include <random>

namespace {

// Shared with sides.py. Times are seconds of CLOCK_MONOTONIC.
struct Disk {
  double seed, delay_min, delay_max;
  double first_share, ramp_start, ramp_length;  // a delay grows from that share to its full length
  double syncs, delayed;                        // written here: a count, and the measured total
};

double now() {
  timespec time = {};
  ::clock_gettime(CLOCK_MONOTONIC, &time);
  return static_cast<double>(time.tv_sec) + static_cast<double>(time.tv_nsec) / 1e9;
}

int checked(long result, const char* what) {
  if (result < 0) ::err(1, "%s", what);
  return static_cast<int>(result);
}

// Returns the descriptor that reports the stopped calls. The completion of an asynchronous write
// could not be delayed, so io_setup fails.
int install_filter() {
  sock_filter rules[] = {BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(seccomp_data, nr)),
                         BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fsync, 5, 0),
                         BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_fdatasync, 4, 0),
                         BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_pwrite64, 3, 0),
                         BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_io_setup, 1, 0),
                         BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
                         BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | ENOSYS),
                         BPF_STMT(BPF_RET, SECCOMP_RET_USER_NOTIF)};
  const sock_fprog program = {std::size(rules), rules};
  // Without the second flag, each of Go's preemption signals would restart the delay.
  const auto flags = SECCOMP_FILTER_FLAG_NEW_LISTENER | SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV;
  return checked(::syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, flags, &program), "seccomp");
}

bool is_durable(int process, const seccomp_data& call) {
  if (call.nr != SYS_pwrite64) return true;
  const int file = checked(::syscall(SYS_pidfd_getfd, process, call.args[0], 0), "pidfd_getfd");
  const bool durable = (::fcntl(file, F_GETFL) & O_DSYNC) != 0;
  ::close(file);
  return durable;
}

[[noreturn]] void delay_calls(int listener, int process, volatile Disk& disk) {
  const auto resume = [listener](__u64 id) {
    seccomp_notif_resp response = {id, 0, 0, SECCOMP_USER_NOTIF_FLAG_CONTINUE};
    ::ioctl(listener, SECCOMP_IOCTL_NOTIF_SEND, &response);
  };
  std::mt19937 random(static_cast<unsigned>(disk.seed));
  std::uniform_real_distribution<double> delay(disk.delay_min, disk.delay_max);
  std::multimap<double, std::pair<__u64, double>> stopped;  // by deadline: the call, and its start
  for (;;) {
    const double wait = stopped.empty() ? 1 : stopped.begin()->first - now();
    const timespec timeout = {0, static_cast<long>(std::clamp(wait, 0.0, 0.9) * 1e9)};
    pollfd ready = {listener, POLLIN, 0};
    seccomp_notif call = {};
    if (wait <= 0) {
      const auto [id, start] = stopped.extract(stopped.begin()).mapped();
      disk.syncs = disk.syncs + 1;
      disk.delayed = disk.delayed + now() - start;
      resume(id);
    } else if (::ppoll(&ready, 1, &timeout, nullptr) != 1 ||
               ::ioctl(listener, SECCOMP_IOCTL_NOTIF_RECV, &call) != 0) {
      continue;
    } else if (is_durable(process, call.data)) {
      const double progress = std::clamp((now() - disk.ramp_start) / disk.ramp_length, 0.0, 1.0);
      const double share = disk.first_share + (1 - disk.first_share) * progress;
      stopped.insert({now() + share * delay(random), {call.id, now()}});
    } else {
      resume(call.id);
    }
  }
}

}  // namespace

int main(int count, char** arguments) {
  if (count < 3) ::errx(2, "usage: slow-disk FILE COMMAND...");
  const int file = checked(::open(arguments[1], O_RDWR | O_CLOEXEC), arguments[1]);
  void* const disk = ::mmap(nullptr, sizeof(Disk), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (disk == MAP_FAILED) ::err(1, "mmap");
  const int process = checked(::syscall(SYS_pidfd_open, ::getpid(), 0), "pidfd_open");
  const int listener = install_filter();
  if (checked(::fork(), "fork") == 0) {  // the command keeps the process id that the caller has
    ::prctl(PR_SET_PDEATHSIG, SIGKILL);
    ::setpriority(PRIO_PROCESS, 0, -15);  // a busy machine must not lengthen the delay
    delay_calls(listener, process, *static_cast<Disk*>(disk));
  }
  checked(::execvp(arguments[2], arguments + 2), arguments[2]);
}
