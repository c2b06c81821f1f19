// load-bench: thousands of clients on one thread, each with a connection of its own, in any of the
// four protocols. It works with Coord, etcd and ZooKeeper.
#include <fmt/format.h>
#include <unistd.h>

#include <deque>
#include <latch>
#include <map>
#include <optional>
#include <vector>

#include "tests/bench/load/dialer.h"
#include "tests/bench/load/link.h"
#include "tests/bench/load/processor_time.h"
#include "tests/bench/measurement.h"
#include "tests/bench/options.h"
#include "tests/bench/slot.h"

namespace coord::bench {

namespace {

// How many clients connect and open their sessions at a time, so that no listen queue overflows.
constexpr int kArrivalsMax = 256;

// A session with one request at a time.
struct Caller {
  explicit Caller(Link& on) : link(on) {}
  void start(Verb verb) { link.start(request, verb); }

  Link& link;
  Session session;
  Request request{session};
};

// Connections with open sessions. Its own requests must succeed.
class Crowd final {
 public:
  struct Shape {
    int clients;
    int outstanding;
  };

  Crowd(const Dialer& dialer, const Options& options, Shape shape) : loop_(dialer.loop()) {
    for (int client = 0; client < shape.clients; ++client) {
      links_.push_back(dialer.dial(links_.size()));
      for (int i = 0; i < shape.outstanding; ++i) {
        Session& session = callers.emplace_back(*links_.back()).session;
        // It outlasts the measurement, so it needs no renewal.
        session.ttl = std::chrono::ceil<std::chrono::seconds>(options.warmup + options.duration +
                                                              std::chrono::hours(1));
        // With the process id, because an interrupted run leaves its locks held.
        const auto lock = options.op == "lock" ? own_lock_name(callers.size()) : shared_lock_name();
        if (!uses_keys(options)) session.lock = fmt::format("{}-{}", lock, ::getpid());
        start(callers.back(), Verb::kOpen);
      }
    }
    drain();
  }

  void start(Caller& caller, Verb verb) {
    while (outstanding_ >= kArrivalsMax) loop_.turn();
    ++outstanding_;
    caller.request.done = [this, &caller] {
      if (!caller.request.error.empty()) fail(caller.request.error);
      --outstanding_;
    };
    caller.start(verb);
  }
  bool busy() const { return outstanding_ > 0; }
  void drain() {
    while (busy()) loop_.turn();
  }
  void close() {
    drain();
    for (Caller& caller : callers) start(caller, Verb::kClose);
    drain();
  }

  std::deque<Caller> callers;

 private:
  Loop& loop_;
  std::vector<std::unique_ptr<Link>> links_;
  int outstanding_ = 0;
};

class LoadSlot final : public Slot {
 public:
  LoadSlot(const Place& place, Caller& caller, std::string& last_error)
      : Slot(place), caller_(caller), last_error_(last_error) {
    caller.request.done = [this] { answered(); };
  }

 private:
  void begin(Action action) override {
    if (action == Action::kLockCycle) return caller_.start(Verb::kLock);
    caller_.request.key = next_key();
    if (action == Action::kPut) return caller_.start(Verb::kPut);
    caller_.start(action == Action::kGet ? Verb::kGet : Verb::kGetStale);
  }

  void answered() {
    const Request& request = caller_.request;
    if (!request.error.empty()) {
      last_error_ = request.error;
      return ended(false);
    }
    if (request.verb != Verb::kLock && request.verb != Verb::kAwait) return ended(true);
    caller_.start(request.session.token == 0 ? Verb::kAwait : Verb::kUnlock);
  }

  Caller& caller_;
  std::string& last_error_;
};

// Commits a write ten times a second, on its own session. The loop must not turn after its end.
//
// A ZooKeeper 3.8 leader sometimes loses track of a sync, and then answers neither it nor later
// requests of that session until the next write commits. With one outstanding operation this
// happens every few seconds, and would dominate the measurement.
class BackgroundWriter final {
 public:
  BackgroundWriter(const Dialer& dialer, const Options& options)
      : loop_(dialer.loop()), crowd_(dialer, options, {.clients = 1, .outstanding = 1}) {
    crowd_.callers.front().request.key = key_name(0);
    write();
  }

 private:
  void write() {
    if (!crowd_.busy()) crowd_.start(crowd_.callers.front(), Verb::kPut);
    loop_.at(Clock::now() + std::chrono::milliseconds(100), [this] { write(); });
  }

  Loop& loop_;
  Crowd crowd_;
};

void fill(const Dialer& dialer, const Options& options) {
  // Coord serves an HTTP connection's requests in turn.
  const int clients = options.protocol == "http" ? 32 : 1;
  Crowd crowd(dialer, options, {.clients = clients, .outstanding = kArrivalsMax / clients});
  for (std::uint64_t key = 0; key < options.keys; ++key) {
    if (key % kArrivalsMax == 0) crowd.drain();
    Caller& caller = crowd.callers[key % kArrivalsMax];
    caller.request.key = key_name(key);
    crowd.start(caller, Verb::kCreate);
  }
  crowd.close();
}

Measurement measure(const Options& options, Dial& dial) {
  Loop loop;
  const Dialer dialer(loop, options, dial);
  if (uses_keys(options)) fill(dialer, options);
  Crowd crowd(dialer, options, {.clients = options.clients, .outstanding = options.outstanding});
  std::optional<BackgroundWriter> writer;
  if (options.protocol == "zookeeper" && (options.op == "get" || options.op == "mixed")) {
    writer.emplace(dialer, options);
  }
  const Clock::time_point begin = Clock::now() + options.warmup;
  const Window window{begin, begin + options.duration};
  Meter meter;
  meter.open(window);
  std::latch done(std::ssize(crowd.callers));
  std::string last_error;
  std::deque<LoadSlot> slots;
  for (Caller& caller : crowd.callers) {
    slots.emplace_back(Slot::Place{options, meter, done, slots.size()}, caller, last_error).start();
  }
  const ProcessorTime used(loop, window, options.processes);
  while (!done.try_wait()) loop.turn();
  if (!last_error.empty()) fmt::print(stderr, "load-bench: the last failure: {}\n", last_error);
  crowd.close();

  Measurement result{.latencies = meter.latencies(), .fails = meter.fails()};
  if (result.latencies.count() == 0) return result;
  const double ops_us = static_cast<double>(result.latencies.count()) /
                        std::chrono::duration<double, std::micro>(options.duration).count();
  if (!options.processes.empty()) {
    result.cpu_us.emplace_back("members", used.members_s / used.elapsed_s / ops_us);
    result.cpu_us.emplace_back("leader", used.leader_s / used.elapsed_s / ops_us);
    const double main_s = used.threads_s.at(options.processes.front());
    for (const auto& [who, seconds] : {std::pair("main_thread", main_s),
                                       {"other_threads", used.leader_s - main_s},
                                       {"busiest_thread", used.busiest_thread_s()}}) {
      result.cpu_us.emplace_back(who, seconds / used.elapsed_s / ops_us);
    }
  }
  result.cpu_us.emplace_back("client", used.client_s / used.elapsed_s / ops_us);
  return result;
}

}  // namespace

}  // namespace coord::bench

int main(int argc, char** argv) {
  using namespace coord::bench;
  const std::map<std::string, Dial*> protocols = {{"native", dial_native},
                                                  {"etcd", dial_etcd},
                                                  {"http", dial_http},
                                                  {"zookeeper", dial_zookeeper}};
  OptionsFormat format{
      .program = "load-bench",
      .description = "Many clients on one thread, spread evenly over the endpoints",
      .ops = {"put", "get", "get-stale", "mixed", "alternate", "lock", "lock-contended"},
      .security = true};
  for (const auto& protocol : protocols) format.protocols.push_back(protocol.first);
  const Options options = parse_options(argc, argv, format);
  print(options, measure(options, *protocols.at(options.protocol)));
}
