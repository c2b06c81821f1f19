// The driver for libcoord. ../../README.md has its protocol. Its process has one client, and that
// client's variables, because setenv() is not safe beside other threads.
#include <coord/client.h>

#include <algorithm>
#include <cstdlib>
#include <iostream>
#include <map>
#include <mutex>
#include <ranges>
#include <string>
#include <thread>
#include <vector>

namespace {

using Texts = std::vector<std::string>;

coord::Result<coord::ClientOptions> options_of(const Texts& assignments) {
  std::map<std::string, std::string> code;
  for (const std::string& each : assignments) {
    code[each.substr(0, each.find('='))] = each.substr(each.find('=') + 1);
  }
  auto options = code.contains("login") ? coord::ClientOptions::from_login(code["login"])
                                        : coord::ClientOptions::from_environment();
  if (!options) return options;
  if (code.contains("endpoints")) options->endpoints = {code["endpoints"]};
  options->session_ttl = std::chrono::seconds(std::stoi(code["ttl"]));
  options->timeout = std::chrono::seconds(std::stoi(code["TIMEOUT"]));
  return options;
}

struct Call {
  std::string number;
  std::stop_source finish = {};

  void report(std::string_view event, std::string text = "") const {
    static std::mutex mutex;
    const std::lock_guard lock(mutex);
    std::ranges::replace(text, '\n', ' ');
    std::cout << number << ' ' << event << ' ' << text << '\n' << std::flush;
  }

  void end(const auto& result, const std::string& value = "") const {
    if (result) return report("ended", "ok " + value);
    const coord::Error& error = result.error();
    report("ended",
           fmt::format("{} {} {}", to_string(error.code), to_string(error.outcome), error.message));
  }

  void follow(auto source) const {
    for (report("started");;) {
      const auto update = source.next();
      if (!update) return end(update);
      if constexpr (std::is_same_v<decltype(source), coord::Watcher>) {
        for (const auto& event : update->events) report("saw", event.current.value);
      }
    }
  }

  void perform(const std::string& verb, coord::Client& client, const Texts& texts) const {
    const auto work = [this](const auto& hold) -> coord::Status {
      report("granted", std::to_string(hold.token().value()));
      while (!finish.stop_requested() && !hold.stop_token().stop_requested()) {
        std::this_thread::sleep_for(coord::milliseconds(20));  // the polling interval
      }
      if (hold.stop_token().stop_requested()) report("lost");
      return {};
    };
    const std::string& name = texts.at(1);
    if (verb == "get") {
      const auto got = client.get(name);
      return end(got, got ? got->value_or("") : "");
    }
    if (verb == "put") {
      const auto put = client.put(name, texts.at(2));
      return end(put, put ? std::to_string(put->revision.value()) : "");
    }
    if (verb == "lock") {
      auto lock = client.lock(name);
      return lock && work(*lock) ? end(lock->release()) : end(lock);
    }
    if (verb == "campaign") {
      auto leadership = client.campaign(name, "v");
      return leadership && work(*leadership) ? end(leadership->resign()) : end(leadership);
    }
    if (verb == "lead") return end(client.lead(name, "v", work));
    if (verb == "job") return end(client.run_once(name, work, {.id = "1"}));
    if (verb == "join") return end(client.join(name, "v", work, {.shards = 1}));
    if (verb == "observe") return follow(client.observe(name));
    if (verb == "watch") {
      const coord::Revision from(std::stoull(texts.at(2)) + 1);
      return follow(client.watch(coord::KeyRange::key(name), {.from = from}));
    }
    if (verb != "view") return report("ended", "the driver lacks this call");
    auto view = client.view(name);
    view ? follow(std::move(*view)) : end(view);
  }
};

std::string decode(std::string_view digits) {
  std::string text;
  for (std::size_t at = 0; at < digits.size(); at += 2) {
    text += static_cast<char>(std::stoi(std::string(digits.substr(at, 2)), nullptr, 16));
  }
  return text;
}

}  // namespace

int main() {
  std::cin.tie(nullptr);  // a read must not flush the output of other threads
  std::optional<coord::Client> client;
  std::map<std::string, Call> calls;
  for (std::string line; std::getline(std::cin, line);) {
    const auto words = line | std::views::split(' ') | std::ranges::to<Texts>();
    const auto texts =
        words | std::views::drop(2) | std::views::transform(decode) | std::ranges::to<Texts>();
    Call& call = calls.try_emplace(words[0], Call{words[0]}).first->second;
    if (words[1] == "finish") {
      call.finish.request_stop();
    } else if (words[1] == "new") {
      const auto options = options_of(texts);
      if (options) client.emplace(*options);
      call.end(options);
    } else {
      std::thread([&call, &client, words, texts] {
        call.perform(words[1], *client, texts);
      }).detach();
    }
  }
  std::_Exit(EXIT_SUCCESS);  // calls may still be running
}
