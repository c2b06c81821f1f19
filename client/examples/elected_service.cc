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
coord::Status beat(coord::Leadership& leadership, const std::string& name) {
  say(name, "leads, token " + std::to_string(leadership.token().value()));
  int count = 0;
  do {
    const auto status = leadership.proclaim(name + " heartbeat " + std::to_string(++count));
    if (!status.ok()) say(name, "cannot proclaim: " + status.error().message);
  } while (coord::example::sleep_unless(leadership.stop_token(), {}, milliseconds(500)));
  say(name, "leads no more");
  return {};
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
  coord::Client client(std::move(options));

  say(name, "campaigns");
  const coord::Status status = client.lead(
      election, name, [&](coord::Leadership& leadership) { return beat(leadership, name); },
      {.stop = signals.token(),
       .on_error = [&](const coord::Error& error) { say(name, "has failed: " + error.message); }});
  if (!status.ok()) say(name, "gives up: " + status.error().message);
  return status.ok() ? 0 : 1;
}
