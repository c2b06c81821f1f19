// The parsers, on examples and on seeded random input.
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <rapidcheck.h>
#include <rapidcheck/detail/TestListenerAdapter.h>

#include <sstream>
#include <string>
#include <vector>

#include "raft/base/encoding.h"
#include "raft/base/json_writer.h"
#include "service/http/arguments.h"
#include "service/http/routes/translate.h"
#include "service/http/wire/request.h"
#include "service/http/wire/syntax.h"
#include "service/http/wire/websocket.h"

namespace coord::service::http {
namespace {

template <class Property>
void expect_always(Property property) {
  rc::detail::TestParams params;
  params.seed = 47;
  params.maxSuccess = 300;
  rc::detail::TestListenerAdapter quiet;
  const auto result =
      rc::detail::checkTestable(property, rc::detail::TestMetadata(), params, quiet);
  if (result.template is<rc::detail::SuccessResult>()) return;
  std::ostringstream message;
  rc::detail::printResultMessage(result, message);
  ADD_FAILURE() << message.str();
}

// Random bytes seldom get past a parser's first check. These are made of its own pieces.
std::string made_of(const std::vector<std::string>& pieces, const std::string& seed) {
  std::string text;
  for (const char c : seed) text += pieces[static_cast<unsigned char>(c) % pieces.size()];
  return text;
}

unsigned status_of_head(const std::string& head) {
  Request request;
  const auto refusal = request.parse(head);
  return refusal ? refusal->status : 0;
}

std::string error_of_body(std::string_view body) {
  Arguments arguments;
  arguments.add_body(body, 20);
  arguments.bytes("value");
  const Status status = arguments.finish();
  return status.ok() ? "" : status.error().message;
}

TEST(HttpSyntax, Encodings_RoundTrip) {
  expect_always([](const std::string& bytes) {
    std::string escaped;
    for (const char c : bytes) escaped += fmt::format("%{:02X}", static_cast<unsigned char>(c));
    RC_ASSERT(percent_decode(escaped, Plus::kLiteral).value() == bytes);
    RC_ASSERT(from_base64(to_base64(bytes)).value() == bytes);
    RC_ASSERT(from_hex(to_hex(bytes)).value() == bytes);
  });
  EXPECT_EQ(percent_decode("a+b", Plus::kLiteral), "a+b");
  EXPECT_EQ(percent_decode("a+b", Plus::kSpace), "a b");
  for (const char* bad : {"%", "%4", "%zz", "a%4g"})
    EXPECT_FALSE(percent_decode(bad, Plus::kSpace));
}

TEST(HttpSyntax, Lists_IgnoreCaseAndItemsOfWeightZero) {
  EXPECT_TRUE(lists("text/html, Application/JSON; q=0.5", "application/json"));
  EXPECT_FALSE(lists("application/json;q=0.0, */*", "application/json"));
  EXPECT_FALSE(lists("application/jsonl", "application/json"));
}

TEST(HttpArguments, Bytes_AreReadAsTheyAreWritten) {
  expect_always([](const std::string& bytes) {
    Arguments arguments;
    arguments.add_body(JsonWriter().object().bytes("bytes", bytes).end_object().take(), 20);
    RC_ASSERT(arguments.bytes("bytes").value() == bytes);
  });
}

TEST(HttpArguments, Body_IsRefusedWithTheCause) {
  EXPECT_EQ(error_of_body("\xef\xbb\xbf{\"value\": \"v\"}\r\n"), "");
  EXPECT_EQ(error_of_body("{\n  \"value\": secret}"),
            "the body is not valid JSON at line 2, column 12");
  EXPECT_EQ(error_of_body(R"({"value": "a", "value": "b"})"),
            "the body repeats the field \"value\"");
  EXPECT_EQ(error_of_body(std::string(100'000, '[')), "the body is nested too deeply");
  EXPECT_EQ(error_of_body("[0,1,2,3,4,5,6,7,8,9,0,1,2,3,4,5,6,7,8,9]"),
            "the body has more than 20 values");
  EXPECT_EQ(error_of_body("[]"), "the body must be a JSON object");
  EXPECT_EQ(error_of_body(R"({"valeu": 1})"),
            R"("valeu" is not a field of this request: did you mean "value"?)");
  EXPECT_EQ(error_of_body(R"({"value": {"base64": "!"}})"), R"("value" is not valid base64)");
}

TEST(HttpRange, PrefixWithBounds_HasExactlyTheKeysThatMeetAll) {
  expect_always([](const std::string& seed) {
    const auto word = [&](std::size_t i) {
      return made_of({"", "a", "b", "\xff"}, seed.substr(std::min(2 * i, seed.size()), 2));
    };
    const std::string prefix = word(0), key = word(1) + word(2);
    const std::string from = std::min(word(3), word(4)), end = std::max(word(3), word(4));
    Arguments arguments("prefix&from=" + from + "&end=" + end);
    const Range range = read_range(arguments, prefix);
    RC_ASSERT(range.begin <= range.end);
    RC_ASSERT((key >= range.begin && key < range.end) ==
              (key.starts_with(prefix) && key >= from && key < end));
  });
}

TEST(HttpRequest, Head_IsRefused_WhenItsFramingIsAmbiguous) {
  const auto status = [](const std::string& headers) {
    return status_of_head("PUT / HTTP/1.1\r\nHost: h\r\n" + headers + "\r\n");
  };
  EXPECT_EQ(status("content-length:  3 \r\n"), 0u);
  for (const char* bad :
       {"Content-Length: 3\r\nContent-Length: 4\r\n", "Content-Length: +3\r\n",
        "Content-Length:\r\n", "Content-Length: 99999999999999999999\r\n", "Content-Length : 3\r\n",
        "A: b\r\n folded\r\n", "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n",
        "A: b\rC: d\r\n", "Host: again\r\n"}) {
    EXPECT_EQ(status(bad), 400u) << bad;
  }
  EXPECT_EQ(status("Transfer-Encoding: gzip, chunked\r\n"), 501u);
  EXPECT_EQ(status_of_head("GET / HTTP/1.1\r\n\r\n"), 400u);
  EXPECT_EQ(status_of_head("GET /a b HTTP/1.0\r\n\r\n"), 400u);
  EXPECT_EQ(status_of_head("GET / HTTP/1.0\n\n"), 0u);
  EXPECT_EQ(status_of_head("BREW / HTTP/1.0\r\n\r\n"), 501u);
}

TEST(HttpRequest, RepeatedHeaders_AreJoined_UnlessOneIsEmpty) {
  Request request;
  ASSERT_FALSE(request.parse(
      "DELETE /a?b HTTP/1.1\r\nACCEPT: a\r\nhost:\th \r\nAccept: b\nOther: x\r\naccept: c\r\n"
      "If-Match: 1\r\nIf-Match: 2\r\nIf-Match: \r\nIf-Match: 3\r\n\r\n"));
  EXPECT_TRUE(request.method() == Method::DELETE);
  EXPECT_EQ(request.host(), "h");
  EXPECT_EQ(request.header(Header::kAccept), "a, b, c");
  EXPECT_EQ(request.header(Header::kIfMatch), "");
  EXPECT_FALSE(request.header(Header::kAcceptEncoding));
  EXPECT_EQ(status_of_head("GET / HTTP/1.0\r\nA(b): c\r\n\r\n"), 400u);
  EXPECT_EQ(status_of_head("GETS / HTTP/1.0\r\n\r\n"), 501u);
}

TEST(HttpRequest, AcceptedHead_HasAHostAndOneFraming) {
  const std::vector<std::string> pieces = {"\r\nHost: h",
                                           "\r\nContent-Length: 1",
                                           "\r\nTransfer-Encoding: chunked",
                                           "\r\nA:",
                                           "\n",
                                           "\r",
                                           " ",
                                           std::string(1, '\0'),
                                           "\xff"};
  expect_always([&](const std::string& seed) {
    const std::string input = "PUT /x HTTP/1.1" + made_of(pieces, seed.substr(0, 4)) + "\r\n\r\n";
    Request request;
    if (request.parse(input.substr(0, head_size(input, 0)))) return;
    RC_ASSERT(request.host().starts_with("h"));
    RC_ASSERT(!request.is_chunked() || request.content_length() == 0u);
  });
}

TEST(HttpRequest, ChunkedBody_IsTheSame_HoweverItArrives) {
  expect_always([](const std::vector<std::string>& chunks, std::uint8_t step) {
    std::string content, wire;
    for (const std::string& chunk : chunks) {
      if (!chunk.empty()) wire += fmt::format("{:X};x=y\r\n{}\r\n", chunk.size(), chunk);
      content += chunk;
    }
    wire += "0\r\nTrailer: t\r\n\r\n";
    BodyDecoder decoder(std::nullopt);
    std::string body, input;
    for (std::size_t at = 0; at < wire.size(); at += step + 1u) {
      RC_ASSERT(!decoder.done());
      input += wire.substr(at, step + 1u);
      input.erase(0, decoder.decode(input, body).value());
    }
    RC_ASSERT(decoder.done() && input.empty() && body == content);
  });
  for (const char* bad : {"x\r\n", "1\r\nab\r\n", "1\na\r\n", "-1\r\n", "11111111111111111\r\n"}) {
    std::string body;
    EXPECT_FALSE(BodyDecoder(std::nullopt).decode(bad, body)) << bad;
  }
}

TEST(HttpWebSocket, Frames_AreConsumedOrClose_OnAnyBytes) {
  expect_always([](const std::string& seed) {
    const std::string input = made_of({"\x89\x81mask.", "\x8a\x80mask", "\x89", "\xfd", "x"}, seed);
    std::string out;
    const FramesRead read = answer_frames(input, out);
    RC_ASSERT(read.bytes <= input.size() && out.size() <= input.size() + 4);
    RC_ASSERT(input.size() - read.bytes < 131u);
  });
}

}  // namespace
}  // namespace coord::service::http
