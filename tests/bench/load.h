// The course of a measurement, the same for every load generator.
#pragma once

#include <cstddef>
#include <latch>
#include <memory>
#include <utility>
#include <vector>

#include "tests/bench/meter.h"
#include "tests/bench/options.h"
#include "tests/bench/report.h"

namespace coord::bench {

// Runs a measurement. All clients are created before the first one starts. `make(number, done)`
// creates a client, which must have: open(Window), which opens its meter; start(), after which each
// of its slots counts `done` down once; and stop(), which stops all use of the meter and returns
// it. `wait(done)` returns when all slots have stopped; clients without threads do their I/O in it.
template <class Make, class Wait>
Measurement measure_clients(const Options& options, Make make, Wait wait) {
  std::latch done(std::ptrdiff_t{options.clients} * options.outstanding);
  std::vector<decltype(make(0, done))> clients;
  for (int i = 0; i < options.clients; ++i) clients.push_back(make(i, done));
  const Window window = Window::after_warmup(options);
  for (const auto& client : clients) client->open(window);
  for (const auto& client : clients) client->start();
  wait(done);
  Measurement measurement;
  for (const auto& client : clients) measurement.add(client->stop());
  return measurement;
}

template <class Make>
Measurement measure_clients(const Options& options, Make make) {
  return measure_clients(options, std::move(make), [](const std::latch& done) { done.wait(); });
}

}  // namespace coord::bench
