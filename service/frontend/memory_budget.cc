#include "service/frontend/memory_budget.h"

#include <algorithm>
#include <memory>
#include <utility>

#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/net/stream.h"

namespace coord::frontend {

namespace {

constexpr std::size_t kStepBytesMin = 16 * limits::kKiB;
constexpr std::size_t kStepsMax = 64;
constexpr kj::Duration kStallCheckInterval = 250 * kj::MILLISECONDS;
// This much can be thousands of small calls, and cancelling them takes the loop's time.
constexpr std::size_t kEvictedBytesPerTurn = 8 * limits::kMiB;

class SocketAccount final : public rpc::Meter::Account {
 public:
  SocketAccount(MemoryBudget& budget, rpc::Stream& socket, const service::PoolHolderPtr& holder)
      : budget_(budget),
        share_(
            budget, [&socket] { socket.evict(); }, holder),
        sender_(budget.requests(), "native", holder, granted_, [&socket] { socket.evict(); }) {}

  void report(const rpc::Meter::Usage& usage) override {
    using enum MemoryBudget::WaitsFor;
    share_.hold(usage.bytes, usage.waits_for_peer ? kClient : kMember);
    share_.advance(usage.transferred);
  }
  bool may_read_ahead() const override {
    return budget_.requests().waiting() == 0 && budget_.bytes() <= budget_.bytes_max() / 8;
  }
  bool needs_turn(std::size_t bytes) const override { return budget_.requests().needs_turn(bytes); }
  bool admit(std::size_t bytes, std::size_t received) override {
    return sender_.admit({.bytes = bytes, .received = received});
  }
  kj::Promise<void> when_admitted() override { return granted_.wait(); }
  std::shared_ptr<void> finish() override { return sender_.finish(); }

 private:
  MemoryBudget& budget_;
  MemoryBudget::Share share_;
  rpc::Signal granted_;
  RequestQueue::Sender sender_;
};

}  // namespace

std::size_t MemoryBudget::step_bytes(std::size_t held) {
  return std::max(kStepBytesMin, held / kStepsMax);
}

MemoryBudget::Share::Share(MemoryBudget& budget, std::function<void()> evict,
                           const service::PoolHolderPtr& holder)
    : budget_(budget),
      evict_(std::move(evict)),
      claim_(holder || !evict_ ? holder : budget.add_connection({}), service::Pool::kMemory, 0,
             [this] { drop(); }) {}

void MemoryBudget::Share::update(std::size_t bytes, WaitsFor waits_for) {
  if (evicted_) return;
  if (bytes <= kUncountedBytes) bytes = 0;
  std::vector<Share*>& holders = budget_.holders_;
  if (bytes_ == 0) {
    index_ = holders.size();
    holders.push_back(this);
  } else if (bytes == 0) {
    holders.back()->index_ = index_;
    holders[index_] = holders.back();
    holders.pop_back();
  }
  if (bytes_ == 0 || waits_for == WaitsFor::kMember || waits_for_ == WaitsFor::kMember) {
    step_began_ = budget_.timer_.now();
    step_bytes_ = 0;
  }
  if (waits_for_ == WaitsFor::kMember) budget_.member_bytes_ -= bytes_;
  if (waits_for == WaitsFor::kMember) budget_.member_bytes_ += bytes;
  waits_for_ = waits_for;
  budget_.bytes_ += bytes - std::exchange(bytes_, bytes);
  if (evict_) claim_.set(bytes);
  if (budget_.may_read()) budget_.room_.notify();
  if (budget_.bytes_ > budget_.stalled_bytes_max()) budget_.filling_.notify();
  if (budget_.bytes_ > budget_.bytes_max_) budget_.exceeded_.notify();
}

void MemoryBudget::Share::advance(std::size_t bytes) {
  if (bytes_ == 0 || bytes == 0) return;
  step_bytes_ += bytes;
  if (step_bytes_ < step_bytes(bytes_)) return;
  step_began_ = budget_.timer_.now();
  step_bytes_ = 0;
}

bool MemoryBudget::Share::is_stalled() const {
  const kj::Duration waited = budget_.timer_.now() - step_began_;
  if (waits_for_ == WaitsFor::kClient) return waited >= kStallTime;
  return bytes_ > kSmallBytes && waited >= kMemberStallTime;
}

void MemoryBudget::Share::drop() {
  hold(0);
  evicted_ = true;
  ++budget_.evictions_;
  evict_();
}

MemoryBudget::MemoryBudget(kj::Timer& timer, std::size_t bytes_max)
    : timer_(timer), bytes_max_(bytes_max), reclaiming_(reclaim()) {}

service::PoolHolderPtr MemoryBudget::add_connection(std::string_view address) {
  return clients_->add_connection({.host = rpc::split_port(address).host});
}

void MemoryBudget::charge(kj::AsyncIoStream& stream, const service::PoolHolderPtr& holder) {
  auto* const socket = dynamic_cast<rpc::Stream*>(&stream);
  if (socket == nullptr) return;  // a pipe or a simulated network, which has no buffers of ours
  socket->measure(std::make_unique<SocketAccount>(*this, *socket, holder));
}

kj::Maybe<kj::Promise<void>> MemoryBudget::room() {
  if (may_read()) return nullptr;
  return room_.wait();
}

rpc::Task<void> MemoryBudget::reclaim() {
  while (true) {
    if (bytes_ <= stalled_bytes_max()) co_await filling_.wait();
    const std::size_t before = bytes_;
    evict_stalled();
    const bool has_more = before >= bytes_ + kEvictedBytesPerTurn;
    // Somewhat below the limit, or each new holder would cost a search for stalled ones.
    const std::size_t target =
        bytes_max_ - (bytes_ > bytes_max_ ? std::min(bytes_max_ / 8, kEvictedBytesPerTurn) : 0);
    while (bytes_ > target) {
      if (!clients_->evict(service::Pool::kMemory)) break;
    }
    co_await exceeded_.wait().exclusiveJoin(
        timer_.afterDelay(has_more ? 0 * kj::SECONDS : kStallCheckInterval));
  }
}

// Evicts the largest first. They are taken from the end of holders_, not from a
// copy, because an eviction may destroy other shares.
void MemoryBudget::evict_stalled() {
  const std::size_t bytes =
      std::max(stalled_bytes_max(), bytes_ - std::min(bytes_, kEvictedBytesPerTurn));
  const auto is_spared = [](const Share* share) { return !share->evict_ || !share->is_stalled(); };
  while (bytes_ > bytes) {
    const auto victims = std::stable_partition(holders_.begin(), holders_.end(), is_spared);
    if (victims == holders_.end()) return;  // and nothing has moved
    std::ranges::stable_sort(victims, holders_.end(), {}, &Share::bytes_);
    for (std::size_t i = 0; i < holders_.size(); ++i) holders_[i]->index_ = i;
    while (bytes_ > bytes && !is_spared(holders_.back())) holders_.back()->drop();
  }
}

}  // namespace coord::frontend
