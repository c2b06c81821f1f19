// Workers that increment a shared counter under a lock.
//
//   locked_worker --endpoints 127.0.0.1:4701,127.0.0.1:4702 --rounds 10 bob
//
// A read-modify-write is correct only if no other worker writes in between, which the lock ensures.
// If a worker is paused midway and resumes after losing the lock, its write is rejected: the lock
// guards the writes of its thread.
#include <coord/client.h>

#include <cstdio>
#include <string>

#include "example.h"

namespace {

using coord::milliseconds;

void say(const std::string& who, const std::string& what) {
  std::printf("%s: %s\n", who.c_str(), what.c_str());
  std::fflush(stdout);
}

struct Round {
  long count = 0;
  std::uint64_t token = 0;
};

// One read-modify-write under the lock.
coord::Result<Round> add_one(coord::Client& client, const std::string& lock_name,
                             const std::string& key, milliseconds thinking, std::stop_token stop) {
  auto lock = client.lock(lock_name, {.stop = stop});
  if (!lock.ok()) return lock.error();
  auto before = client.get(key);
  if (!before.ok()) return before.error();
  const long count = before->found() ? std::stol(before->value()) + 1 : 1;
  // Simulates work, and stops early if the lock is lost.
  coord::example::sleep_unless(stop, lock->stop_token(), thinking);
  auto put = client.put(key, std::to_string(count));
  if (!put.ok()) return put.error();
  return Round{.count = count, .token = lock->token().value()};
  // The destructor releases the lock.
}

}  // namespace

int main(int argc, char** argv) {
  std::string endpoints = coord::example::default_endpoints();
  std::string lock = "demo/lock";
  std::string key = "demo/counter";
  int rounds = 10;
  int think_ms = 0;
  int ttl_ms = 2'000;
  const std::string name = coord::example::parse(
      argc, argv, "NAME", "A worker that adds to a counter under a lock.",
      {coord::example::text("--endpoints", "HOST:PORT,... of the cluster", endpoints),
       coord::example::text("--lock", "the lock that the workers share", lock),
       coord::example::text("--key", "the counter", key),
       coord::example::number("--rounds", "number of increments", rounds),
       coord::example::number("--think-ms", "delay between the read and the write", think_ms),
       coord::example::number("--ttl-ms", "session TTL: how long a dead worker keeps the lock",
                              ttl_ms)});

  coord::ClientOptions options = coord::example::client_options(endpoints);
  options.name = name;
  options.session_ttl = milliseconds(ttl_ms);
  coord::example::StopOnSignal signals;
  coord::Client client(std::move(options));

  for (int round = 1; round <= rounds;) {
    auto done = add_one(client, lock, key, milliseconds(think_ms), signals.token());
    if (signals.token().stop_requested()) return 130;
    if (done.ok()) {
      say(name, "round " + std::to_string(round) + ", token " + std::to_string(done->token) +
                    ": counter is " + std::to_string(done->count));
      ++round;
      continue;
    }
    say(name, std::string(to_string(done.error().code)) + ": " + done.error().message);
    // The write may have been applied, so a blind retry could count twice.
    if (done.error().outcome == coord::Outcome::kUnknown) return 1;
    coord::example::sleep_unless(signals.token(), {}, milliseconds(100));
  }
  say(name, "done");
  return 0;
}
