// Child processes of a test. Each is signalled only by its own pid.
#pragma once

#include <sys/types.h>

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "tests/eventually.h"
#include "tests/file_text.h"
#include "tests/temporary_directory.h"

namespace coord::test {

using Milliseconds = std::chrono::milliseconds;

struct ProcessOptions {
  std::map<std::string, std::string> environment = {};  // added to the test's own
  std::string output_file = {};  // standard output and error go there, appended; empty: discarded
};

// The destructor kills the process with SIGKILL.
class Process {
 public:
  Process() = default;
  Process(std::vector<std::string> arguments, const ProcessOptions& options);
  Process(Process&& other) noexcept;
  Process& operator=(Process&& other) noexcept;
  ~Process();

  pid_t pid() const { return pid_; }
  bool running();
  void signal(int number);
  // Sends SIGKILL and waits for the process to exit.
  void kill_now();
  // Returns the exit code (128 + signal if it was killed), or nullopt on timeout.
  std::optional<int> wait(Milliseconds timeout);
  // Resident memory.
  std::size_t resident_bytes() const;

 private:
  pid_t pid_ = -1;
  std::optional<int> exit_code_;
};

struct RunResult {
  int exit_code = -1;
  std::string out;
  std::string err;
};
// Runs a program to completion. After `timeout` it is killed, and the exit code is -1.
RunResult run(const std::vector<std::string>& arguments, const std::string& input = {},
              Milliseconds timeout = Milliseconds(30000),
              const std::map<std::string, std::string>& environment = {});

// The path of a program in the folder that COORD_BIN names, or else of this build.
std::string program(const std::string& name);

// An unused loopback port below the ephemeral range. Never returns the same port twice in one
// process.
int free_port();

}  // namespace coord::test
