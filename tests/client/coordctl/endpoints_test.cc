#include "client/coordctl/endpoints.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coord::ctl {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

std::vector<std::string> read(std::string_view text) {
  const Result<std::vector<std::string>> endpoints = read_endpoints(text);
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
              AllOf(HasSubstr("HTTP"), HasSubstr("write 10.0.0.1:4701")));
  EXPECT_THAT(read("https://node2").front(), HasSubstr("write node2:4701"));
}

TEST(Endpoints, InvalidEndpoint_IsRefused) {
  for (const char* text : {"", ",", "a:", ":1", "a:port", "::1:4701", "a/b"}) {
    EXPECT_FALSE(read_endpoints(text).ok()) << text;
  }
}

}  // namespace
}  // namespace coord::ctl
