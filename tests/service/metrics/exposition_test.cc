#include "service/metrics/exposition.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <string>
#include <string_view>

#include "raft/base/printable.h"

namespace coord::service::metrics {
namespace {

using testing::HasSubstr;

// What is between the quotes of the label, as it is sent.
std::string written_label(std::string_view value) {
  Exposition out;
  out.gauge("g", "Help.", 1, {{"l", value}});
  const std::string text = out.text();
  const std::size_t begin = text.find('"') + 1;
  return text.substr(begin, text.rfind('"') - begin);
}

// Undoes the format's escapes.
std::string read_label(std::string_view written) {
  std::string text;
  for (std::size_t i = 0; i < written.size(); ++i) text += written[written[i] == '\\' ? ++i : i];
  return text;
}

TEST(Exposition, GroupsSamplesByName_WhenTheyAreAddedInTurns) {
  Exposition out;
  out.gauge("used", "In use.", 3, {{"quota", "a"}});
  out.counter("refused_total", "Refused.", true);
  out.gauge("used", "In use.", milliseconds(1500), {{"quota", "b"}});
  EXPECT_EQ(out.text(),
            "# HELP used In use.\n# TYPE used gauge\nused{quota=\"a\"} 3\nused{quota=\"b\"} 1.5\n"
            "# HELP refused_total Refused.\n# TYPE refused_total counter\nrefused_total 1\n");
}

TEST(Exposition, KeepsAllDigits_OfALargeIndex) {
  Exposition out;
  out.gauge("index", "Help.", 1'234'567'890'123'456ULL);
  EXPECT_THAT(out.text(), HasSubstr("\nindex 1234567890123456\n"));
}

TEST(Exposition, HistogramBuckets_AreCumulativeAndInSeconds) {
  DurationHistogram durations;
  durations.record(microseconds(250), 2);
  durations.record(milliseconds(2));
  durations.record(seconds(60));
  Exposition out;
  out.histogram("h", "Help.", durations, {{"o", "put"}});
  for (const char* line :
       {"h_bucket{o=\"put\",le=\"0.0001\"} 0\n", "h_bucket{o=\"put\",le=\"0.00025\"} 2\n",
        "h_bucket{o=\"put\",le=\"0.0025\"} 3\n", "h_bucket{o=\"put\",le=\"10\"} 3\n",
        "h_bucket{o=\"put\",le=\"+Inf\"} 4\n", "h_count{o=\"put\"} 4\n",
        "h_sum{o=\"put\"} 60.0025\n"}) {
    EXPECT_THAT(out.text(), HasSubstr(line));
  }
}

TEST(Exposition, Label_IsKept_WhenItIsValidText) {
  for (const char* text : {"", "/app/", "gr\xc3\xbc\xc3\x9f", "\xe0\xa0\x80", "\xed\x9f\xbf",
                           "\xf0\x90\x80\x80", "\xf4\x8f\xbf\xbf"}) {
    EXPECT_EQ(written_label(text), text);
  }
  EXPECT_EQ(written_label("a\"b\\c"), R"(a\"b\\\\c)");
}

TEST(Exposition, Label_IsEscaped_WhenItIsNotValidText) {
  EXPECT_EQ(written_label("a\r\nb"), R"(a\\r\\nb)");
  EXPECT_EQ(written_label("\xff"), R"(\\xff)");
  EXPECT_EQ(written_label("\\xff"), R"(\\\\xff)");
  EXPECT_EQ(written_label("\xe2\x82"), R"(\\xe2\\x82)");                    // truncated
  EXPECT_EQ(written_label("\xc0\xaf"), R"(\\xc0\\xaf)");                    // overlong
  EXPECT_EQ(written_label("\xe0\x9f\xbf"), R"(\\xe0\\x9f\\xbf)");           // overlong
  EXPECT_EQ(written_label("\xed\xa0\x80"), R"(\\xed\\xa0\\x80)");           // a surrogate
  EXPECT_EQ(written_label("\xf4\x90\x80\x80"), R"(\\xf4\\x90\\x80\\x80)");  // too large
}

RC_GTEST_PROP(Exposition, Label_CanBeReadBack_WhateverItsBytes, ()) {
  const auto byte = rc::gen::oneOf(rc::gen::arbitrary<char>(), rc::gen::element('\\', 'x', '"'));
  const auto bytes = *rc::gen::container<std::string>(byte);
  const std::string written = written_label(bytes);
  RC_ASSERT(written.find('\n') == std::string::npos);
  RC_ASSERT(read_label(written) == escape(bytes));  // which has an inverse
}

}  // namespace
}  // namespace coord::service::metrics
