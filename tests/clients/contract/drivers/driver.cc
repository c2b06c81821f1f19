// The contract's driver for libcoord. ../clients.py describes its input and output.
#include <coord/client.h>

#include <unistd.h>

#include <chrono>
#include <condition_variable>
#include <csignal>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <filesystem>
#include <functional>
#include <future>
#include <iostream>
#include <latch>
#include <list>
#include <map>
#include <mutex>
#include <optional>
#include <stdexcept>
#include <stop_token>
#include <string>
#include <string_view>
#include <thread>
#include <tuple>
#include <utility>

namespace {

using Clock = std::chrono::steady_clock;
using coord::milliseconds;

struct Claim {
  std::string name;
  milliseconds delay{0};
  std::optional<milliseconds> wait;
  coord::Guard guard;  // read after the thread was joined
  std::optional<coord::Group> group;
  std::jthread thread;

  // A default argument could read the clock before the call that computes `detail`.
  void report(std::string_view event, const std::string& detail) const {
    report(event, detail, Clock::now());
  }
  void report(std::string_view event, const std::string& detail, Clock::time_point at) const {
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

void call_job(coord::Client& client, const Claim& claim, const coord::JobOptions& options,
              bool fails, const std::stop_token& end) {
  const auto work = [&](const coord::JobAttempt& attempt) -> coord::Status {
    claim.report("granted",
                 fmt::format("{} {} {}", attempt.token(), attempt.number(), attempt.key()));
    // The work lasts until the test ends it or the attempt is lost, so it polls both tokens.
    for (; !end.stop_requested(); std::this_thread::sleep_for(milliseconds(20))) {
      if (attempt.stop_token().stop_requested()) return {};
    }
    claim.report("completed", "");
    return fails ? coord::make_error(coord::ErrorCode::kInternal, "poison") : coord::Status();
  };
  claim.report("ended", error_of(client.run_once(claim.name.substr(0, claim.name.find('#')), work,
                                                 options)));
}

// A hold whose work lasts until `end`, also after a loss.
struct Stubborn {
  coord::Client& client;
  const Claim& claim;
  milliseconds ttl;
  std::string kind = {};
  milliseconds delay{0};
  std::string code = {};

  std::string run(const std::stop_token& end) const {
    const auto perform = [&](const auto& hold) -> coord::Status {
      work(hold.token().value(), hold.stop_token(), end);
      return {};
    };
    if (kind == "job") {
      return error_of(client.run_once(claim.name, perform, {.id = "v42", .delay = delay}));
    }
    if (kind == "lock") {
      auto hold = client.lock(claim.name, {.delay = delay});
      return hold && perform(*hold) ? error_of(hold->release()) : error_of(hold);
    }
    auto hold = client.campaign(claim.name, "value", {.delay = delay});
    return hold && perform(*hold) ? error_of(hold->resign()) : error_of(hold);
  }

  void work(std::uint64_t token, const std::stop_token& stop, const std::stop_token& end) const {
    claim.report("granted", std::to_string(token));
    const std::stop_callback on_loss(stop, [this] { claim.report("lost", ""); });
    std::latch ended(1);
    const std::stop_callback on_end(end, [&] { ended.count_down(); });
    ended.wait();
    if (code == "overwrites") claim.report("wrote", error_of(client.put(claim.name, "late")));
    if (code == "hurries") {
      for (int number = 0; number < 8; ++number) {
        client.async_put(fmt::format("{}/{}", claim.name, number), "late",
                         [&claim = claim](const coord::Result<coord::PutResult>& result) {
                           claim.report("saved", error_of(result));
                         });
      }
      // Lets the writes start. The row delays their responses, so they are in flight at the
      // release.
      std::this_thread::sleep_for(ttl / 100);
    }
    claim.report("stopped", "");
  }
};

std::string call_key(coord::Client& client, const Claim& claim, const std::string& kind,
                     std::uint64_t after) {
  if (kind == "put") return error_of(client.put(claim.name, "value"));
  if (kind == "get") return error_of(client.get(claim.name));
  auto watcher =
      client.watch(coord::KeyRange::key(claim.name), {.from = coord::Revision(after + 1)});
  for (;;) {
    const auto update = watcher.next();
    if (!update) return error_of(update);
    if (!update->events.empty()) claim.report("served", "");
  }
}

// One call of lead, join or view.
struct Loop {
  coord::Client& client;
  const Claim& claim;
  milliseconds ttl;
  std::string code = {};
  std::uint32_t shards = 0;
  std::string id = {};
  milliseconds return_within{0};

  void run(const std::string& kind, const std::stop_token& end) const {
    coord::Watcher watcher;
    if (code == "blocks-watch") {
      watcher = client.watch(coord::KeyRange::key("cue"), {},
                             [this](const auto&) { block("blocks-watch", "all"); });
    }
    const coord::Status ended = kind == "view" ? view() : kind == "lead" ? lead(end) : join(end);
    claim.report("ended", error_of(ended));
  }

  coord::Status view() const {
    auto view = client.view(claim.name + '/');
    if (!view) return view.error();
    for (coord::Result<coord::ViewUpdate> update = coord::ViewUpdate{view->snapshot().value()};;
         update = view->next()) {
      if (!update) return update.error();
      std::string detail = std::to_string(update->snapshot.revision().value());
      detail += update->current ? " 1" : " 0";
      for (const auto& item : update->snapshot.items())
        detail += ' ' + item->key + '=' + item->value;
      claim.report("saw", detail);
    }
  }

  coord::Status lead(const std::stop_token& end) const {
    coord::LeadOptions options{.stop = end, .on_retry = [this](const coord::Error&) { log(); }};
    if (id != "-") options.on_error = [this](const coord::Error&) { on_error(0); };
    return client.lead(
        claim.name, "value", [this](coord::Leadership& hold) { return start(0, hold); }, options);
  }

  coord::Status join(const std::stop_token& end) const {
    coord::JoinOptions options{.shards = shards,
                               .stop = end,
                               .on_joined = [this](coord::LeaseId) { log(); },
                               .on_retry = [this](const coord::Error&) { log(); },
                               .return_within = return_within};
    if (id != "-") {
      options.worker_id = id;
      options.on_error = [this](const coord::Shard& shard, const coord::Error&) {
        on_error(shard.number());
      };
    }
    return client.join(
        claim.name, id, [this](coord::Shard& hold) { return start(hold.number(), hold); }, options);
  }

  template <class Hold>
  coord::Status start(std::uint32_t shard, const Hold& hold) const {
    std::async(code == "threads" ? std::launch::async : std::launch::deferred, [&] {
      if (code.starts_with("nests")) return nest(hold.token().value(), hold.stop_token());
      work(shard, hold.token().value(), hold.stop_token());
    }).get();
    if (code == "saves") {
      std::ignore = client.put(fmt::format("{}/{}", claim.name, shard),
                               std::to_string(hold.token().value()), {.guard = hold.guard()});
    }
    return {};
  }

  void work(std::uint32_t shard, std::uint64_t token, const std::stop_token& stop) const {
    const std::string grant = std::to_string(shard) + ' ' + std::to_string(token);
    claim.report("granted", grant);
    const std::stop_callback on_stop(stop, [this] { block("blocks-stop", "all"); });
    std::mutex mutex;
    std::unique_lock lock(mutex);
    std::condition_variable_any never;
    while (!never.wait_for(lock, stop, milliseconds(200), [&] { return stop.stop_requested(); })) {
      if (!is_cued(cue_of(shard))) continue;
      if (code == "exit") std::exit(EXIT_SUCCESS);  // NOLINT(concurrency-mt-unsafe): under test
      if (code != "throws" && code != "blocks-on-error" && code != "uncaught") continue;
      claim.report("failed", grant);
      claim.report("stopped", grant);
      throw std::runtime_error("poison");
    }
    claim.report("signalled", grant);
    // Real work takes time to stop. Without that, a release that came too early would not overlap.
    std::this_thread::sleep_for(ttl / 50);
    block("hangs", cue_of(shard));
    claim.report("stopped", grant);
  }

  // A job forwards the outer stop token to its work. Under a lock, the work checks both tokens.
  void nest(std::uint64_t token, const std::stop_token& stop) const {
    const std::string grant = fmt::format("0 {}", token);
    const std::string name = fmt::format("{}.{}", claim.name, token);
    const auto step = [&](const std::stop_token& until) {
      std::this_thread::sleep_for(milliseconds(200));  // stands for a step of the work
      if (until.stop_requested() || (!code.ends_with("job") && stop.stop_requested())) return false;
      claim.report("worked", grant);
      return true;
    };
    const auto inner_work = [&](const auto& hold) -> coord::Status {
      claim.report("entered", grant);
      while (step(hold.stop_token())) continue;
      return {};
    };
    claim.report("granted", grant);
    while (step(stop)) {
      if (code.ends_with("job")) {  // a job always shares the leader's session
        std::ignore = client.run_once(name, inner_work, {.id = "v42", .stop = stop});
        continue;
      }
      const auto session =
          code == "nests-long-lock" ? client.open_session({.ttl = 30 * ttl}) : client.session();
      if (!session) continue;
      const auto inner = client.lock(name, {.session = *session, .stop = stop});
      if (inner) std::ignore = inner_work(*inner);
    }
    claim.report("stopped", grant);
  }

  void on_error(std::uint32_t shard) const {
    claim.report("reported", std::to_string(shard) + " 0");
    block("blocks-on-error", cue_of(shard));
  }
  void log() const {
    if (code == "blocks-log") std::fputs("a line of the log\n", stderr);
  }
  std::string cue_of(std::uint32_t shard) const { return claim.name + '.' + std::to_string(shard); }
  static bool is_cued(const std::string& cue) {
    return std::filesystem::exists("/run/cues/" + cue);
  }
  // Plays user code that hangs. It polls, because another process ends the hang by removing a file.
  void block(std::string_view when, const std::string& cue) const {
    while (code == when && is_cued(cue)) std::this_thread::sleep_for(milliseconds(100));
  }
};

// The claim is that of the group's worker.
void route(coord::Client& client, Claim& claim, const std::string& key) {
  if (!claim.group) claim.group = client.group(claim.name).value();
  const auto owner = claim.group->owner_of(key);
  if (!owner) return claim.report("routed", "-");
  claim.report("routed", fmt::format("{} {} {}", owner->shard, owner->token.value(), owner->value));
}

// Many reads, or requests for locks. Its handlers run on the I/O thread, until the process is
// killed.
struct Load {
  coord::Client& client;
  const Claim& claim;
  int number = 0;
  int served = 0;
  std::list<coord::Lock> locks = {};
  std::list<std::stop_callback<std::function<void()>>> on_losses = {};

  void reads() {
    if (number == 0) {
      for (int caller = 0; caller < 64; ++caller) read();
      return;
    }
    const Clock::time_point began = Clock::now();
    // The pause sets the pace of the arrivals.
    for (std::int64_t started = 0;; std::this_thread::sleep_for(milliseconds(5))) {
      const std::int64_t due = (Clock::now() - began) * number / std::chrono::seconds(1);
      for (; started < due; ++started) read();
    }
  }

  void read() {
    client.async_get(claim.name, [this](const coord::Result<coord::GetResult>& result) {
      if (!result) claim.report("failed", error_of(result));
      if (result && ++served % 100 == 0) claim.report("served", "");
      if (number == 0) read();
    });
  }

  void keep_locks() {
    const auto keep = [this](coord::Result<coord::Lock> lock) {
      claim.report(lock ? "served" : "failed", error_of(lock));
      if (!lock) return;
      on_losses.emplace_back(lock->stop_token(), [this] { claim.report("failed", "lost"); });
      locks.push_back(std::move(*lock));
    };
    for (int i = 0; i < number; ++i) client.async_lock(fmt::format("{}/{}", claim.name, i), keep);
  }
};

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
  std::signal(SIGTERM, [](int) { close(STDIN_FILENO); });  // so main() returns
  const milliseconds ttl = options->session_ttl = read_duration();
  options->timeout = read_duration();
  coord::Client client(std::move(*options));
  std::map<std::string, Claim> claims;
  std::optional<Load> load;
  for (std::string command, name; std::cin >> command >> name;) {
    Claim& claim = claims[name];
    if (command == "end") {
      claim.thread.request_stop();
      continue;
    }
    if (command == "route") {
      std::string key;
      std::cin >> key;
      route(client, claim, key);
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
    if (command == "read") {
      claim.report("asked", "");
      const auto read = client.get(name, {.consistency = coord::Consistency::local()});
      claim.report("ended", error_of(read));
      continue;
    }
    if (command == "put" || command == "get" || command == "watch") {
      std::uint64_t revision = 0;
      std::cin >> revision;
      claim.thread = std::jthread([&client, &claim, command, revision] {
        claim.report("ended", call_key(client, claim, command, revision));
      });
      continue;
    }
    if (command == "reads" || command == "locks") {
      std::cin >> load.emplace(Load{client, claim}).number;
      command == "reads" ? load->reads() : load->keep_locks();
      continue;
    }
    if (command == "job") {
      std::string id;
      std::cin >> id;
      const coord::JobOptions terms{.id = id == "-" ? "" : id, .window = read_duration()};
      bool fails = false;
      std::cin >> fails;
      claim.thread = std::jthread([&client, &claim, terms, fails](const std::stop_token& end) {
        call_job(client, claim, terms, fails, end);
      });
      continue;
    }
    if (command == "stubborn") {
      Stubborn stubborn{client, claim, ttl};
      std::cin >> stubborn.kind;
      stubborn.delay = read_duration();
      std::cin >> stubborn.code;
      claim.thread = std::jthread([stubborn](const std::stop_token& end) {
        stubborn.claim.report("ended", stubborn.run(end));
      });
      continue;
    }
    if (command == "lead" || command == "join" || command == "view") {
      Loop loop{client, claim, ttl};
      std::cin >> loop.code >> loop.shards >> loop.id;
      loop.return_within = read_duration();
      claim.thread =
          std::jthread([loop, command](const std::stop_token& end) { loop.run(command, end); });
      continue;
    }
    claim.delay = read_duration();
    const milliseconds wait = read_duration();
    claim.wait = wait.count() > 0 ? std::optional(wait) : std::nullopt;
    claim.thread = std::jthread([&client, &claim, run = command == "lock" ? lock : elect](
                                    const std::stop_token& end) { run(client, claim, end); });
  }
}
