#include "tests/bench/load/idle.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <deque>

#include "raft/base/prng.h"
#include "tests/bench/load/processor_time.h"

namespace coord::bench {

namespace {

using namespace std::chrono_literals;

// The pace of libcoord, and of the Go and Python clients over HTTP, at their default TTL.
constexpr auto kTtl = 10s;
constexpr auto kValidity = std::chrono::milliseconds(kTtl) * 5 / 6;
constexpr auto kRenewal = 2'500ms;
constexpr auto kRenewalOfHttpHolder = 1'750ms;  // it has no poll to notice a break by
constexpr auto kNativePoll = 60'000ms;
constexpr auto kHttpPoll = 50'000ms;
constexpr auto kPollAfterFailure = 2'000ms;
constexpr auto kHttpMembersQuery = 10'000ms;
constexpr auto kNativeMembersQuery = 30'000ms;  // every 10 s, at each of three members in turn
constexpr auto kRetryDelay = 100ms;

struct Idlers {
  const Options& options;
  Dial& dial;
  Loop& loop;
  const bool http = options.protocol == "http";
  Prng prng{1};
  int placed = 0;
  int holders = 0;
  int disconnects = 0;
};

class Idler final {
 public:
  Idler(Idlers& all, int number) : all_(all) {
    session_.ttl = kTtl;
    session_.lock = fmt::format("{}-{}", own_lock_name(number / 2), ::getpid());
    for (Errand* errand : {&renewal_, &poll_, &query_}) {
      errand->done = [this, errand] { answered(*errand); };
    }
    send(renewal_, Verb::kOpen);
  }

  // The longest time for which the client had to rely on one renewal.
  Clock::duration longest_gap() const { return std::max(gap_, Clock::now() - confirmed_); }
  bool lost() const { return gave_up() || poll_failed_; }

 private:
  struct Errand : Request {
    using Request::Request;
    Link* link = nullptr;  // while it is outstanding
    Clock::time_point sent;
  };

  bool gave_up() const { return longest_gap() > kValidity || session_.token != first_token_; }

  void send(Errand& errand, Verb verb) {
    // Over HTTP, a long poll occupies its connection.
    std::unique_ptr<Link>& link = links_[all_.http && verb == Verb::kAwait ? 1 : 0];
    if (link == nullptr) {
      link = all_.dial(all_.loop, all_.options.endpoints[endpoint_], "");
      link->socket().on_lost(
          [this, &link] { all_.loop.at(Clock::now(), [this, &link] { abandon(link); }); });
    }
    errand.link = link.get();
    errand.sent = Clock::now();
    link->start(errand, verb);
  }

  void send_at(Clock::time_point time, Errand& errand, Verb verb) {
    all_.loop.at(time, [this, &errand, verb] {
      if (!gave_up()) send(errand, verb);
    });
  }

  void abandon(std::unique_ptr<Link>& link) {
    ++all_.disconnects;
    const std::size_t endpoints = all_.options.endpoints.size();
    if (endpoints > 1) endpoint_ = all_.prng.between(1, endpoints - 1);
    for (Errand* errand : {&renewal_, &poll_, &query_}) {
      if (errand->link != link.get()) continue;
      errand->error = "the connection was refused or lost";
      answered(*errand);
    }
    link.reset();
  }

  void answered(Errand& errand) {
    errand.link = nullptr;
    const Verb verb = errand.verb;
    const bool failed = !errand.error.empty();
    if (verb == Verb::kOpen || verb == Verb::kLock) {
      if (failed) fail(errand.error);
      return verb == Verb::kOpen ? send(errand, Verb::kLock) : settle();
    }
    if (verb == Verb::kAwait) {
      poll_failed_ = failed;
      errand.wait = failed ? kPollAfterFailure : poll_length();
    }
    if (failed) return send_at(Clock::now() + kRetryDelay, errand, verb);
    if (verb == Verb::kAwait) return send_at(Clock::now(), errand, verb);
    if (verb == Verb::kMembers) return send_at(errand.sent + query_interval(), errand, verb);
    gap_ = longest_gap();
    confirmed_ = errand.sent;
    send_at(errand.sent + renewal_interval(), errand, verb);
  }

  // Starts each cycle at a random phase, as if the clients had arrived over a long time.
  void settle() {
    const auto part_of = [this](std::chrono::milliseconds cycle) {
      return std::chrono::milliseconds(all_.prng.between(100, cycle.count()));
    };
    first_token_ = session_.token;
    ++all_.placed;
    all_.holders += first_token_ != 0 ? 1 : 0;
    send_at(confirmed_ + part_of(renewal_interval()), renewal_, Verb::kRenew);
    send_at(confirmed_ + part_of(query_interval()), query_, Verb::kMembers);
    poll_.wait = part_of(poll_length());
    if (!is_http_holder()) send(poll_, Verb::kAwait);
  }

  bool is_http_holder() const { return all_.http && first_token_ != 0; }
  std::chrono::milliseconds poll_length() const { return all_.http ? kHttpPoll : kNativePoll; }
  std::chrono::milliseconds query_interval() const {
    return all_.http ? kHttpMembersQuery : kNativeMembersQuery;
  }
  std::chrono::milliseconds renewal_interval() const {
    return is_http_holder() ? kRenewalOfHttpHolder : kRenewal;
  }

  Idlers& all_;
  Session session_;
  Errand renewal_{session_};
  Errand poll_{session_};
  Errand query_{session_};
  std::array<std::unique_ptr<Link>, 2> links_;
  std::size_t endpoint_ = 0;
  std::uint64_t first_token_ = 0;               // nobody releases, so the token must not change
  Clock::time_point confirmed_ = Clock::now();  // when the last acknowledged renewal was sent
  Clock::duration gap_{0};
  bool poll_failed_ = false;
};

}  // namespace

void run_idle(const Options& options, Dial& dial) {
  if (options.protocol != "native" && options.protocol != "http") {
    fail("idle needs --protocol native or http");
  }
  Loop loop;
  Idlers all{options, dial, loop};
  std::deque<Idler> idlers;
  for (int next = 0; all.placed < options.clients; loop.turn()) {
    while (next < std::min(options.clients, all.placed + kArrivalsMax)) {
      idlers.emplace_back(all, next++);
    }
  }
  if (all.holders != (options.clients + 1) / 2) fail("a lock has no holder, or two");

  const Clock::time_point begin = Clock::now() + options.warmup;
  const ProcessorTime used(loop, {begin, begin + options.duration}, options.processes);
  if (all.disconnects != 0) fail("clients have left the first endpoint during the measurement");
  fmt::print("{{\"leader_cpu_percent\":{:.1f},\"members_cpu_percent\":{:.1f}}}\n",
             100 * used.leader_s / used.elapsed_s, 100 * used.members_s / used.elapsed_s);
  std::fflush(stdout);

  loop.run_until(Clock::now() + 2 * kTtl);
  Clock::duration gap{0};
  for (const Idler& idler : idlers) gap = std::max(gap, idler.longest_gap());
  fmt::print("{{\"lost\":{},\"disconnects\":{},\"longest_gap_ms\":{}}}\n",
             std::ranges::count_if(idlers, &Idler::lost), all.disconnects, gap / 1ms);
}

}  // namespace coord::bench
