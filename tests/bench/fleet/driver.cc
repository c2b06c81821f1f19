// The fleet's driver for libcoord. clients.py describes its input and output.
#include <coord/client.h>

#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <iostream>
#include <latch>
#include <stop_token>
#include <string>
#include <thread>

namespace {

void report(const std::string& number, std::string event) {
  std::ranges::replace(event, '\n', ' ');
  std::printf("%s %s\n", number.c_str(), event.c_str());
  std::fflush(stdout);
}

void claim(const std::string& number, const std::string& name) {
  const auto options = coord::ClientOptions::from_environment();
  if (!options) return report(number, "lost " + options.error().message);
  coord::Client client(*options);
  const auto lock = client.lock(name);
  if (!lock) return report(number, "lost " + lock.error().message);
  report(number, "held");
  std::latch lost(1);
  const std::stop_callback on_loss(lock->stop_token(), [&lost] { lost.count_down(); });
  lost.wait();
  report(number, "lost its stop token was triggered");
}

}  // namespace

int main() {
  for (std::string number, verb, name; std::cin >> number >> verb >> name;) {
    std::thread(claim, number, name).detach();
  }
  std::_Exit(EXIT_SUCCESS);  // the threads still run
}
