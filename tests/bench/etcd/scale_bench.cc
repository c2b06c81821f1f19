// scale-bench: the workloads of tests/bench/scale, for any server of etcd's protocol. Prints its
// figures as one JSON object. A failed call, or a wrong or missing answer, exits with code 1.
//
// Field numbers are from etcd's rpc.proto.
#include <fmt/format.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <csignal>
#include <cstring>
#include <ctime>
#include <deque>
#include <future>
#include <map>
#include <thread>
#include <unordered_map>

#include "raft/base/prng.h"
#include "tests/bench/etcd/connection.h"
#include "tests/bench/load/processor_time.h"
#include "tests/bench/measurement.h"

namespace coord::bench {

namespace {

using std::chrono::milliseconds;
using std::chrono::seconds;
using Figures = std::vector<std::pair<std::string, double>>;

struct Plan {
  Loop& loop;
  std::vector<std::string> endpoints = {"127.0.0.1:2379"};
  std::string leader = {};
  std::uint64_t keys = 100'000;
  std::size_t value_bytes = 2048;
  std::size_t outstanding = 256;
  std::uint64_t updates = 100'000;
  std::uint64_t rate = 0;
  std::size_t watchers = 3;
  std::size_t stalled_watchers = 0;
  std::uint64_t watches = 500'000;
  std::size_t fanout = 10'000;
  int leader_process = 0;
  std::uint64_t leases = 500'000;
  std::uint32_t ttl_s = 60;
  std::uint32_t duration_s = 0;
};

constexpr std::string_view kRange = "/etcdserverpb.KV/Range";
constexpr std::string_view kPut = "/etcdserverpb.KV/Put";
constexpr std::string_view kTxn = "/etcdserverpb.KV/Txn";
constexpr std::string_view kWatch = "/etcdserverpb.Watch/Watch";
constexpr std::string_view kGrant = "/etcdserverpb.Lease/LeaseGrant";
constexpr std::string_view kKeepAlive = "/etcdserverpb.Lease/LeaseKeepAlive";
constexpr std::uint64_t kTxnOperations = 100;
constexpr std::size_t kTxnsOutstanding = 8;
// Connections that share the watches or the leases, with one stream each.
constexpr std::size_t kStreams = 10;

volatile std::sig_atomic_t stop_requested = 0;

double in_s(Clock::duration time) {
  return std::chrono::duration<double>(time).count();
}
double real(std::uint64_t count) {
  return static_cast<double>(count);
}

// Protobuf omits a zero.
std::uint64_t number_in(std::string_view message, unsigned field) {
  return Message::find(message, field).value_or(Message::Field()).number;
}
std::uint64_t revision_of(std::string_view response) {
  return number_in(require(response, 1).bytes, 3);
}
Message key_range(std::string_view begin, std::string_view end) {
  return Message().add(1, begin).add(2, end);
}
std::string put_operation(std::string_view key, std::string_view value, std::uint64_t lease = 0) {
  return Message().add(2, Message().add(1, key).add(2, value).add(3, lease).bytes()).bytes();
}

std::string random_value(Prng& prng, std::size_t bytes) {
  std::string value(bytes, '\0');
  for (std::size_t at = 0; at < bytes; at += 8) {
    const std::uint64_t word = prng.next();
    std::memcpy(&value[at], &word, std::min<std::size_t>(8, bytes - at));
  }
  return value;
}

// A connection for unary calls to the leader, and any number of streams on their own connections.
class Client final {
 public:
  using Handler = std::function<void(std::string_view response)>;

  explicit Client(const Plan& plan) : loop_(plan.loop), unary_(plan.loop, plan.leader) {}

  std::size_t outstanding() const { return requests_.size() - idle_.size(); }
  void begin(std::string_view method, const Message& message, Handler handler) {
    if (idle_.empty()) idle_.push_back(&requests_.emplace_back(idle_));
    Request* request = idle_.back();
    idle_.pop_back();
    request->handler = std::move(handler);
    unary_.begin(method, message.bytes(), *request);
  }

  // Streams are numbered from 0.
  void open(const std::string& endpoint, std::string_view method, Handler handler) {
    connections_.emplace_back(loop_, endpoint);
    connections_.back().open(method, streams_.emplace_back(), std::move(handler));
  }
  void write(std::size_t stream, const Message& message) {
    connections_[stream].write(streams_[stream], message.bytes());
  }

  void exchange(milliseconds wait = seconds(1)) { loop_.turn(wait); }
  void drain() {
    while (outstanding() > 0) exchange();
  }

 private:
  struct Request final : Call {
    explicit Request(std::vector<Request*>& pool) : idle(pool) {}
    void answered(bool succeeded, std::string_view response) override {
      if (!succeeded) fail(failure());
      handler(response);
      idle.push_back(this);
    }
    std::vector<Request*>& idle;
    Handler handler;
  };

  Loop& loop_;
  std::deque<Request> requests_;
  std::vector<Request*> idle_;
  std::deque<Stream> streams_;
  Connection unary_;
  std::deque<Connection> connections_;
};

// Applies operation(0) to operation(count - 1) in transactions. Returns the last revision.
std::uint64_t apply_all(Client& client, std::uint64_t count, std::uint64_t per_txn,
                        const std::function<std::string(std::uint64_t)>& operation) {
  std::uint64_t revision = 0;
  for (std::uint64_t next = 0; next < count;) {
    while (client.outstanding() >= kTxnsOutstanding) client.exchange();
    Message txn;
    for (const auto end = std::min(next + per_txn, count); next < end; ++next) {
      txn.add(2, operation(next));
    }
    client.begin(kTxn, txn, [&](std::string_view response) {
      revision = std::max(revision, revision_of(response));
    });
  }
  client.drain();
  return revision;
}

Figures fill(const Plan& plan) {
  Client client(plan);
  Prng prng(1);
  const auto begun = Clock::now();
  const auto per_txn = std::min<std::uint64_t>((1 << 20) / plan.value_bytes, kTxnOperations);
  apply_all(client, plan.keys, per_txn, [&](std::uint64_t key) {
    return put_operation(key_name(key), random_value(prng, plan.value_bytes));
  });
  return {{"keys_per_s", real(plan.keys) / in_s(Clock::now() - begun)}};
}

// Deletes nine of every ten keys, so that no file becomes empty by itself, and compacts.
Figures thin(const Plan& plan) {
  Client client(plan);
  const auto begun = Clock::now();
  const auto revision = apply_all(client, (plan.keys + 9) / 10, kTxnOperations, [](auto group) {
    const Message range = key_range(key_name(10 * group + 1), key_name(10 * group + 10));
    return Message().add(3, range.bytes()).bytes();
  });
  const auto deleted = Clock::now();
  Connection(plan.loop, plan.leader)
      .call("/etcdserverpb.KV/Compact", Message().add(1, revision).add(2, 1).bytes());
  return {{"delete_s", in_s(deleted - begun)}, {"compact_s", in_s(Clock::now() - deleted)}};
}

// Deletes all keys in one request, while another client puts a key outside that range.
// Puts a key outside the range of the others, one put at a time.
double slowest_put_ms(Client& writer, const std::function<bool()>& goes_on) {
  Clock::duration slowest{0};
  while (goes_on()) {
    const auto sent = Clock::now();
    writer.begin(kPut, Message().add(1, "bench-beside").add(2, "x"), [](std::string_view) {});
    writer.drain();
    slowest = std::max(slowest, Clock::now() - sent);
  }
  return 1000 * in_s(slowest);
}

// Reads all keys by RangeStream, and stops reading for a while in the middle. Returns the time
// without that pause.
Clock::duration read_stream(const Plan& plan) {
  const seconds pause(plan.duration_s != 0 ? plan.duration_s : 2);
  Loop loop;
  Connection connection(loop, plan.leader);
  FiniteStream stream;
  std::uint64_t keys = 0;
  std::uint64_t count = 0;
  const auto check = [&](std::string_view message) {
    std::string_view response = require(message, 1).bytes;
    count = number_in(response, 4);
    for (; const auto kv = Message::take(response, 2); ++keys) {
      if (require(kv->bytes, 1).bytes != key_name(keys)) fail("a key is missing or repeated");
      if (require(kv->bytes, 5).bytes.size() != plan.value_bytes) fail("a value has a wrong size");
      // A reader that stops must not make the member buffer the rest of the range.
      if (keys == plan.keys / 2) std::this_thread::sleep_for(pause);
    }
  };
  const auto begun = Clock::now();
  connection.begin("/etcdserverpb.KV/RangeStream", key_range("bench/", key_name(plan.keys)).bytes(),
                   stream, check);
  while (!stream.ended) loop.turn();
  if (keys != plan.keys || count != keys) fail(fmt::format("got {} keys, counted {}", keys, count));
  return Clock::now() - begun - pause;
}

// The reader has a thread of its own, so that it does not delay the responses to the puts.
Figures stream_all(const Plan& plan) {
  Client writer(plan);
  const auto begun = Clock::now() + seconds(2);
  const double before_ms = slowest_put_ms(writer, [&] { return Clock::now() < begun; });
  auto reading = std::async(std::launch::async, read_stream, std::cref(plan));
  const double beside_ms = slowest_put_ms(
      writer, [&] { return reading.wait_for(seconds(0)) != std::future_status::ready; });
  const double mb = real(plan.keys * plan.value_bytes) / 1e6;
  return {{"mb", mb},
          {"mb_per_s", mb / in_s(reading.get())},
          {"slowest_put_ms", beside_ms},
          {"slowest_put_before_ms", before_ms}};
}

Figures delete_all(const Plan& plan) {
  Client writer(plan);
  const auto begun = Clock::now() + seconds(1);
  const double before_ms = slowest_put_ms(writer, [&] { return Clock::now() < begun; });
  Client deleter(plan);
  auto ended = Clock::time_point::max();
  deleter.begin("/etcdserverpb.KV/DeleteRange", key_range("bench/", key_name(plan.keys)),
                [&](std::string_view response) {
                  if (number_in(response, 2) != plan.keys) fail("the count does not match --keys");
                  ended = Clock::now();
                });
  // The delete's checkpoint may follow its response.
  const double beside_ms =
      slowest_put_ms(writer, [&] { return Clock::now() - seconds(3) < ended; });
  return {{"delete_s", in_s(ended - begun)},
          {"slowest_put_ms", beside_ms},
          {"slowest_put_before_ms", before_ms}};
}

// --- Updates -------------------------------------------------------------------------------------

std::vector<std::uint64_t> read_modify_revisions(const Plan& plan) {
  constexpr std::uint64_t kKeysPerRange = 2000;
  Connection connection(plan.loop, plan.leader);
  std::vector<std::uint64_t> revisions;
  for (std::uint64_t first = 0; first < plan.keys; first += kKeysPerRange) {
    const std::uint64_t end = std::min(first + kKeysPerRange, plan.keys);
    const std::string page =
        connection.call(kRange, key_range(key_name(first), key_name(end)).add(8, 1).bytes());
    std::string_view rest = page;
    while (const auto kv = Message::take(rest, 2)) revisions.push_back(number_in(kv->bytes, 3));
    if (revisions.size() != end) fail("keys are missing: run `fill` with the same --keys first");
  }
  return revisions;
}

// Summarizes the revisions of the acknowledged updates, or of one watcher's events.
struct Revisions {
  std::uint64_t count = 0;
  std::uint64_t sum = 0;
  std::uint64_t last = 0;

  void add(std::uint64_t revision) {
    ++count;
    sum += revision;
    last = std::max(last, revision);
  }
  friend bool operator==(const Revisions&, const Revisions&) = default;
};

// Watchers of all keys, each with its own connection. They read whenever the loop turns.
class Watchers final {
 public:
  Watchers(const Plan& plan, Loop& loop, std::uint64_t start_revision)
      : plan_(plan), loop_(loop), start_revision_(start_revision) {}

  // Returns once the watch exists.
  void add(const std::string& endpoint) {
    Watcher& watcher = watchers_.emplace_back(loop_, endpoint);
    watcher.connection.open(kWatch, watcher.stream, [this, &watcher](std::string_view response) {
      record(watcher, response);
    });
    const Message create = key_range("bench/", "bench0").add(3, start_revision_).add(6, 1);
    watcher.connection.write(watcher.stream, Message().add(1, create.bytes()).bytes());
    while (!watcher.created) loop_.turn();
  }
  void acknowledged(std::uint64_t revision) { acknowledged_at_.emplace(revision, Clock::now()); }
  void await(const Revisions& updated) {
    for (const Watcher& watcher : watchers_) {
      const Revisions& seen = watcher.seen;
      while (seen.last < updated.last) loop_.turn();
      if (seen != updated) fail(fmt::format("{} events for {} updates", seen.count, updated.count));
    }
  }
  // The longest time from an update's response to its event.
  Clock::duration lag_max() const { return lag_max_; }

 private:
  struct Watcher {
    Watcher(Loop& loop, const std::string& endpoint) : connection(loop, endpoint) {}
    Stream stream;
    Connection connection;
    bool created = false;
    Revisions seen;
  };

  void record(Watcher& watcher, std::string_view response) {
    if (number_in(response, 4) != 0) fail("the server canceled a watch");
    if (number_in(response, 3) != 0) watcher.created = true;
    const auto now = Clock::now();
    while (const auto event = Message::take(response, 11)) {
      for (const unsigned kv : {2u, 3u}) {
        if (require(require(event->bytes, kv).bytes, 5).bytes.size() != plan_.value_bytes) {
          fail("an event has a value of another size than --value-bytes");
        }
      }
      const std::uint64_t revision = number_in(require(event->bytes, 2).bytes, 3);
      if (revision <= watcher.seen.last) fail("an event is repeated or out of order");
      watcher.seen.add(revision);
      // An event may overtake the response.
      if (const auto found = acknowledged_at_.find(revision); found != acknowledged_at_.end()) {
        lag_max_ = std::max(lag_max_, now - found->second);
      }
    }
  }

  const Plan& plan_;
  Loop& loop_;
  const std::uint64_t start_revision_;
  std::deque<Watcher> watchers_;
  std::unordered_map<std::uint64_t, Clock::time_point> acknowledged_at_;  // by revision
  Clock::duration lag_max_{0};
};

// If the key is unchanged, put; otherwise get.
Message update_request(const std::string& key, std::uint64_t revision, std::string_view value) {
  return Message()
      .add(1, Message().add(2, 2).add(3, key).add(6, revision).bytes())
      .add(2, put_operation(key, value))
      .add(3, Message().add(1, Message().add(1, key).bytes()).bytes());
}

Figures update(const Plan& plan) {
  std::vector<std::uint64_t> revisions = read_modify_revisions(plan);
  Client client(plan);
  const std::uint64_t start = std::ranges::max(revisions) + 1;
  Watchers watchers(plan, plan.loop, start);
  for (std::size_t i = 0; i < plan.watchers; ++i) {
    watchers.add(plan.endpoints[i % plan.endpoints.size()]);
  }
  Loop stalled_loop;  // does not turn during the updates
  Watchers stalled(plan, stalled_loop, start);
  for (std::size_t i = 0; i < plan.stalled_watchers; ++i) stalled.add(plan.leader);

  std::signal(SIGTERM, [](int) { stop_requested = 1; });
  Prng prng(revisions.front());
  Revisions updated;
  Histogram latencies;
  const auto begin_update = [&] {
    const std::uint64_t key = prng.below(plan.keys);
    const Message txn =
        update_request(key_name(key), revisions[key], random_value(prng, plan.value_bytes));
    client.begin(kTxn, txn, [&, key, sent = Clock::now()](std::string_view response) {
      latencies.record(Clock::now() - sent);
      // A conflict is with one of our own updates, whose response has the new revision.
      if (number_in(response, 2) == 0) return;
      revisions[key] = revision_of(response);
      updated.add(revisions[key]);
      watchers.acknowledged(revisions[key]);
    });
  };
  const auto begun = Clock::now();
  while (updated.count < plan.updates && stop_requested == 0) {
    const double elapsed_s = in_s(Clock::now() - begun);
    if (plan.duration_s != 0 && elapsed_s >= plan.duration_s) break;
    std::uint64_t due = plan.updates;
    if (plan.rate != 0)
      due = std::min(due, static_cast<std::uint64_t>(elapsed_s * real(plan.rate)));
    while (client.outstanding() < plan.outstanding && updated.count + client.outstanding() < due) {
      begin_update();
    }
    client.exchange(milliseconds(plan.rate != 0 ? 1 : 100));
  }
  client.drain();
  const auto acknowledged = Clock::now();
  watchers.await(updated);
  return {{"updates", real(updated.count)},
          {"updates_per_s", real(updated.count) / in_s(Clock::now() - begun)},
          {"p50_ms", 1000 * in_s(latencies.percentile(0.5))},
          {"p99_ms", 1000 * in_s(latencies.percentile(0.99))},
          {"slowest_ms", 1000 * in_s(latencies.max())},
          {"watch_lag_max_ms", 1000 * in_s(watchers.lag_max())},
          {"last_event_after_ms", 1000 * in_s(Clock::now() - acknowledged)}};
}

// --- Lists and watches ---------------------------------------------------------------------------

Figures list(const Plan& plan) {
  Connection connection(plan.loop, plan.leader);
  Histogram pages;
  std::string from = "bench/";
  std::uint64_t revision = 0;
  std::uint64_t keys = 0;
  const auto begun = Clock::now();
  for (bool more = true; more;) {
    const auto sent = Clock::now();
    const std::string page = connection.call(
        kRange, key_range(from, key_name(plan.keys)).add(3, 500).add(4, revision).bytes());
    pages.record(Clock::now() - sent);
    if (revision == 0) revision = revision_of(page);
    more = number_in(page, 3) != 0;
    if (number_in(page, 4) != plan.keys - keys) fail("a page's count does not match --keys");
    for (std::string_view rest = page; const auto kv = Message::take(rest, 2); ++keys) {
      from = std::string(require(kv->bytes, 1).bytes) + '\0';
    }
  }
  if (keys != plan.keys) fail(fmt::format("listed {} of {} keys", keys, plan.keys));
  return {{"whole_s", in_s(Clock::now() - begun)},
          {"p50_page_ms", 1000 * in_s(pages.percentile(0.5))},
          {"slowest_page_ms", 1000 * in_s(pages.max())}};
}

// Four clients read all keys without a limit, again and again.
Figures unpaged(const Plan& plan) {
  std::deque<Client> clients;
  while (clients.size() < 4) clients.emplace_back(plan);
  Histogram lists;
  const auto check = [&](std::string_view response) {
    std::uint64_t keys = 0;
    for (; const auto kv = Message::take(response, 2); ++keys) {
      if (require(kv->bytes, 5).bytes.size() != plan.value_bytes) fail("a value has a wrong size");
    }
    if (keys != plan.keys) fail(fmt::format("listed {} of {} keys", keys, plan.keys));
  };
  const auto begun = Clock::now();
  const auto end = begun + seconds(plan.duration_s != 0 ? plan.duration_s : 5);
  for (; Clock::now() < end; plan.loop.turn()) {
    for (Client& client : clients) {
      if (client.outstanding() > 0) continue;
      client.begin(kRange, key_range("bench/", key_name(plan.keys)),
                   [&, sent = Clock::now()](std::string_view response) {
                     lists.record(Clock::now() - sent);
                     check(response);
                   });
    }
  }
  for (Client& client : clients) client.drain();
  const double mb = real(lists.count() * plan.keys * plan.value_bytes) / 1e6;
  return {{"mb_per_s", mb / in_s(Clock::now() - begun)}, {"slowest_ms", 1000 * in_s(lists.max())}};
}

// One watch for each key, all at the leader. Then puts a sample of the keys.
Figures watches(const Plan& plan) {
  const auto key_of = [](std::uint64_t id) { return fmt::format("bench-watch/{:010}", id); };
  Client client(plan);
  // Coord closes a connection that has made no call after 20 s.
  client.begin(kRange, Message().add(1, key_of(0)), [](std::string_view) {});
  std::uint64_t created = 0;
  std::uint64_t fired = 0;
  for (std::size_t i = 0; i < kStreams; ++i) {
    client.open(plan.leader, kWatch, [&](std::string_view response) {
      if (number_in(response, 4) != 0) {
        const auto reason = Message::find(response, 6).value_or(Message::Field()).bytes;
        fail(fmt::format("the server canceled a watch: {}", reason));
      }
      created += number_in(response, 3);
      const std::uint64_t id = number_in(response, 2);
      for (; const auto event = Message::take(response, 11); ++fired) {
        if (require(require(event->bytes, 2).bytes, 1).bytes != key_of(id)) {
          fail("a watch got another key's event");
        }
      }
    });
  }
  const auto begun = Clock::now();
  for (std::uint64_t id = 1; created < plan.watches; client.exchange()) {
    for (; id <= std::min(plan.watches, created + kStreams * plan.outstanding); ++id) {
      client.write(id % kStreams,
                   Message().add(1, Message().add(1, key_of(id)).add(7, id).bytes()));
    }
  }
  const auto ready = Clock::now();
  const std::uint64_t sample = std::min<std::uint64_t>(plan.watches, 997);  // prime: on all streams
  // A new connection, because a server may close one that has been idle.
  Client writer(plan);
  apply_all(writer, sample, kTxnOperations, [&](std::uint64_t i) {
    return put_operation(key_of(1 + i * plan.watches / sample), "x");
  });
  while (fired < sample) client.exchange();
  const auto end = Clock::now() + seconds(std::max(plan.duration_s, 1u));
  while (Clock::now() < end) client.exchange(milliseconds(100));
  if (fired != sample) fail(fmt::format("{} events for {} puts", fired, sample));
  return {{"create_s", in_s(ready - begun)},
          {"watches_per_s", real(plan.watches) / in_s(ready - begun)}};
}

// Watchers of one key at the leader, each with its own connection. A put starts when all of them
// have the event of the one before.
Figures fanout(const Plan& plan) {
  constexpr std::string_view kKey = "bench-fanout";
  constexpr int kUnmeasuredPuts = 3;
  constexpr int kPuts = 30;
  clockid_t leader_clock{};
  if (plan.leader_process == 0 || ::clock_getcpuclockid(plan.leader_process, &leader_clock) != 0) {
    fail("fanout needs the leader's process ID in --leader-process");
  }
  Client client(plan);
  // Coord closes a connection that has made no call after 20 s.
  client.begin(kRange, Message().add(1, kKey), [](std::string_view) {});
  std::vector<Revisions> seen(plan.fanout);
  std::string value;
  std::uint64_t created = 0;
  std::uint64_t events = 0;
  for (std::size_t i = 0; i < plan.fanout; ++i) {
    client.open(plan.leader, kWatch, [&, i](std::string_view response) {
      if (number_in(response, 4) != 0) fail("the server canceled a watch");
      created += number_in(response, 3);
      for (; const auto event = Message::take(response, 11); ++events) {
        const std::string_view kv = require(event->bytes, 2).bytes;
        if (require(kv, 1).bytes != kKey || require(kv, 5).bytes != value) {
          fail("an event has another key or value than the last put");
        }
        seen[i].add(number_in(kv, 3));
      }
    });
    client.write(i, Message().add(1, Message().add(1, kKey).bytes()));
    while (created <= i) client.exchange();
  }
  Connection writer(plan.loop, plan.leader);
  Prng prng(1);
  Revisions written;
  Histogram spans;
  double leader_s = 0;
  for (int put = -kUnmeasuredPuts; put < kPuts; ++put) {
    if (put == 0) leader_s = -ProcessorTime::read_s(leader_clock);
    value = random_value(prng, plan.value_bytes);
    const auto sent = Clock::now();
    written.add(revision_of(writer.call(kPut, Message().add(1, kKey).add(2, value).bytes())));
    while (events < written.count * plan.fanout) client.exchange();
    if (put >= 0) spans.record(Clock::now() - sent);
    for (const Revisions& each : seen) {
      if (each != written) fail("an event is missing or repeated, or has a wrong revision");
    }
  }
  leader_s += ProcessorTime::read_s(leader_clock);
  return {{"last_event_p50_ms", 1000 * in_s(spans.percentile(0.5))},
          {"last_event_max_ms", 1000 * in_s(spans.max())},
          {"leader_cpu_us", 1e6 * leader_s / real(kPuts * plan.fanout)}};
}

// --- Leases --------------------------------------------------------------------------------------

std::uint64_t count_leased_keys(const Plan& plan) {
  const Message request = key_range("bench-lease/", "bench-lease0").add(9, 1);
  return number_in(Connection(plan.loop, plan.leader).call(kRange, request.bytes()), 4);
}

// Grants leases with one key each, and renews each a third of its TTL after the last response, as
// etcd's client does. Returns when the last renewal was sent.
Clock::time_point keep_leases(const Plan& plan, Figures& figures) {
  Client client(plan);
  std::deque<std::pair<Clock::time_point, std::uint64_t>> due;
  const auto schedule = [&](std::uint64_t id) {
    due.emplace_back(Clock::now() + milliseconds(seconds(plan.ttl_s)) / 3, id);
  };
  std::array<std::deque<Clock::time_point>, kStreams> sent;
  Histogram latencies;
  for (std::size_t i = 0; i < kStreams; ++i) {
    client.open(plan.leader, kKeepAlive, [&, i](std::string_view response) {
      latencies.record(Clock::now() - sent[i].front());
      sent[i].pop_front();
      if (number_in(response, 3) != 0) schedule(number_in(response, 2));
    });
  }
  const auto begun = Clock::now();
  auto last_sent = begun;
  const auto renew_due = [&] {
    for (const auto now = Clock::now(); !due.empty() && due.front().first <= now; due.pop_front()) {
      const std::uint64_t id = due.front().second;
      client.write(id % kStreams, Message().add(1, id));
      sent[id % kStreams].push_back(last_sent = now);
    }
    client.exchange(milliseconds(10));
  };
  Message puts;
  std::uint64_t granted = 0;
  const auto on_granted = [&](std::string_view response) {
    const std::uint64_t id = number_in(response, 2);
    schedule(id);
    puts.add(2, put_operation(fmt::format("bench-lease/{}", id), "x", id));
    if (++granted % kTxnOperations != 0 && granted != plan.leases) return;
    client.begin(kTxn, std::exchange(puts, {}), [](std::string_view) {});
  };
  for (std::uint64_t next = 0; next < plan.leases || client.outstanding() > 0; renew_due()) {
    for (; next < plan.leases && client.outstanding() < plan.outstanding; ++next) {
      client.begin(kGrant, Message().add(1, plan.ttl_s), on_granted);
    }
  }
  figures.emplace_back("grants_per_s", real(plan.leases) / in_s(Clock::now() - begun));
  const auto end =
      Clock::now() + seconds(plan.duration_s != 0 ? plan.duration_s : plan.ttl_s * 7 / 6);
  while (Clock::now() < end) renew_due();
  for (const auto& stream : sent) {
    while (!stream.empty()) client.exchange();
  }
  figures.emplace_back("renewal_p99_ms", 1000 * in_s(latencies.percentile(0.99)));
  return last_sent;
}

Figures leases(const Plan& plan) {
  constexpr seconds kExpiryWait{30};
  if (count_leased_keys(plan) != 0) fail("leases of an earlier run have not expired yet");
  Figures figures;
  const auto end = keep_leases(plan, figures) + seconds(plan.ttl_s);
  std::uint64_t left = count_leased_keys(plan);
  figures.emplace_back("lost", real(plan.leases - left));
  std::this_thread::sleep_until(end);
  while ((left = count_leased_keys(plan)) > 0 && Clock::now() < end + kExpiryWait) {
    std::this_thread::sleep_for(milliseconds(250));  // counting takes the server's time
  }
  figures.emplace_back("last_expiry_after_s", in_s(Clock::now() - end));
  figures.emplace_back("left_after_30_s", real(left));
  return figures;
}

// Has a stream of its own, so that it does not wait for an earlier renewal in the client.
struct Renewal final : Call {
  static constexpr std::uint64_t kTtlS = 10;
  static constexpr seconds kTimeout{5};

  void answered(bool succeeded, std::string_view response) override {
    ended = true;
    const std::uint64_t ttl_s = succeeded ? number_in(response, 3) : 0;
    if (ttl_s > 0 && ttl_s <= kTtlS) latency = std::min(latency, Clock::now() - sent);
  }

  const Clock::time_point sent = Clock::now();
  Clock::duration latency = kTimeout;  // remains so after a failure
  bool ended = false;
};

// Renews leases at a fixed rate: one half of them at the leader, and the other at a follower.
Figures renewals(const Plan& plan) {
  constexpr std::size_t kLeases = 200;  // each is renewed once a second
  const auto follower =
      std::ranges::find_if(plan.endpoints, [&](const auto& each) { return each != plan.leader; });
  if (follower == plan.endpoints.end()) fail("renewals needs a follower in --endpoints");
  std::array<std::deque<Renewal>, 2> calls;
  std::array<Connection, 2> members{{{plan.loop, plan.leader}, {plan.loop, *follower}}};
  std::vector<std::uint64_t> ids;
  Client granter(plan);
  for (std::size_t i = 0; i < kLeases; ++i) {
    granter.begin(kGrant, Message().add(1, Renewal::kTtlS),
                  [&](std::string_view response) { ids.push_back(number_in(response, 2)); });
  }
  granter.drain();
  members[1].call(kRange, Message().add(1, key_name(0)).bytes());  // it then has the leases
  auto due = Clock::now();
  for (std::size_t i = 0; i < kLeases * (plan.duration_s != 0 ? plan.duration_s : 10); ++i) {
    plan.loop.run_until(due += milliseconds(1000 / kLeases));
    members[i % 2].begin(kKeepAlive, Message().add(1, ids[i % kLeases]).bytes(),
                         calls[i % 2].emplace_back());
  }
  Figures figures;
  std::uint64_t fails = 0;
  for (const std::size_t i : {0u, 1u}) {
    Histogram latencies;
    for (const Renewal& call : calls[i]) {
      while (!call.ended && Clock::now() < call.sent + Renewal::kTimeout) plan.loop.turn();
      latencies.record(call.latency);
      if (call.latency == Renewal::kTimeout) ++fails;
    }
    const std::string member = i == 0 ? "leader" : "follower";
    figures.emplace_back(member + "_p50_ms", 1000 * in_s(latencies.percentile(0.5)));
    figures.emplace_back(member + "_p99_ms", 1000 * in_s(latencies.percentile(0.99)));
  }
  figures.emplace_back("fails", real(fails));
  return figures;
}

}  // namespace

}  // namespace coord::bench

int main(int argc, char** argv) {
  using namespace coord::bench;
  const std::map<std::string, Figures (*)(const Plan&)> workloads = {
      {"fill", fill},         {"update", update},     {"list", list},        {"unpaged", unpaged},
      {"thin", thin},         {"delete", delete_all}, {"watches", watches},  {"leases", leases},
      {"stream", stream_all}, {"fanout", fanout},     {"renewals", renewals}};
  Loop loop;
  Plan plan{loop};
  std::string workload;
  CLI::App app("Large workloads over etcd's protocol; see tests/bench/README.md", "scale-bench");
  app.option_defaults()->always_capture_default();
  const auto add_count = [&](const char* name, auto& count, const char* help) {
    return app.add_option(name, count, help)->check(CLI::PositiveNumber);
  };
  app.add_option("WORKLOAD", workload)->required()->check(CLI::IsMember(workloads));
  app.add_option("--endpoints", plan.endpoints, "HOST:PORT,...")->delimiter(',');
  add_count("--keys", plan.keys, "Keys that fill writes, and later workloads expect");
  add_count("--value-bytes", plan.value_bytes, "Size of a value")->check(CLI::Range(1, 1 << 20));
  add_count("--outstanding", plan.outstanding, "Outstanding updates or grants");
  add_count("--updates", plan.updates, "Number of updates; SIGTERM ends them early");
  app.add_option("--rate", plan.rate, "Updates a second; 0 means no limit");
  app.add_option("--watchers", plan.watchers, "Watchers of the updates, spread over the members")
      ->check(CLI::NonNegativeNumber);
  app.add_option("--stalled-watchers", plan.stalled_watchers,
                 "Further watchers at the leader, which do not read")
      ->check(CLI::NonNegativeNumber);
  add_count("--watches", plan.watches, "Number of watches");
  add_count("--fanout", plan.fanout, "Connections that watch one key");
  app.add_option("--leader-process", plan.leader_process, "The leader's process ID, for fanout");
  add_count("--leases", plan.leases, "Number of leases");
  add_count("--ttl", plan.ttl_s, "TTL of the leases in seconds");
  app.add_option("--seconds", plan.duration_s,
                 "Time limit for updates, unpaged (5) or renewals (10); time to hold the watches "
                 "(1) or leases "
                 "(7/6 of the TTL); the pause of a stream's reader (2)");
  try {
    app.parse(argc, argv);
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? 0 : 2;
  }
  plan.leader = find_leader(loop, plan.endpoints);
  const Figures figures = workloads.at(workload)(plan);
  for (const char* before = "{"; const auto& [name, value] : figures) {
    fmt::print("{}\"{}\":{:.3f}", std::exchange(before, ","), name, value);
  }
  fmt::print(",\"client_cpu_s\":{:.3f}}}\n", static_cast<double>(std::clock()) / CLOCKS_PER_SEC);
}
