// A service whose instances share their work by shards.
//
//   sharded_worker --endpoints 127.0.0.1:4701,127.0.0.1:4702 alice
//
// The work of a shard advances an offset, from where its last owner left it. Start and kill
// instances, and see the shards move in `coordctl group show demo/indexers`.
#include <coord/client.h>

#include <cstdint>
#include <cstdio>
#include <string>

#include "example.h"

namespace {

using coord::milliseconds;

// Runs on a thread of its own, whose writes the shard guards. If it returns the error of an outage,
// it runs again.
coord::Status advance_offset(coord::Client& client, const std::string& group, coord::Shard& shard) {
  const std::string key = "offsets/" + group + "/" + std::to_string(shard.number());
  const auto saved = client.get(key);
  if (!saved.ok()) return saved.error();
  long offset = std::stol(saved->value_or("0"));
  std::printf("shard %u continues at %ld\n", shard.number(), offset);
  std::fflush(stdout);
  do {
    const auto put = client.put(key, std::to_string(++offset));
    if (!put.ok()) return put.error();
  } while (coord::example::sleep_unless(shard.stop_token(), {}, milliseconds(200)));
  return {};
}

}  // namespace

int main(int argc, char** argv) {
  std::string endpoints = coord::example::default_endpoints();
  std::string group = "demo/indexers";
  int shards = 6;
  int ttl_ms = 2'000;
  int return_ms = 0;
  const std::string name = coord::example::parse(
      argc, argv, "NAME", "A service whose instances share shards.",
      {coord::example::text("--endpoints", "HOST:PORT,... of the cluster", endpoints),
       coord::example::text("--group", "name of the group", group),
       coord::example::number("--shards", "number of shards, the same for all instances", shards),
       coord::example::number("--ttl-ms", "session TTL: how long a dead worker keeps its shards",
                              ttl_ms),
       coord::example::number("--return-ms", "how long its shards then wait for the same NAME",
                              return_ms)});

  coord::example::StopOnSignal signals;
  coord::Client client(coord::example::client_options(endpoints));
  const auto report = [](const coord::Shard& shard, const coord::Error& error) {
    std::fprintf(stderr, "shard %u: %s\n", shard.number(), error.message.c_str());
  };
  const coord::Status status = client.join(
      group, name, [&](coord::Shard& shard) { return advance_offset(client, group, shard); },
      {.shards = static_cast<std::uint32_t>(shards),
       .ttl = milliseconds(ttl_ms),
       .stop = signals.token(),
       .on_error = report,
       .worker_id = name,
       .return_within = milliseconds(return_ms)});
  if (!status.ok()) std::fprintf(stderr, "%s\n", status.error().message.c_str());
  return status.ok() ? 0 : 1;
}
