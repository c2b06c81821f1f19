// The contract's driver for libcoord. ../clients.py describes its input and output.
#include <coord/client.h>

#include <chrono>
#include <cstdlib>
#include <iostream>
#include <latch>
#include <map>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <thread>
#include <utility>

namespace {

using Clock = std::chrono::steady_clock;
using coord::milliseconds;

struct Claim {
  std::string name;
  milliseconds delay{0};
  std::optional<milliseconds> wait;
  coord::Guard guard;  // read after the thread was joined
  std::jthread thread;

  void report(std::string_view event, const std::string& detail,
              Clock::time_point at = Clock::now()) const {
    static std::mutex mutex;
    const std::lock_guard lock(mutex);
    std::cout << name << ' ' << event << ' ' << at.time_since_epoch().count() << ' ' << detail
              << '\n'
              << std::flush;
  }
};

template <class Result>
std::string error_of(const Result& result) {
  if (result) return "";
  return std::string(to_string(result.error().code)) + ' ' +
         std::string(to_string(result.error().outcome)) + ' ' + result.error().message;
}

template <class Hold>
void work(Claim& claim, const Hold& hold, const std::stop_token& end) {
  Clock::time_point held_at = Clock::now();
  claim.guard = hold.guard();
  claim.report("granted", std::to_string(hold.token().value()), held_at);
  std::latch signalled(1);
  const std::stop_callback on_loss(hold.stop_token(), [&] {
    claim.report("lost", "");
    signalled.count_down();
  });
  // The pause stands for a holder's work. held() is polled, as users do, because it is under test.
  for (;; std::this_thread::sleep_for(milliseconds(100))) {
    const Clock::time_point asked_at = Clock::now();
    if (!hold.held()) {
      signalled.wait();
      break;
    }
    held_at = asked_at;
    if (end.stop_requested()) break;
  }
  claim.report("stopped", "", held_at);
}

void lock(coord::Client& client, Claim& claim, const std::stop_token& end) {
  auto hold = client.lock(claim.name, {.wait = claim.wait, .stop = end, .delay = claim.delay});
  if (hold) work(claim, *hold, end);
  claim.report("ended", hold ? error_of(hold->release()) : error_of(hold));
}

void elect(coord::Client& client, Claim& claim, const std::stop_token& end) {
  auto hold =
      client.campaign(claim.name, "value", {.wait = claim.wait, .stop = end, .delay = claim.delay});
  if (hold) work(claim, *hold, end);
  claim.report("ended", hold ? error_of(hold->resign()) : error_of(hold));
}

milliseconds read_duration() {
  milliseconds::rep count = 0;
  std::cin >> count;
  return milliseconds(count);
}

}  // namespace

int main() {
  std::cin.tie(nullptr);  // a read must not flush the output of other threads
  auto options = coord::ClientOptions::from_environment();
  if (!options) {
    std::cerr << error_of(options) << '\n';
    return EXIT_FAILURE;
  }
  options->session_ttl = read_duration();
  options->timeout = read_duration();
  coord::Client client(std::move(*options));
  std::map<std::string, Claim> claims;
  for (std::string command, name; std::cin >> command >> name;) {
    Claim& claim = claims[name];
    if (command == "end") {
      claim.thread.request_stop();
      continue;
    }
    if (claim.thread.joinable()) claim.thread.join();
    if (command == "write") {
      claim.thread = std::jthread([&client, &claim] {
        claim.report("wrote", error_of(client.put(claim.name, "late", {.guard = claim.guard})));
      });
      continue;
    }
    claim.name = name;
    claim.delay = read_duration();
    const milliseconds wait = read_duration();
    claim.wait = wait.count() > 0 ? std::optional(wait) : std::nullopt;
    claim.thread = std::jthread([&client, &claim, run = command == "lock" ? lock : elect](
                                    const std::stop_token& end) { run(client, claim, end); });
  }
}
