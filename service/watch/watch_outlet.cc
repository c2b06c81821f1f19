// The hub's outlets: messages to sinks, the turns of watches on a serial outlet, and requested
// progress.
#include <memory>
#include <utility>
#include <variant>
#include <vector>

#include "service/watch/watch_hub_impl.h"

namespace coord::service {

namespace {
// With this much in flight, an outlet gets neither turns nor requested progress.
constexpr std::size_t kOutletWindowBytes = 2 * kWatchBatchBytesMax;
}  // namespace

WatchEntry::WatchEntry(WatchId id, WatchSpec spec, const WatchShared& shared, Revision registered,
                       WatchOutletPtr outlet_in, std::uint32_t number_in)
    : watcher(id, std::move(spec), shared, registered),
      outlet(std::move(outlet_in)),
      number(number_in) {
  outlet->entries.add(*this);
}

WatchEntry::~WatchEntry() noexcept {
  outlet->entries.remove(*this);
}

bool WatchOutlet::is_ready() const {
  if (!wants_progress && turns.empty()) return false;
  if (bytes_in_flight >= kOutletWindowBytes) return false;
  return progress_is_due() || (!turns.empty() && (!splitting || turns.front() == *splitting));
}

WatchOutletPtr WatchHub::Impl::make_outlet(schema::WatchSink::Client sink,
                                           const WatchServiceOptions& service) {
  auto outlet = std::make_shared<WatchOutlet>(kj::mv(sink));
  // A remote client's sink may be a promise, for which the lookup would wait without a limit.
  if (!service.direct) return outlet;
  auto note = [outlet](kj::Maybe<schema::WatchSink::Server&> found) {
    KJ_IF_MAYBE (server, found) outlet->direct = static_cast<DirectSink*>(server);
  };
  tasks_.add(direct_sinks_.getLocalServer(outlet->sink).then(std::move(note)));
  return outlet;
}

void WatchHub::Impl::wake(const WatchOutletPtr& outlet) {
  if (outlet->queued || !outlet->is_ready()) return;
  outlet->queued = true;
  // The sink may buffer a revision until it is complete. Finishing those first keeps their number
  // at what one turn's budget serves, however many sinks there are.
  if (outlet->splitting) {
    ready_.emplace_front(outlet);
  } else {
    ready_.emplace_back(outlet);
  }
}

// Runs only after all revisions have been offered, so an idle watch has sent everything.
void WatchHub::Impl::step(const WatchOutletPtr& outlet, WatchBudget& budget) {
  outlet->queued = false;
  if (!outlet->is_ready()) return;
  if (outlet->progress_is_due()) {
    outlet->wants_progress = false;
    if (outlet->batch) send(outlet);
    outlet->batch = WatchProgress{revision_};
    send(outlet);
    budget.spend(WatchBudget::kSendCost, 0);
  } else {
    const WatchId id = outlet->turns.front();
    outlet->turns.pop_front();
    step(id, budget);
  }
  wake(outlet);
}

void WatchHub::Impl::request_progress(const WatchOutletPtr& outlet, WatchId id) {
  if (!outlet->shared && !watches_.contains(id)) return;
  outlet->wants_progress = true;
  wake(outlet);
  schedule();
}

void WatchHub::Impl::set_busy(Entry& entry, bool busy) {
  if (std::exchange(entry.busy, busy) == busy) return;
  if (busy) {
    busy_.insert(entry.watcher.id());
    ++entry.outlet->busy;
  } else {
    busy_.erase(entry.watcher.id());
    if (--entry.outlet->busy == 0) wake(entry.outlet);
  }
}

void WatchHub::Impl::leave_outlet(Entry& entry) {
  WatchOutlet& outlet = *entry.outlet;
  // Nothing may follow the failure of a watch that has its own sink.
  if (!outlet.shared) outlet.wants_progress = false;
  if (outlet.splitting == entry.watcher.id()) outlet.splitting.reset();
  set_busy(entry, false);
  wake(entry.outlet);
  if (outlet.queued) schedule();
}

bool WatchHub::Impl::add_to_message(Entry& entry, WatchBatch batch) {
  WatchOutlet& outlet = *entry.outlet;
  if (outlet.batch && !same(*outlet.batch, batch)) send(entry.outlet);
  const bool first = !outlet.batch;
  if (first) {
    outlet.batch = std::move(batch);
    unsent_.push_back(entry.outlet);
  }
  outlet.watches.push_back(entry.watcher.id());
  outlet.numbers.push_back(entry.number);
  entry.sending = true;
  entry.sent_at = timer_.now();
  return first;
}

void WatchHub::Impl::send_all() {
  for (const auto& outlet : unsent_) {
    if (outlet->batch) send(outlet);
  }
  unsent_.clear();
  direct_message_.reset();
}

bool WatchHub::Impl::send_directly(WatchOutlet& outlet) {
  if (outlet.direct == nullptr || outlet.bytes_in_flight > 0) return false;
  const auto* events = std::get_if<WatchEvents>(&*outlet.batch);
  if (events == nullptr || events->partial || outlet.watches.size() > 1) return false;
  if (!outlet.direct->is_ready(outlet.numbers[0])) return false;
  WatchBatch batch = *std::exchange(outlet.batch, std::nullopt);
  if (direct_message_ == nullptr || !same(direct_message_->batch, batch)) {
    direct_message_ = std::make_unique<DirectMessage>(static_cast<unsigned>(words_of(batch)));
    auto out = direct_message_->message.initRoot<schema::WatchBatch>();
    fill_header_(out.initHeader());
    encode_batch(batch, out);
    direct_message_->reader = out;
    direct_message_->batch = std::move(batch);
  }
  outlet.direct->take(direct_message_->reader, outlet.numbers[0]);
  on_sent(outlet.watches[0]);
  outlet.watches.clear();
  outlet.numbers.clear();
  return true;
}

void WatchHub::Impl::send(const WatchOutletPtr& destination) {
  WatchOutlet& outlet = *destination;
  if (send_directly(outlet)) return;
  const WatchBatch batch = *std::exchange(outlet.batch, std::nullopt);
  const auto numbers = std::exchange(outlet.numbers, {});
  const auto watches =
      std::make_shared<const std::vector<WatchId>>(std::exchange(outlet.watches, {}));
  const std::size_t words = words_of(batch) + numbers.size() / 2;
  auto request = outlet.sink.deliverRequest(capnp::MessageSize{words, 0});
  auto out = request.initBatch();
  fill_header_(out.initHeader());
  if (outlet.shared) {
    auto recipients = out.initWatches(static_cast<unsigned>(numbers.size()));
    for (unsigned i = 0; i < recipients.size(); ++i) recipients.set(i, numbers[i]);
  }
  encode_batch(batch, out);

  outlet.bytes_in_flight += words * sizeof(capnp::word);
  tasks_.add(request.send().then(
      [this, watches, words, weak = std::weak_ptr(destination)] {
        if (const WatchOutletPtr sent_to = weak.lock()) {
          sent_to->bytes_in_flight -= words * sizeof(capnp::word);
          wake(sent_to);
          if (sent_to->queued) schedule();
        }
        for (const WatchId id : *watches) on_sent(id);
      },
      // The client has disconnected or cancelled.
      [this, watches](kj::Exception&&) {
        for (const WatchId id : *watches) drop(id);
      }));
  // done() does not wait until the earlier batches are acknowledged.
  if (std::holds_alternative<Error>(batch) && !outlet.shared) {
    tasks_.add(outlet.sink.doneRequest().send().ignoreResult());
  }
}

void WatchHub::Impl::on_sent(WatchId id) {
  const auto found = watches_.find(id);
  if (found == watches_.end()) return;
  found->second.sending = false;
  if (found->second.watcher.idle()) return;
  enqueue(found->second);
  schedule();
}

}  // namespace coord::service
