#include "client/coordctl/io/text.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>
#include <stdlib.h>

#include <ctime>

#include "coord/values.h"
#include "raft/base/date_time.h"
#include "raft/base/encoding.h"

namespace coord::ctl {

namespace {

TEST(Escape, PrintableText_StaysAsItIs) {
  EXPECT_EQ(escape("a \"b\" ü €"), "a \"b\" ü €");
  EXPECT_EQ(quote("a \"b\""), "\"a \\\"b\\\"\"");
}

TEST(Escape, BytesThatAreNotText_BecomeHex) {
  EXPECT_EQ(escape(std::string_view("\xff\x00", 2)), "\\xff\\x00");
  EXPECT_EQ(escape("tab\tline\nback\\"), "tab\\tline\\nback\\\\");
}

TEST(Escape, ControlsBeyondAscii_BecomeHex_AndTheirNeighboursStay) {
  EXPECT_EQ(escape("ü" + encode_utf8(0x9b) + "2J"), "ü\\xc2\\x9b2J");
  EXPECT_EQ(escape(encode_utf8(0x202e) + encode_utf8(0x2066)), "\\xe2\\x80\\xae\\xe2\\x81\\xa6");
  for (const unsigned point : {0xa0u, 0x5d0u, 0x200du, 0x202fu, 0x1f600u}) {
    EXPECT_EQ(escape(encode_utf8(point)), encode_utf8(point));
  }
}

TEST(Printable, ShowsWhatCannotBeSeen_AndCutsBetweenCharacters) {
  EXPECT_EQ(printable("\ufeffü\u00a0\u200b"), R"("\xef\xbb\xbfü\xc2\xa0\xe2\x80\x8b")");
  const std::string start(61, 'a');
  EXPECT_EQ(printable(start + "€"), quote(start + "€"));
  EXPECT_EQ(printable(start + "\U0001f600"), quote(start) + "...");
}

RC_GTEST_PROP(Escape, AnyBytes_FitInOneField_AndRoundTrip, (const std::vector<char>& content)) {
  const std::string bytes(content.begin(), content.end());
  const std::string escaped = escape(bytes);
  RC_ASSERT(escaped.find('\n') == std::string::npos);
  RC_ASSERT(escaped.find('\t') == std::string::npos);
  const Result<std::string> back = unescape(escaped);
  RC_ASSERT(back.ok());
  RC_ASSERT(*back == bytes);
}

TEST(Escape, UnknownEscape_IsNamed) {
  for (const char* text : {"\\", "\\q", "\\x", "\\x1", "\\xg0"}) {
    EXPECT_FALSE(unescape(text).ok()) << text;
  }
  EXPECT_NE(unescape("ab\\qcd").error().message.find("'\\q'"), std::string::npos);
}

TEST(Escape, LongBytes_AreCutBetweenCharacters) {
  std::string text;
  for (int i = 0; i < 50; ++i) text += "ü";
  EXPECT_EQ(brief(text).substr(0, 5), "\"üü");
  EXPECT_NE(brief(text).find("(100 bytes)"), std::string::npos);
  EXPECT_EQ(brief(text).find("\\x"), std::string::npos);
}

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
                     : format_time(static_cast<std::uint64_t>(time->time.count()));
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

TEST_F(PastTimes, WithAZoneButNoDate_TakeThatZonesDate) {
  set_zone("LINT-14");
  EXPECT_EQ(at("13:00 UTC"), "2026-01-01T13:00:00.000Z");
  set_zone("PST8");
  EXPECT_EQ(at("00:30+13:00"), "2026-01-02T11:30:00.000Z");
}

TEST_F(PastTimes, ThatAreLocal_MustBeUnambiguous) {
  set_zone("CET-1CEST,M3.5.0,M10.5.0/3");
  EXPECT_EQ(at("2025-03-30 02:30"), "error");
  EXPECT_EQ(at("2025-10-26 02:30"), "error");
  EXPECT_EQ(at("2025-10-26 03:00"), "2025-10-26T02:00:00.000Z");
  for (const char* unknown : {"Europe/Nowhere", "US/Nowhere"}) {
    set_zone(unknown);
    EXPECT_EQ(at("11:00"), "error") << unknown;
    EXPECT_EQ(at("11:00Z"), "2026-01-02T11:00:00.000Z");
  }
}

// The times that `history` prints must be valid for `get --at`.
TEST_F(PastTimes, RoundTrip) {
  EXPECT_EQ(at(format_time(kNow - 123)), format_time(kNow - 123));
}

TEST_F(PastTimes, AreRefused_WhenInvalid) {
  for (const char* text : {"", "x", "10", "25:00", "12:61", "2026-02-30", "2026-01-02 10:30 x",
                           "2026-01-02T10:30:05.Z", "2062-01-02", "yesterday"}) {
    EXPECT_EQ(at(text), "error") << text;
  }
}

using ::testing::ElementsAre;
using ::testing::HasSubstr;

std::vector<std::string> read(std::string_view text) {
  const Result<std::vector<std::string>> endpoints = parse_endpoints(text);
  return endpoints ? *endpoints : std::vector<std::string>{endpoints.error().message};
}

TEST(Endpoints, AreSeparatedByCommasSemicolonsOrWhitespace) {
  for (const char* text : {"a:1,b:2", "a:1, b:2", "a:1 b:2", "a:1;b:2", " a:1 ,\tb:2,\n"}) {
    EXPECT_THAT(read(text), ElementsAre("a:1", "b:2")) << text;
  }
}

TEST(Endpoints, WithoutAPort_HaveTheDefaultOne) {
  EXPECT_THAT(read("127.0.0.1,node2,[::1],node3:5"),
              ElementsAre("127.0.0.1:4701", "node2:4701", "[::1]:4701", "node3:5"));
}

TEST(Endpoints, Url_IsRefused_WithTheAddressToUse) {
  EXPECT_THAT(read("a:1,http://10.0.0.1:4701/v3").front(),
              AllOf(HasSubstr("a URL"), HasSubstr("write 10.0.0.1:4701")));
  EXPECT_THAT(read("https://node2").front(), HasSubstr("write node2:4701, and give"));
}

TEST(Endpoints, InvalidEndpoint_IsRefused) {
  for (const char* text : {"", ",", "a:", ":1", "a:port", "::1:4701", "a/b"}) {
    EXPECT_FALSE(parse_endpoints(text).ok()) << text;
  }
}

}  // namespace

}  // namespace coord::ctl
