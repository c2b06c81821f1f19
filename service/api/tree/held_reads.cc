// Reads that run between their session's writes, within State::apply. They can neither wait nor
// take turns there, so an estimate of their cost decides which of them are held.
#include <capnp/message.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/limits.h"
#include "service/api/service.h"
#include "service/api/tree/hub.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

// In the scheduler's records, for one connection and for all.
constexpr std::size_t kHeldRecordsMax = 8000;
constexpr std::size_t kAllHeldRecordsMax = 4 * kHeldRecordsMax;
// Other sessions may add children before a listing runs.
constexpr std::size_t kListingMarginRecords = 64;
// While the results of all connections exceed this, a feed that exceeds its estimate ends.
constexpr std::size_t kAllHeldBytesMax = 64 * limits::kMiB;

constexpr std::size_t records_of_name(std::size_t bytes) {
  return 1 + std::min(bytes, limits::kNodePathBytesMax) / Scheduler::kBytesPerRecord;
}

// Assumes that each earlier write enlarges what the read returns. May stop counting above `max`.
std::size_t estimate_read(const State& state, schema::TreeRead::Reader read,
                          const HeldReads::Place& place, std::size_t max) {
  std::size_t records = 1;
  if (read.isMulti()) {
    for (const auto part : read.getMulti()) {
      if (records > max) break;
      records += estimate_read(state, part, place, max - records);
    }
    return records;
  }
  const std::size_t added = place.operations * records_of_name(place.write_bytes_max);
  if (read.isEphemerals()) {
    const auto lease = state.lease_without_locks(LeaseId(read.getEphemerals()));
    const std::size_t names = lease ? lease->attached_keys : 0;
    return records + added + names * records_of_name(limits::kNodePathBytesMax);
  }
  const std::string_view path = view(read.getPath());
  const NodeRecord node = state.nodes().find(path).value_or(NodeRecord());
  records += node.acl.size() / kAclBytesPerRecord;
  if (read.isData() || read.isAcl()) {
    const std::size_t stored = read.isData() ? node.data_bytes : 0;
    return records + std::max(stored, place.write_bytes_max) / Scheduler::kBytesPerRecord;
  }
  if (!read.isChildren() && !read.isDescendants()) return records;
  Nodes::Descendants below{.count = node.children};
  if (read.isDescendants()) state.nodes().count_descendants(path, max, below);
  records += below.count + added + kListingMarginRecords;
  if (read.isDescendants() || records > max) return records;
  state.nodes().visit_children(path, {}, [&records, max](std::string_view name) {
    records += name.size() / Scheduler::kBytesPerRecord;
    return records <= max;
  });
  return records;
}

}  // namespace

class TreeConnection::Held final : public HeldReads {
 public:
  Held(TreeConnection& feed, capnp::List<schema::TreeRead>::Reader reads, std::vector<Place> places,
       std::size_t records)
      : feed_(feed), reads_(reads), places_(std::move(places)), records_(records) {
    CHECK(feed_.held_ == nullptr, "a feed holds one list of reads");
    feed_.held_ = this;
    feed_.hub_.held_records_ += records_;
    timer_.enter(Stage::kQueued);
  }
  ~Held() noexcept override {
    timer_.add(Operation::kGet, done_);
    feed_.held_ = nullptr;
    feed_.hub_.held_records_ -= records_;
    feed_.hub_.held_bytes_ -= bytes_;
  }

  std::size_t size() const override { return places_.size(); }

  std::optional<schema::TreeReadResult::Reader> take() override {
    run_before(places_.at(taken_).next_write);
    if (!feed_.status().ok()) return std::nullopt;
    return results_[taken_++].asReader();
  }

  // State::apply would catch an exception, and skip the rest of its entry on this member alone.
  void run_before(Sequence write) noexcept {
    for (; done_ < size() && places_[done_].next_write <= write; ++done_) {
      const Result<std::size_t> bytes =
          read_at_once(feed_.api_, feed_, caller_, reads_, results_, done_);
      if (!bytes) return feed_.end(bytes.error());
      bytes_ += *bytes;
      feed_.hub_.held_bytes_ += *bytes;
      if (feed_.hub_.held_bytes_ > kAllHeldBytesMax &&
          bytes_ > records_ * Scheduler::kBytesPerRecord + Scheduler::kSmallBytes) {
        return feed_.end(make_overload(ErrorCause::kResponseSize, {},
                                       "the results of its pipelined reads have grown too large"));
      }
    }
  }

 private:
  TreeConnection& feed_;
  const capnp::List<schema::TreeRead>::Reader reads_;
  const std::vector<Place> places_;  // of the first reads, which are held
  const std::size_t records_;        // their estimate
  const CallerPtr caller_ = feed_.caller();
  RequestTimer timer_{feed_.api_.requests, caller_->author};
  capnp::MallocMessageBuilder message_;
  capnp::List<schema::TreeReadResult>::Builder results_ =
      message_.initRoot<schema::Tree::ReadResults>().initResults(list_size(places_.size()));
  unsigned done_ = 0;
  unsigned taken_ = 0;
  std::size_t bytes_ = 0;  // of the results so far
};

std::unique_ptr<HeldReads> TreeConnection::hold(capnp::List<schema::TreeRead>::Reader reads,
                                                std::vector<HeldReads::Place> places) {
  const CallerPtr who = caller();
  Gate& gate = api_.gate;
  if (gate.enabled() && !gate.check_rules_age().ok()) return nullptr;
  const std::size_t max = std::min(kHeldRecordsMax, kAllHeldRecordsMax - hub_.held_records_);
  std::size_t count = 0;
  std::size_t records = 0;  // of those
  std::size_t sum = 0;
  for (unsigned i = 0; i < reads.size(); ++i) {
    // The events that a client has missed would precede the reply to the write before.
    if (reads[i].isSetWatches()) break;
    if (gate.enabled() && may_lack_right(gate, *who, reads[i])) break;
    sum += estimate_read(api_.deps.state, reads[i], places[i], max - sum);
    if (sum > max) break;
    if (i + 1 < reads.size() && places[i + 1].next_write == places[i].next_write) continue;
    count = i + 1;
    records = sum;
  }
  if (count == 0) return nullptr;
  const std::optional<Status> admitted = gate.admit(*who, user_rule(kTreeReadMethod, count));
  if (!admitted || !admitted->ok()) return nullptr;
  places.resize(count);
  return std::make_unique<Held>(*this, reads, std::move(places), records);
}

void TreeHub::before_tree_write(LeaseId session, Sequence sequence) {
  if (held_records_ == 0) return;
  for (TreeConnection* connection : following(session)) {
    if (connection->held_ != nullptr) connection->held_->run_before(sequence);
  }
}

}  // namespace coord::service
