// A service with any number of instances, of which one is the leader.
//
//   elected_service --endpoints 127.0.0.1:4701,127.0.0.1:4702 alice
//
// Each instance campaigns until it is elected. The leader publishes a heartbeat as the election's
// value (see `coordctl elect --leader demo/service`). If it loses the leadership for any reason, it
// stops working immediately and campaigns again.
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

// Runs until the leadership is lost or the process is asked to exit.
void lead(coord::Leadership& leadership, const std::string& name, std::stop_token stop) {
  for (int beat = 1; leadership.held(); ++beat) {
    const std::string value = name + " heartbeat " + std::to_string(beat);
    if (auto status = leadership.proclaim(value); !status.ok()) {
      say(name, "cannot proclaim: " + status.error().message);
    }
    if (!coord::example::sleep_unless(stop, leadership.stop_token(), milliseconds(500))) return;
  }
}

}  // namespace

int main(int argc, char** argv) {
  std::string endpoints = coord::example::default_endpoints();
  std::string election = "demo/service";
  int ttl_ms = 2'000;
  const std::string name = coord::example::parse(
      argc, argv, "NAME", "A service of which exactly one instance leads.",
      {coord::example::text("--endpoints", "HOST:PORT,... of the cluster", endpoints),
       coord::example::text("--election", "name of the election", election),
       coord::example::number("--ttl-ms", "session TTL: how long a dead leader stays elected",
                              ttl_ms)});

  coord::ClientOptions options = coord::example::client_options(endpoints);
  options.name = name;
  options.session_ttl = milliseconds(ttl_ms);
  coord::example::StopOnSignal signals;
  const std::stop_token stop = signals.token();
  coord::Client client(std::move(options));

  while (!stop.stop_requested()) {
    say(name, "campaigns");
    auto leadership = client.campaign(election, name, {.stop = stop});
    if (!leadership.ok()) {
      if (stop.stop_requested()) break;
      say(name, "not elected: " + leadership.error().message);
      coord::example::sleep_unless(stop, {}, milliseconds(200));
      continue;
    }
    say(name, "leads, token " + std::to_string(leadership->token().value()));
    lead(*leadership, name, stop);
    if (stop.stop_requested()) {
      const auto status = leadership->resign();
      say(name, status.ok() ? "resigned" : "could not resign: " + status.error().message);
    } else {
      say(name, "leads no more");
    }
  }
  return 0;
}
