#include "service/frontend/event_cache.h"

#include <capnp/message.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>

#include "schema/codec.h"

namespace coord::frontend {
namespace {

class CachedEvents : public ::testing::Test {
 protected:
  ~CachedEvents() noexcept override {}

  EventCache::Encoded get(std::uint64_t revision, const std::string& key, std::size_t value_bytes,
                          bool with_previous = false) {
    capnp::MallocMessageBuilder message;
    auto event = message.initRoot<schema::WatchEvent>();
    event.initCurrent().setModRevision(revision);
    event.getCurrent().setKey(to_data(key));
    event.getCurrent().initValue(static_cast<unsigned>(value_bytes));
    return cache_.get(event, with_previous, encode);
  }
  static std::string encode(schema::WatchEvent::Reader event, bool with_previous) {
    const auto current = event.getCurrent();
    return std::to_string(current.getModRevision()) + std::string(view(current.getKey())) +
           (with_previous ? "+" : "") + std::string(view(current.getValue()));
  }
  void run(int ms) {
    timer_.advanceTo(timer_.now() + ms * kj::MILLISECONDS);
    scope_.poll();
  }

  kj::EventLoop loop_;
  kj::WaitScope scope_{loop_};
  kj::TimerImpl timer_{kj::origin<kj::TimePoint>()};
  MemoryBudget budget_{timer_, 256 * limits::kMiB};
  EventCache cache_{timer_, budget_};
};

TEST_F(CachedEvents, Event_IsEncodedOnce_AndNeverTakenForAnother) {
  const auto first = get(5, "a", 0);
  EXPECT_EQ(*get(5, "b", 0), "5b");
  EXPECT_EQ(*get(6, "a", 0), "6a");
  EXPECT_EQ(*get(5, "a", 0, true), "5a+");
  EXPECT_EQ(*first, "5a");
  EXPECT_EQ(get(5, "a", 0), first);
}

TEST_F(CachedEvents, ChangesOfOneKeyInOneRevision_AreToldApart) {
  capnp::MallocMessageBuilder message;
  auto event = message.initRoot<schema::WatchEvent>();
  event.initCurrent().setModRevision(5);
  event.initPrevious().setModRevision(4);
  const auto deleted = cache_.get(event, true, encode);
  event.getCurrent().setVersion(1);
  EXPECT_NE(cache_.get(event, true, encode), deleted);
  event.getCurrent().setVersion(0);
  event.getPrevious().setModRevision(5);
  EXPECT_NE(cache_.get(event, true, encode), deleted);
}

TEST_F(CachedEvents, Memory_IsCountedAndBounded_AndSoonGivenBack) {
  for (int round = 0; round < 2; ++round) {
    for (std::uint64_t revision = 1; revision <= 100; ++revision) get(revision, "k", 100'000);
    EXPECT_GT(budget_.bytes(), 3 * limits::kMiB);
    EXPECT_LE(budget_.bytes(), 4 * limits::kMiB);
    run(1000);
    EXPECT_EQ(budget_.bytes(), 0u);
  }
}

TEST_F(CachedEvents, LargeEvent_IsKeptAlone_UnlessTheBudgetIsTooSmallForIt) {
  const auto small = get(1, "k", 10);
  const auto large = get(2, "k", 6 * limits::kMiB);
  EXPECT_EQ(get(2, "k", 6 * limits::kMiB), large);
  EXPECT_NE(get(1, "k", 10), small);
  EXPECT_GT(get(3, "k", 17 * limits::kMiB)->size(), 17 * limits::kMiB);
  EXPECT_LT(budget_.bytes(), limits::kMiB);
}

}  // namespace
}  // namespace coord::frontend
