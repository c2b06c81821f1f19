// A user program built with -fsanitize=address and linked with a library built without it.
// AddressSanitizer aborts it if the two use different Asio allocators (see .cmake/coord.cmake).
#include <asio/use_future.hpp>
#include <cstdio>

#include "coord/client.h"

int main() {
  // Nobody listens on port 1.
  coord::Client client({.endpoints = {"127.0.0.1:1"}, .timeout = coord::milliseconds(200)});
  // Exercises Asio in both the program and the library, including the I/O thread.
  auto asked = client.async_get("key", {}, asio::use_future);
  const auto put = client.put("key", "value");
  const auto got = asked.get();
  if (got.ok() || put.ok()) return 1;
  std::puts(got.error().message.c_str());
  return 0;
}
