#include "service/frontend/zoned_time.h"

#include <gtest/gtest.h>

#include "raft/base/date_time.h"
#include "raft/base/prng.h"

namespace coord::service {
namespace {

TEST(ZonedTime, IsReadAsRfc3339) {
  EXPECT_EQ(parse_zoned_time("1970-01-02T00:00:01.5Z"), 86'401'500u);
  EXPECT_EQ(parse_zoned_time("1970-01-01T02:00:00+01:00"), 3'600'000u);
  EXPECT_EQ(parse_zoned_time("1970-01-01 02:00:00 01:00"), 3'600'000u);
  EXPECT_EQ(parse_zoned_time("1970-01-01t00:00:00.000999-00:01"), 60'000u);
  EXPECT_EQ(parse_zoned_time("1970-01-01T23:59:60z"), 86'400'000u);
  for (const char* bad : {"2026-02-30T00:00:00Z", "2026-01-01T00:00:00", "2026-01-01T00:00:00.Z",
                          "2026-01-01T00:00:00.5", "1969-12-31T00:00:00Z", "2026-01-01T24:00:00Z",
                          "2026-01-01T00:00:61Z", "2026-01-01T00:00:00+24:00", "infinite-future"}) {
    EXPECT_FALSE(parse_zoned_time(bad)) << bad;
  }
  Prng prng(47);
  for (int i = 0; i < 1000; ++i) {
    const std::uint64_t ms = prng.below(200'000'000'000'000);
    ASSERT_EQ(parse_zoned_time(format_time(ms)), ms);
    ASSERT_EQ(parse_zoned_time(format_time_rounded_up(ms)), (ms + 999) / 1000 * 1000);
  }
}

}  // namespace
}  // namespace coord::service
