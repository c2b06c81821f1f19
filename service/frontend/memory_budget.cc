#include "service/frontend/memory_budget.h"

#include <utility>

namespace coord::frontend {

MemoryBudget::Share::Share(MemoryBudget& budget, std::function<void()> evict)
    : budget_(budget), evict_(std::move(evict)) {}

MemoryBudget::Share::~Share() {
  resize(0);
}

bool MemoryBudget::Share::resize(std::size_t bytes) {
  if (bytes <= kFreeBytes) {
    budget_.bytes_ -= std::exchange(bytes_, 0);
    pin();
    return true;
  }
  const kj::TimePoint now = budget_.timer_.now();
  if (bytes_ == 0) {
    evictable_ = true;
    place_ = budget_.evictable_.insert(budget_.evictable_.end(), this);
    since_ = now;
  }
  budget_.bytes_ = budget_.bytes_ - bytes_ + bytes;
  bytes_ = bytes;
  while (budget_.bytes_ > budget_.bytes_max_ && !budget_.evictable_.empty()) {
    Share& oldest = *budget_.evictable_.front();
    const bool overdrawn = budget_.bytes_ / 2 > budget_.bytes_max_;
    if (&oldest == this || (now - oldest.since_ < kEvictableAfter && !overdrawn)) break;
    oldest.resize(0);
    oldest.evict_();
  }
  return budget_.bytes_ <= budget_.bytes_max_;
}

void MemoryBudget::Share::pin() {
  if (std::exchange(evictable_, false)) budget_.evictable_.erase(place_);
}

}  // namespace coord::frontend
