// UTF-8 and JSON, on examples and on seeded random input.
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>

#include "raft/base/encoding.h"
#include "raft/base/json_writer.h"
#include "raft/base/prng.h"

namespace coord {
namespace {

std::string json_of(std::string_view text, JsonStyle escapes) {
  return JsonWriter(escapes).text(JsonWriter::kItem, text).take();
}

TEST(Utf8, EveryCodePoint_RoundTrips_ExceptSurrogatesAndThoseTooLarge) {
  for (std::uint32_t point = 0; point < 0x110100; ++point) {
    const std::string bytes = encode_utf8(point);
    const bool valid = point < 0xd800 || (point > 0xdfff && point <= 0x10ffff);
    ASSERT_EQ(is_utf8(bytes), valid) << point;
    ASSERT_EQ(decode_utf8(bytes).point, valid ? point : 0xfffd);
  }
}

TEST(JsonWriter, AnyBytes_AreWrittenAsTheLibraryDoes) {
  using Library = nlohmann::json;
  // Random bytes are seldom near a valid sequence. These are at the edges of the ranges.
  constexpr std::string_view kBytes =
      "a\"\\\b\t\n\v\f\r\x1f\x7f\x80\x8f\x90\x9f\xa0\xbf\xc1\xc2\xdf\xe0\xe1\xed\xef\xf0\xf4\xf5";
  Prng prng(47);
  for (int i = 0; i < 50'000; ++i) {
    std::string bytes(prng.below(6), ' ');
    for (char& c : bytes) c = kBytes[prng.below(kBytes.size())];
    // Plain text is tested a word at a time.
    for (int run = 0; run < i % 3; ++run)
      bytes.insert(prng.below(bytes.size() + 1), prng.below(40), 'a');
    ASSERT_EQ(json_of(bytes, {.letters = "btnfr", .ascii_only = true}),
              Library(bytes).dump(-1, ' ', true, Library::error_handler_t::replace));
    ASSERT_EQ(Library::parse(json_of(bytes, {})) == bytes, is_utf8(bytes));
    if (!is_utf8(bytes)) continue;
    const JsonStyle style{.ascii_only = i % 2 == 0};
    ASSERT_EQ(JsonWriter(style).bytes(JsonWriter::kItem, bytes).take(), json_of(bytes, style));
  }
}

TEST(JsonWriter, Escapes_AreAsChosen) {
  constexpr std::string_view kText = "\t\n\x7fé\xe2\x82";
  EXPECT_EQ(json_of(kText, {}), "\"\\u0009\\n\x7fé\\ufffd\\ufffd\"");
  EXPECT_EQ(json_of(kText, {.letters = ""}), "\"\\u0009\\u000a\x7fé\\ufffd\\ufffd\"");
}

}  // namespace
}  // namespace coord
