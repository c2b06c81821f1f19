#include "client/coordctl/io/json.h"

#include <gtest/gtest.h>

#include "raft/base/types.h"

namespace coord::ctl {
namespace {

TEST(Json, Object_IsOneLineInInsertionOrder) {
  const Json json = Json::object({{"b", Json::number(std::uint64_t{7})},
                                  {"a", "text"},
                                  {"none", Json()},
                                  {"yes", true},
                                  {"list", Json::Array{Json::number(std::int64_t{-1}), "x"}}});
  EXPECT_EQ(json.text(), R"({"b":7,"a":"text","none":null,"yes":true,"list":[-1,"x"]})");
}

TEST(Json, Integers_AreStrings_WhenADoubleWouldRoundThem) {
  EXPECT_EQ(Json::number(std::uint64_t{9007199254740992}).text(), "9007199254740992");
  EXPECT_EQ(Json::number(std::uint64_t{9007199254740993}).text(), R"("9007199254740993")");
  EXPECT_EQ(Json::number(LeaseId::max()).text(), R"("18446744073709551615")");
  EXPECT_EQ(Json::number(INT64_MIN).text(), R"("-9223372036854775808")");
  EXPECT_EQ(Json::number(std::int64_t{-9007199254740992}).text(), "-9007199254740992");
  EXPECT_EQ(Json::number(std::uint64_t{1234567890123}).text(), "1234567890123");
  EXPECT_EQ(Json::number(std::int64_t{-1'200'000'000'000'000}).text(), "-1200000000000000");
}

TEST(Json, Bytes_AreBase64_WhenNotUtf8) {
  EXPECT_EQ(Json::bytes("grün").text(), "\"grün\"");
  EXPECT_EQ(Json::bytes("").text(), "\"\"");
  EXPECT_EQ(Json::bytes("\xff\xfe").text(), R"({"base64":"//4="})");
}

TEST(Json, Text_IsEscaped) {
  EXPECT_EQ(Json::bytes(std::string_view("q\" b\\ n\n z\0", 11)).text(),
            R"("q\" b\\ n\n z\u0000")");
}

}  // namespace
}  // namespace coord::ctl
