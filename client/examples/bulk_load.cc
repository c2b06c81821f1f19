// Loads a file of "KEY VALUE" lines, with many puts in flight at once.
//
//   bulk_load --endpoints 127.0.0.1:4701,127.0.0.1:4702 settings.txt
//
// Asynchronous operations take an Asio completion token: here asio::use_future, but a callback or
// asio::use_awaitable works too. Outstanding puts are batched, so this is much faster than a loop
// of blocking puts.
#include <coord/client.h>

#include <asio/use_future.hpp>
#include <cstdio>
#include <deque>
#include <fstream>
#include <future>
#include <string>

#include "example.h"

int main(int argc, char** argv) {
  std::string endpoints = coord::example::default_endpoints();
  int outstanding_max = 1'000;
  const std::string path = coord::example::parse(
      argc, argv, "FILE", "Stores a file of lines \"KEY VALUE\".",
      {coord::example::text("--endpoints", "HOST:PORT,... of the cluster", endpoints),
       coord::example::number("--outstanding", "maximum puts in flight", outstanding_max)});
  std::ifstream lines(path);
  if (!lines) {
    std::fprintf(stderr, "cannot read %s\n", path.c_str());
    return 1;
  }

  coord::Client client(coord::example::client_options(endpoints));
  std::deque<std::future<coord::Result<coord::PutResult>>> outstanding;
  long stored = 0;
  // Waits for the oldest put. Returns false if it failed.
  const auto take = [&] {
    const auto put = outstanding.front().get();
    outstanding.pop_front();
    if (put.ok()) {
      ++stored;
    } else {
      std::fprintf(stderr, "%s\n", put.error().message.c_str());
    }
    return put.ok();
  };

  std::string key;
  std::string value;
  while (lines >> key && std::getline(lines >> std::ws, value)) {
    outstanding.push_back(client.async_put(key, value, asio::use_future));
    if (outstanding.size() > static_cast<std::size_t>(outstanding_max) && !take()) return 1;
  }
  while (!outstanding.empty()) {
    if (!take()) return 1;
  }
  std::printf("stored %ld keys\n", stored);
  return 0;
}
