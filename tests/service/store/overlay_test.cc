// The overlay against a std::map.
#include "service/store/overlay.h"

#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <map>
#include <optional>
#include <string>

#include "raft/base/prng.h"

namespace coord::service {
namespace {

constexpr Table kOverlayTable = Table::kKeys;

using OverlayTwin = std::map<std::string, std::optional<std::string>>;

void compare_overlay(const Overlay& overlay, const OverlayTwin& reference) {
  auto expected = reference.begin();
  for (const Overlay::Record* record : overlay.records(kOverlayTable)) {
    RC_ASSERT(expected != reference.end());
    RC_ASSERT(record->key() == expected->first);
    RC_ASSERT(record->erased == !expected->second.has_value());
    RC_ASSERT(record->value() == expected->second.value_or(""));
    RC_ASSERT(overlay.find(kOverlayTable, expected->first) == record);
    ++expected;
  }
  RC_ASSERT(expected == reference.end());
}

RC_GTEST_PROP(OverlayProperty, MatchesAnOrderedMap, (std::uint64_t seed)) {
  Prng random(seed);
  Overlay overlay;
  OverlayTwin reference;
  const std::uint64_t keys = 1 + random.below(random.chance(1, 2) ? 10 : 3000);
  for (std::uint64_t i = random.below(3000); i > 0; --i) {
    std::string key = std::to_string(random.below(keys));
    if (random.chance(1, 8)) key += '\0';
    if (random.chance(1, 4)) {
      overlay.erase(kOverlayTable, key);
      reference[key] = std::nullopt;
    } else {
      // Includes values larger than the record's capacity, and larger than an arena block.
      const std::string value(random.below(random.chance(1, 500) ? 3'000'000 : 30), 'v');
      overlay.put(kOverlayTable, key, value);
      reference[key] = value;
    }
    const std::string other = std::to_string(random.below(keys));
    RC_ASSERT((overlay.find(kOverlayTable, other) != nullptr) == reference.contains(other));
  }
  compare_overlay(overlay, reference);
}

TEST(Overlay, RewrittenKey_ReusesItsMemory) {
  Overlay overlay;
  overlay.put(kOverlayTable, "key", "00000000");
  const std::size_t before = overlay.bytes();
  for (int i = 0; i < 1000; ++i) overlay.put(kOverlayTable, "key", std::to_string(i));
  EXPECT_EQ(overlay.bytes(), before);
  EXPECT_EQ(overlay.find(kOverlayTable, "key")->value(), "999");
}

TEST(Overlay, Queue_IsTrimmedAtTheFront) {
  Overlay overlay;
  EXPECT_TRUE(overlay.empty());
  for (const char* key : {"1", "2", "3"}) overlay.append(Table::kChanges, key, "v");
  overlay.erase_before(Table::kChanges, "3");
  EXPECT_EQ(overlay.size(), 1u);
  EXPECT_EQ(overlay.find(Table::kChanges, "2"), nullptr);
  EXPECT_EQ(overlay.find(Table::kChanges, "3")->value(), "v");
  EXPECT_EQ(overlay.front(Table::kChanges), "3");

  Overlay shrinks_only;
  shrinks_only.erase_before(Table::kChanges, "3");
  EXPECT_FALSE(shrinks_only.empty()) << "that is a change, too";
}

}  // namespace
}  // namespace coord::service
