// `--at`, from its text to a state: exact or refused, in any zone and after any jump of the clock.
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <array>
#include <cstdlib>
#include <ctime>

#include "raft/base/date_time.h"
#include "tests/service/backup/archived.h"

namespace coord::service::archive {
namespace {

constexpr std::int64_t kHourMs = 3'600'000;

std::int64_t any_below(std::int64_t end) {
  return *rc::gen::resize(rc::kNominalSize, rc::gen::inRange<std::int64_t>(0, end));
}

void enter_any_zone() {
  const std::string zone =
      *rc::gen::element<std::string>("UTC0", "PST8PDT,M3.2.0,M11.1.0", "CET-1CEST,M3.5.0,M10.5.0/3",
                                     "NPT-5:45", "LINT-14", "SST11");
  ::setenv("TZ", zone.c_str(), 1);
  ::tzset();
}

std::string shown_at(std::uint64_t ms, const std::string& format) {
  const auto time = static_cast<std::time_t>(ms / 1000);
  std::tm parts{};
  std::array<char, 64> text{};
  return {text.data(),
          std::strftime(text.data(), text.size(), format.c_str(), ::localtime_r(&time, &parts))};
}

// Spells the time as a user in some zone would, and parses that, in another zone if it names one.
std::optional<std::uint64_t> typed(std::uint64_t ms, std::uint64_t now_ms) {
  enter_any_zone();
  std::string format = *rc::gen::element<std::string>("%FT%T", "%F %T");
  if (now_ms - ms < 23 * kHourMs && any_below(2) == 0) format = "%T";
  std::string zone = shown_at(ms, *rc::gen::element<std::string>("", "%z", " %z"));
  if (zone.ends_with("0000")) zone = *rc::gen::element<std::string>("Z", " UTC", "+00:00");
  if (zone.size() == 5 && any_below(2) == 0) zone.insert(3, ":");
  const std::string text = fmt::format("{}.{:03}{}", shown_at(ms, format), ms % 1000, zone);
  if (!zone.empty()) enter_any_zone();
  RC_LOG() << text << " in " << std::getenv("TZ") << " at " << format_time(now_ms) << '\n';
  const auto parsed = parse_date_time(text, now_ms);
  const bool is_near_a_switch = shown_at(ms - kHourMs, "%z") != shown_at(ms + 25 * kHourMs, "%z");
  RC_ASSERT(parsed.has_value() || (zone.empty() && is_near_a_switch));
  return parsed;
}

// Up to two days before daylight saving time began or ended in 2023, in Europe or in America.
std::uint64_t any_start_ms() {
  return *rc::gen::element<std::uint64_t>(1678615200, 1679792400, 1698541200, 1699174800) * 1000 -
         any_below(48 * kHourMs);
}

RC_GTEST_PROP(Moments, AnySpelling_InAnyZone_IsThatTime, ()) {
  for (int i = 0; i < 30; ++i) {
    const std::uint64_t ms = any_start_ms() + 12 * kHourMs;
    RC_ASSERT(typed(ms, ms + any_below(24 * kHourMs)).value_or(ms) == ms);
  }
}

RC_GTEST_PROP(Moments, AfterClockJumps_AreExactOrRefused, ()) {
  std::uint64_t now = any_start_ms();
  std::uint64_t clock = 1;
  Archived a(LeaseTime::Reading{now, clock});
  std::vector<std::uint64_t> true_times = {now};  // of the entries, from the first
  const auto run = [&](std::int64_t error_ms) {
    for (std::int64_t left = any_below(6); left >= 0; --left) {
      const std::int64_t pause = 20'000 + any_below(*rc::gen::element(kHourMs / 60, 3 * kHourMs));
      const std::int64_t outage = any_below(8) == 0 ? any_below(20'000) : 0;
      true_times.push_back(now += pause + outage);
      a.set_clocks({now + error_ms, clock += pause});
      a.add(any_below(4) == 0 ? renew({1}) : writes({put("k", "v")}));
      if (any_below(10) == 0) a.back_up();
      RC_LOG() << fmt::format("entry {}, revision {}: {}, error {}, outage {}\n", a.index(),
                              a.state().revision(), format_time(now), error_ms, outage);
    }
  };
  run(0);
  const std::int64_t jumps = any_below(4);
  for (std::int64_t i = 0; i < jumps; ++i) {
    run(*rc::gen::element(1, -1) * *rc::gen::element(kHourMs / 6, 2 * kHourMs, 8760 * kHourMs));
    if (i + 1 == jumps || any_below(2) == 0) run(0);
  }

  for (std::uint64_t index = 1; index < a.index(); ++index) {
    const auto span = static_cast<std::int64_t>(true_times[index] - true_times[index - 1]);
    // Errors within the tolerance of clocks are not detected.
    const auto time = typed(true_times[index - 1] + 6000 + any_below(span - 12'000), now);
    if (!time) continue;
    const auto read = a.state().certain_revision_at(*time, now);
    RC_ASSERT((read.ok() ? *read == a.mark(index).revision : jumps > 0));
    const auto replayed = a.replay_to({Kind::kTime, *time});
    RC_ASSERT((replayed.ok() ? replayed->digest == a.mark(index).digest : jumps > 0));
  }
}

TEST(Moments, AwayFromAJump_AreNotRefused) {
  for (const std::int64_t error_ms : {2 * kHourMs, -2 * kHourMs}) {
    Archived a(LeaseTime::Reading{kStartMs + kHourMs, 0});
    for (std::uint64_t hour = 2; hour <= 12; ++hour) {
      a.set_clocks({kStartMs + hour * kHourMs + (hour == 6 ? error_ms : 0), (hour - 1) * kHourMs});
      a.add(writes({put("k", "v")}));
    }
    for (const std::uint64_t hour : {1, 2, 3, 4, 8, 9, 10, 11}) {
      const std::uint64_t time = kStartMs + hour * kHourMs + 1;
      EXPECT_EQ(a.outcome({Kind::kTime, time}), fmt::format("entry {}", hour));
      EXPECT_TRUE(a.state().certain_revision_at(time, kStartMs + 99 * kHourMs).ok()) << hour;
    }
  }
}

}  // namespace
}  // namespace coord::service::archive
