// ProcessTree: finds and signals the descendants of a process, in any process group or session.
//
// The root must be a subreaper, or an orphan would leave the tree. The tree is read from /proc; it
// appears empty if /proc is missing or belongs to another PID namespace. Only the functions that
// return a string or a vector allocate, so a child forked from a multithreaded process can use the
// rest.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

namespace coord::ctl {

// In clock ticks since boot. Nothing for a zombie, or if /proc does not show the process.
std::optional<std::uint64_t> start_time(pid_t pid);
// Also works for a zombie. False if /proc does not show the process.
bool ignores_hangup(pid_t pid);
// Sends SIGTERM, and SIGCONT so that a stopped process can handle it.
void terminate_process(pid_t pid);
// Those of the processes that live, as in `412 "postgres", 413 "sh"`. Empty if there is none.
std::string describe_processes(const std::vector<pid_t>& processes);

class ProcessTree final {
 public:
  // `group`: a process group of descendants. It is signalled as a whole, which needs no /proc and
  // cannot miss a process that is being forked.
  ProcessTree(pid_t root, pid_t group);

  // Whether the process is a descendant. The root is not.
  bool contains(pid_t pid) const;
  bool is_readable() const { return root_started_.has_value(); }
  std::vector<pid_t> descendants() const;
  // A daemon has left this process's session, or has an ancestor in the tree that is a daemon. With
  // `counts_nohup`, so is a process that ignores SIGHUP.
  struct DaemonMarks {
    bool counts_nohup = false;
  };
  bool is_daemon(pid_t pid, DaemonMarks marks) const;

  // As terminate_process(), for the group and then from the oldest process to the youngest. A
  // nested coordctl thus gets the signal before its command, and does not take the exit for a
  // normal one.
  void terminate() const { terminate_after(-group_); }
  void terminate_outside_group() const { terminate_after(std::nullopt); }

  // Sends SIGKILL. A process that is being forked can escape, so repeat this until the root has no
  // children. Returns false if that is futile: the group is empty, and the other descendants cannot
  // be found or run as another user.
  bool kill() const;

 private:
  void terminate_after(std::optional<pid_t> first) const;
  template <class Visit>
  void for_each_outside_group(Visit visit) const;

  const pid_t root_;
  const pid_t group_;
  // In clock ticks since boot. No descendant is older. Unset if /proc cannot be used.
  std::optional<std::uint64_t> root_started_;
};

}  // namespace coord::ctl
