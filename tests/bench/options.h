// The flags of a load generator; the same for every system, so that results are comparable.
#pragma once

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

namespace coord::bench {

struct Options {
  std::string op;
  std::vector<std::string> endpoints = {"127.0.0.1:4701"};
  // Each client has its own connection and I/O.
  int clients = 1;
  // Outstanding operations per client.
  int outstanding = 1;
  std::size_t value_bytes = 256;
  std::uint64_t keys = 10'000;
  std::chrono::milliseconds duration{10'000};
  // Load before the measurement begins.
  std::chrono::milliseconds warmup{1'000};
  bool json = false;
  // With OptionsFormat::security. The password comes from the environment.
  std::string tls_ca;
  std::string tls_cert;
  std::string tls_key;
  std::string user;
  // With OptionsFormat::protocols.
  std::string protocol = "native";
  std::vector<int> processes;
  int users = 1;
};

struct OptionsFormat {
  std::string program;
  std::string description;
  std::vector<std::string> ops;
  bool security = false;  // the program has the flags for TLS and a user
  std::vector<std::string> protocols =
      {};  // empty: it uses libcoord, with a thread for each client
};

// Exits with code 2 on a usage error, and with 0 after --help.
Options parse_options(int argc, const char* const* argv, const OptionsFormat& format);

// True if the workload reads or writes keys. All keys must then be created first, so that every put
// replaces a value and every get finds one.
bool uses_keys(const Options& options);

// "bench/0000004711"
std::string key_name(std::uint64_t number);
// The names of a slot's private lock and of the lock that all slots contend for.
std::string own_lock_name(std::uint64_t slot);
std::string shared_lock_name();

}  // namespace coord::bench
