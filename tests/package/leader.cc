// A minimal service: wins an election, writes under its guard and prints "leads".
#include <coord/client.h>

#include <asio/use_future.hpp>
#include <iostream>

int main() {
  coord::Client client({.endpoints = {"127.0.0.1:4701"}});
  auto leadership = client.campaign("service", "me");
  if (!leadership) {
    std::cerr << leadership.error().message << '\n';
    return 1;
  }
  auto put = client.async_put("led-by", "me", {.guard = leadership->guard()}, asio::use_future);
  if (leadership->held() && put.get().ok()) std::cout << "leads\n";
  return leadership->resign().ok() ? 0 : 1;
}
