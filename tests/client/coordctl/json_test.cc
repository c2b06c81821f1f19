#include "client/coordctl/io/console.h"

#include <gtest/gtest.h>

#include "raft/base/types.h"

namespace coord::ctl {
namespace {

constexpr std::string_view kItem = JsonWriter::kItem;

// A writer in coordctl's style that returns only what is written next.
JsonWriter bare() {
  JsonWriter json = json_object();
  json.take();
  return json;
}

TEST(Json, Object_IsOneLineInInsertionOrder) {
  JsonWriter json = json_object().id("b", 7).text("a", "text").null("none").boolean("yes", true);
  json.array("list").integer(kItem, -1).text(kItem, "x").end_array();
  EXPECT_EQ(json.end_object().take(),
            R"({"b":7,"a":"text","none":null,"yes":true,"list":[-1,"x"]})");
}

TEST(Json, Integers_AreStrings_WhenADoubleWouldRoundThem) {
  EXPECT_EQ(bare().number(kItem, 9007199254740992).take(), "9007199254740992");
  EXPECT_EQ(bare().number(kItem, 9007199254740993).take(), R"("9007199254740993")");
  EXPECT_EQ(bare().number(kItem, LeaseId::max()).take(), R"("18446744073709551615")");
  EXPECT_EQ(bare().integer(kItem, INT64_MIN).take(), R"("-9223372036854775808")");
  EXPECT_EQ(bare().integer(kItem, -9007199254740992).take(), "-9007199254740992");
  EXPECT_EQ(bare().number(kItem, 1234567890123).take(), "1234567890123");
  EXPECT_EQ(bare().integer(kItem, -1'200'000'000'000'000).take(), "-1200000000000000");
}

TEST(Json, Bytes_AreBase64_WhenNotUtf8) {
  EXPECT_EQ(bare().bytes(kItem, "grün").take(), "\"grün\"");
  EXPECT_EQ(bare().bytes(kItem, "").take(), "\"\"");
  EXPECT_EQ(bare().bytes(kItem, "\xff\xfe").take(), R"({"base64":"//4="})");
  EXPECT_EQ(bare().label(kItem, "\xff\xfe").take(), R"({"base64":"//4="})");
}

TEST(Json, Text_IsEscaped) {
  EXPECT_EQ(bare().bytes(kItem, std::string_view("q\" b\\ n\n z\0", 11)).take(),
            R"("q\" b\\ n\n z\u0000")");
}

}  // namespace
}  // namespace coord::ctl
