// The watches of an etcd client. As in etcd's Go client they share one stream, are created one at a
// time, and resume after the last event or progress notification when the stream breaks.
#include <algorithm>
#include <list>
#include <set>
#include <utility>

#include "tests/sim/cluster/etcd_client.h"
#include "tests/sim/cluster/expected_events.h"

namespace coord::sim::cluster {

namespace {

constexpr std::size_t kWatchesMax = 3;
constexpr std::int64_t kAllWatches = -1;
constexpr kj::Duration kProgressEvery = 400 * kj::MILLISECONDS;
// Several progress requests have gone unanswered by then.
constexpr Duration kSilenceMax = milliseconds(1500);

class WatchStream {
 public:
  explicit WatchStream(EtcdClient& client)
      : client_(client), host_(client.host), simulation_(host_.simulation()) {
    add();
    add();
  }

  // Runs one stream until it breaks.
  rpc::Task<void> run() {
    stream_ = co_await client_.open(kWatchMethod);
    if (!stream_) co_return;
    create_next();
    co_await receive().promise().exclusiveJoin(send_requests());
    stream_.reset();
    creating_ = nullptr;
    cancelling_.clear();
    for (Watch& watch : watches_) {
      if (std::exchange(watch.id, std::nullopt)) watch.resumed = true;
    }
  }

  // The oldest revision that a watch lacks. One that began in the past is late only from then on.
  std::optional<Revision> undelivered() {
    std::optional<Revision> oldest;
    const auto& changes = host_.truth().changes();
    for (Watch& watch : watches_) {
      const auto lacking = watch.next.is_zero() ? std::nullopt : watch.expected.undelivered();
      if (!lacking) continue;
      const auto due = changes.lower_bound(std::max(*lacking, watch.added_after + 1));
      if (due != changes.end() && (!oldest || due->first < *oldest)) oldest = due->first;
    }
    return oldest;
  }

 private:
  struct Watch {
    std::string prefix;
    ExpectedEvents expected;
    Revision added_after;
    bool wants_previous = false;
    Revision next = {};                   // where it resumes; zero: at the member's revision
    std::optional<std::int64_t> id = {};  // nothing: not created on this stream
    bool resumed = false;
    Revision asked_from = {};  // by the last create request

    void start_at(Revision revision) {
      next = revision;
      expected.begin(Revision(revision.value() - 1));
    }
  };

  // A watch from now, from the past, or from the near future.
  void add() {
    static constexpr const char* kWatched[] = {"register/", "account/", "item/", ""};
    Prng& rng = host_.rng();
    const std::string prefix = kWatched[rng.below(std::size(kWatched))];
    const Revision newest = host_.truth().newest();
    watches_.push_back({.prefix = prefix,
                        .expected = ExpectedEvents(simulation_, host_.truth(), prefix),
                        .added_after = newest,
                        .wants_previous = rng.chance(1, 2)});
    const std::uint64_t start = rng.below(3);
    const std::uint64_t back = std::min(newest.value(), rng.below(300));
    if (start == 1) watches_.back().start_at(Revision(newest.value() + 1 - back));
    if (start == 2) watches_.back().start_at(newest + (1 + rng.below(5)));
  }

  void create_next() {
    const auto watch = std::ranges::find_if(watches_, [](const Watch& each) { return !each.id; });
    if (creating_ != nullptr || watch == watches_.end()) return;
    creating_ = &*watch;
    pb::WatchRequest request;
    auto& create = *request.mutable_create_request();
    create.set_key(watch->prefix.empty() ? std::string(1, '\0') : watch->prefix);
    create.set_range_end(range_end_of(watch->prefix));
    create.set_start_revision(static_cast<std::int64_t>(watch->next.value()));
    watch->asked_from = watch->next;
    create.set_prev_kv(watch->wants_previous);
    create.set_progress_notify(host_.rng().chance(1, 2));
    stream_->call->write(request);
    // The answer must wait until this watch has caught up.
    if (host_.rng().chance(1, 2)) request_progress();
  }

  void request_progress() {
    pb::WatchRequest request;
    request.mutable_progress_request();
    stream_->call->write(request);
  }

  // The first watch stays, so that a stall is noticed.
  void cancel_last() {
    if (watches_.size() < 2 || !watches_.back().id) return;
    pb::WatchRequest request;
    request.mutable_cancel_request()->set_watch_id(*watches_.back().id);
    stream_->call->write(request);
    cancelling_.insert(*watches_.back().id);
    watches_.pop_back();
  }

  rpc::Task<void> send_requests() {
    while (true) {
      co_await host_.timer().afterDelay(kProgressEvery);
      // Requests that follow this one race with its answer.
      request_progress();
      if (host_.stopped()) continue;
      if (host_.rng().chance(1, 5)) cancel_last();
      if (host_.rng().chance(1, 3) && watches_.size() < kWatchesMax) add();
      create_next();
    }
  }

  rpc::Task<void> receive() {
    while (true) {
      pb::WatchResponse response;
      if (!co_await client_.read(*stream_, response, kSilenceMax)) co_return;
      if (!response.cancel_reason().empty()) {
        auto logging_in = client_.log_in_after(response.cancel_reason());
        // The Go client retries only a watch that was refused. Any other ends for its user.
        if (!co_await std::move(logging_in) || !response.created()) {
          simulation_.fail("an etcd client's watch was canceled: {}", response.cancel_reason());
        }
        co_return;
      }
      dispatch(response);
      create_next();
    }
  }

  void dispatch(const pb::WatchResponse& response) {
    const Revision revision = revision_of(response.header());
    const std::int64_t id = response.watch_id();
    if (response.created()) return on_created(id, revision);
    if (id == kAllWatches) {
      int notified = 0;
      for (Watch& watch : watches_) {
        if (!watch.id) continue;
        on_progress(watch, revision);
        if (++notified == 2) simulation_.reached(Situation::kEtcdProgress);
      }
      return;
    }
    if (cancelling_.contains(id)) {
      if (response.canceled() && response.compact_revision() == 0) cancelling_.erase(id);
      return;
    }
    const auto watch = std::ranges::find(watches_, std::optional(id), &Watch::id);
    if (watch == watches_.end()) {
      simulation_.fail("an etcd client received a message for watch {}, which it does not have",
                       id);
    } else if (response.canceled()) {
      on_compacted(*watch, Revision(static_cast<std::uint64_t>(response.compact_revision())));
    } else if (response.events().empty()) {
      on_progress(*watch, revision);
    } else {
      on_events(*watch, response);
    }
  }

  void on_created(std::int64_t id, Revision revision) {
    Watch* const watch = std::exchange(creating_, nullptr);
    if (watch == nullptr) return simulation_.fail("watch {} was created without a request", id);
    watch->id = id;
    if (watch->next.is_zero()) watch->start_at(revision + 1);
  }

  void on_progress(Watch& watch, Revision revision) {
    if (revision + 1 < watch.next) {
      simulation_.fail("a watch of '{}' that is at revision {} reported progress to {}",
                       watch.prefix, watch.next, revision);
    }
    watch.expected.reached(revision);
    watch.next = revision + 1;
  }

  void on_events(Watch& watch, const pb::WatchResponse& response) {
    Checker& checker = host_.checker();
    Revision last;
    for (const pb::Event& each : response.events()) {
      WatchEvent event;
      event.deleted = each.type() == pb::Event::DELETE;
      event.current = record_of(each.kv());
      last = event.current.mod_revision;
      watch.expected.event(event);
      if (!event.deleted) checker.read_past(event.current.key, last, event.current);
      // A watch that starts at the compacted revision gets no previous values for it.
      const bool may_lack = last == watch.asked_from && last <= host_.truth().compacted;
      if (!watch.wants_previous || (may_lack && !each.has_prev_kv())) continue;
      std::optional<KeyValue> previous;
      if (each.has_prev_kv()) previous = record_of(each.prev_kv());
      checker.read_past(event.current.key, Revision(last.value() - 1), previous);
    }
    // A message has all events of its last revision.
    on_progress(watch, last);
    if (watch.resumed) simulation_.reached(Situation::kEtcdResumed);
  }

  // The client goes on from the oldest revision that is left.
  void on_compacted(Watch& watch, Revision oldest) {
    if (oldest <= watch.next || oldest > host_.truth().compacted) {
      return simulation_.fail("a watch from revision {} was canceled with compact revision {}",
                              watch.next, oldest);
    }
    simulation_.reached(Situation::kEtcdCompacted);
    watch.id.reset();
    watch.start_at(oldest);
  }

  EtcdClient& client_;
  ClientHost& host_;
  Simulation& simulation_;
  std::list<Watch> watches_;
  std::optional<EtcdClient::Stream> stream_;
  Watch* creating_ = nullptr;          // its request is unanswered
  std::set<std::int64_t> cancelling_;  // their events may still arrive
};

}  // namespace

rpc::Task<void> use_etcd_watches(EtcdClientPtr client) {
  ClientHost& host = client->host;
  WatchStream stream(*client);
  const auto undelivered =
      std::make_shared<ClientHost::Undelivered>([&] { return stream.undelivered(); });
  host.add_watch(undelivered);
  while (true) {
    co_await stream.run();
    (void)co_await host.think(milliseconds(50));
  }
}

}  // namespace coord::sim::cluster
