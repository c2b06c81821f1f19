// Command-line parsing and signal handling for the examples. None of this is needed to use Coord.
#pragma once

#include <pthread.h>
#include <signal.h>

#include <condition_variable>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <mutex>
#include <stop_token>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "coord/client.h"

namespace coord::example {

struct Option {
  std::string name;  // "--rounds"
  std::string help;
  std::function<void(const std::string&)> set;
};

inline Option text(std::string name, std::string help, std::string& value) {
  return {std::move(name), help + " (" + value + ")",
          [&](const std::string& given) { value = given; }};
}
inline Option number(std::string name, std::string help, int& value) {
  return {std::move(name), help + " (" + std::to_string(value) + ")",
          [&](const std::string& given) {
            std::size_t read = 0;
            value = std::stoi(given, &read);
            if (read != given.size() || value < 0) throw std::invalid_argument(given);
          }};
}

// Parses `--name value` and `--name=value`, and returns the one positional argument. Exits with 0
// after --help and with 2 on a usage error.
inline std::string parse(int argc, char** argv, const char* argument, const char* about,
                         const std::vector<Option>& options) {
  const auto usage = [&](std::FILE* to) {
    std::fprintf(to, "%s\nUsage: %s [OPTIONS] %s\n", about, argv[0], argument);
    for (const Option& option : options) {
      std::fprintf(to, "  %-12s %s\n", option.name.c_str(), option.help.c_str());
    }
    std::exit(to == stdout ? 0 : 2);
  };
  std::string other;
  for (int i = 1; i < argc; ++i) {
    const std::string word = argv[i];
    if (word == "--help" || word == "-h") usage(stdout);
    if (!word.starts_with("--")) {
      if (!other.empty()) usage(stderr);
      other = word;
      continue;
    }
    const std::string name = word.substr(0, word.find('='));
    const bool joined = name.size() < word.size();
    if (!joined && i + 1 == argc) usage(stderr);
    const std::string value = joined ? word.substr(name.size() + 1) : argv[++i];
    bool known = false;
    for (const Option& option : options) {
      if (option.name != name) continue;
      known = true;
      try {
        option.set(value);
      } catch (const std::exception&) {
        std::fprintf(stderr, "%s: invalid value %s\n", name.c_str(), value.c_str());
        usage(stderr);
      }
    }
    if (!known) usage(stderr);
  }
  if (other.empty()) usage(stderr);
  return other;
}

// Those of COORDCTL_ENDPOINTS or COORDCTL_LOGIN, or the endpoint of a member on this machine.
inline std::string default_endpoints() {
  const auto options = ClientOptions::from_environment();
  if (!options.ok()) return {};  // client_options() reports it
  std::string list;
  for (const std::string& each : options->endpoints) list += (list.empty() ? "" : ",") + each;
  return list;
}

// Options for those endpoints, with TLS and credentials from the environment. Exits with 2 if
// either is malformed.
inline ClientOptions client_options(const std::string& endpoints) {
  auto parsed = parse_endpoints(endpoints);
  auto options = ClientOptions::from_environment();
  if (!parsed.ok() || !options.ok()) {
    std::fprintf(stderr, "%s\n", (options.ok() ? parsed.error() : options.error()).message.c_str());
    std::exit(2);
  }
  options->endpoints = std::move(parsed).value();
  return std::move(options).value();
}

// Requests stop on SIGINT or SIGTERM. Create it before any other thread, so that all threads
// inherit the signal mask.
class StopOnSignal {
 public:
  StopOnSignal() {
    sigemptyset(&signals_);
    sigaddset(&signals_, SIGINT);
    sigaddset(&signals_, SIGTERM);
    pthread_sigmask(SIG_BLOCK, &signals_, nullptr);
    waiter_ = std::thread([this] {
      int signal = 0;
      sigwait(&signals_, &signal);
      stop_.request_stop();
    });
  }
  ~StopOnSignal() {
    // Wakes the thread if no signal has arrived.
    pthread_kill(waiter_.native_handle(), SIGTERM);
    waiter_.join();
  }

  std::stop_token token() const { return stop_.get_token(); }

 private:
  sigset_t signals_;
  std::stop_source stop_;
  std::thread waiter_;
};

// Sleeps for `time` or until either stop is requested. Returns true if neither was.
inline bool sleep_unless(std::stop_token one, std::stop_token other, milliseconds time) {
  std::mutex mutex;
  std::condition_variable_any woken;
  std::stop_callback wake(other, [&] {
    std::lock_guard lock(mutex);
    woken.notify_all();
  });
  std::unique_lock lock(mutex);
  woken.wait_for(lock, one, time, [&] { return other.stop_requested(); });
  return !one.stop_requested() && !other.stop_requested();
}

}  // namespace coord::example
