#include "service/admission/pools.h"

#include <algorithm>

namespace coord::service {

namespace {

// Evicting does more harm than refusing, so holders of a similar size leave each other alone.
constexpr std::size_t kRivalFactor = 2;

// A holder of no more than this is nobody's rival. A lock takes a stream of renewals and a watch or
// wait. A few clients, with two connections each, are no leak either.
constexpr std::size_t modest_amount(Pool pool) {
  return pool == Pool::kConnections ? 8 : 2;
}

}  // namespace

PoolClaim::PoolClaim(PoolHolderPtr holder, Pool pool, std::size_t amount,
                     std::function<void()> evict)
    : holder_(std::move(holder)), evict_(std::move(evict)), pool_(pool) {
  set(amount);
}

void PoolClaim::set(std::size_t amount) {
  const std::size_t before = std::exchange(amount_, amount);
  if (holder_ == nullptr || amount == before) return;
  PoolHolder::Part& part = holder_->part(pool_);
  if (before == 0) {
    newer_ = nullptr;
    older_ = std::exchange(part.newest, this);
    if (older_ != nullptr) older_->newer_ = this;
  } else if (amount == 0) {
    (newer_ != nullptr ? newer_->older_ : part.newest) = older_;
    if (older_ != nullptr) older_->newer_ = newer_;
  }
  holder_->set(pool_, part.amount - before + amount);
}

PoolHolder::~PoolHolder() {
  if (parent_ != nullptr) parent_->named_.erase(name_);
}

PoolHolderPtr PoolHolder::add_connection(Identity identity) {
  return child(identity.user)->child(identity.host)->child(identity.program)->add_child();
}

bool PoolHolder::evict(Pool pool) {
  const Part& own = part(pool);
  if (!own.ranking.empty()) return own.ranking.rbegin()->second->evict(pool);
  if (own.newest == nullptr) return false;
  const std::function<void()> end_claim = own.newest->evict_;
  own.newest->set(0);
  end_claim();
  return true;
}

void PoolHolder::identify(Identity identity) {
  PoolHolderPtr next = root().child(identity.user)->child(identity.host)->child(identity.program);
  std::array<std::size_t, kPools> amounts{};
  std::ranges::transform(parts_, amounts.begin(), &Part::amount);
  for (std::size_t i = 0; i < kPools; ++i) set(static_cast<Pool>(i), 0);
  parent_ = std::move(next);
  for (std::size_t i = 0; i < kPools; ++i) set(static_cast<Pool>(i), amounts[i]);
}

void PoolHolder::spare_connection() {
  PoolClaim* const claim = part(Pool::kConnections).newest;
  if (claim == nullptr) return;
  claim->set(0);
  claim->pool_ = Pool::kSparedConnections;
  claim->set(1);
}

PoolHolder* PoolHolder::rival(Pool pool) {
  if (parent_ == nullptr) return nullptr;
  if (PoolHolder* above = parent_->rival(pool)) return above;
  const Ranking& siblings = parent_->part(pool).ranking;
  if (siblings.empty()) return nullptr;
  PoolHolder* largest = siblings.rbegin()->second;
  const std::size_t spared = pool == Pool::kConnections ? part(Pool::kSparedConnections).amount : 0;
  const std::size_t fair =
      std::max(kRivalFactor * (part(pool).amount + spared), modest_amount(pool));
  return largest->part(pool).amount > fair ? largest : nullptr;
}

bool PoolHolder::make_room(Pool pool) {
  PoolHolder* other = rival(pool);
  return other != nullptr && other->evict(pool);
}

PoolHolderPtr PoolHolder::add_child() {
  auto added = std::make_shared<PoolHolder>();
  added->parent_ = shared_from_this();
  added->number_ = ++root().number_;
  return added;
}

PoolHolderPtr PoolHolder::child(std::string_view name) {
  if (const auto at = named_.find(name); at != named_.end()) return at->second->shared_from_this();
  PoolHolderPtr added = add_child();
  added->name_ = name;
  named_.emplace(added->name_, added.get());
  return added;
}

void PoolHolder::set(Pool pool, std::size_t amount) {
  Part& own = part(pool);
  const std::size_t before = std::exchange(own.amount, amount);
  if (parent_ == nullptr || amount == before) return;
  Part& above = parent_->part(pool);
  if (before > 0) own.unused = above.ranking.extract({before, number_});
  if (own.unused.empty()) {
    above.ranking.emplace(std::pair(amount, number_), this);
  } else if (amount > 0) {
    own.unused.key().first = amount;
    above.ranking.insert(std::move(own.unused));
  }
  parent_->set(pool, above.amount - before + amount);
}

}  // namespace coord::service
