// The shared main() of the failover and group benchmarks.
#pragma once

#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <exception>
#include <functional>

namespace coord::bench {

// Set by SIGINT or SIGTERM. Long-running code polls it and returns, so that destructors stop the
// members.
inline std::atomic<bool> interrupted = false;

// Returns the exit code for main(): 2 for a usage error, 1 if `work` throws, 130 if interrupted.
inline int run_program(CLI::App& app, int argc, char** argv, const std::function<void()>& work) {
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : 2;
  }
  std::signal(SIGINT, [](int) { interrupted = true; });
  std::signal(SIGTERM, [](int) { interrupted = true; });
  try {
    work();
  } catch (const std::exception& error) {
    fmt::print(stderr, "{}: {}\n", app.get_name(), error.what());
    return 1;
  }
  return interrupted ? 130 : 0;
}

}  // namespace coord::bench
