#include "client/coordctl/time_text.h"

#include <gtest/gtest.h>
#include <stdlib.h>

#include <ctime>

namespace coord::ctl {
namespace {

constexpr std::uint64_t kNow = 1'767'355'200'000;  // 2026-01-02T12:00:00Z

class PastTimes : public ::testing::Test {
 protected:
  PastTimes() { set_zone("UTC0"); }
  ~PastTimes() override { set_zone("UTC0"); }
  static void set_zone(const char* zone) {
    ::setenv("TZ", zone, 1);
    ::tzset();
  }
  static std::string at(const std::string& text) {
    const Result<PointInTime> time = parse_time(text, kNow);
    if (!time) return "error";
    return time->ago ? std::to_string(time->time.count()) + " ms ago"
                     : utc_time(static_cast<std::uint64_t>(time->time.count()));
  }
};

TEST_F(PastTimes, MayBeDurations) {
  EXPECT_EQ(at("10m"), "600000 ms ago");
  EXPECT_EQ(at("1h30m"), "5400000 ms ago");
}

TEST_F(PastTimes, WithoutADate_MeanTheMostRecentOccurrence) {
  EXPECT_EQ(at("11:59"), "2026-01-02T11:59:00.000Z");
  EXPECT_EQ(at("12:00"), "2026-01-02T12:00:00.000Z");
  EXPECT_EQ(at("12:00:01"), "2026-01-01T12:00:01.000Z");
  EXPECT_EQ(at("23:30"), "2026-01-01T23:30:00.000Z");
}

TEST_F(PastTimes, WithADate_AreLocal_UnlessTheyHaveAZone) {
  set_zone("CET-1");
  EXPECT_EQ(at("2026-01-02"), "2026-01-01T23:00:00.000Z");
  EXPECT_EQ(at("2026-01-02 10:30"), "2026-01-02T09:30:00.000Z");
  EXPECT_EQ(at("2026-01-02T10:30:05"), "2026-01-02T09:30:05.000Z");
  EXPECT_EQ(at("2026-01-02T10:30:05.25Z"), "2026-01-02T10:30:05.250Z");
  EXPECT_EQ(at("2026-01-02T10:30:05+02:00"), "2026-01-02T08:30:05.000Z");
  EXPECT_EQ(at("12:30"), "2026-01-02T11:30:00.000Z");
}

// The times that `history` prints must be valid for `get --at`.
TEST_F(PastTimes, RoundTrip) {
  EXPECT_EQ(at(utc_time(kNow - 123)), utc_time(kNow - 123));
}

TEST_F(PastTimes, AreRefused_WhenInvalid) {
  for (const char* text : {"", "x", "10", "25:00", "12:61", "2026-02-30", "2026-01-02 10:30 x",
                           "2026-01-02T10:30:05.Z", "2062-01-02", "yesterday"}) {
    EXPECT_EQ(at(text), "error") << text;
  }
}

}  // namespace
}  // namespace coord::ctl
