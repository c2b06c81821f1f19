#include "tests/bench/etcd/message.h"

#include <gtest/gtest.h>

namespace coord::bench {
namespace {

// The expected bytes are the examples in protobuf's encoding guide.
TEST(Message, Fields_AreEncodedAsProtobufDoes) {
  EXPECT_EQ(Message().add(1, 150).bytes(), "\x08\x96\x01");
  EXPECT_EQ(Message().add(2, "testing").bytes(), "\x12\x07testing");
  EXPECT_EQ(Message().add(3, Message().add(1, 150).bytes()).bytes(), "\x1a\x03\x08\x96\x01");
}

TEST(Message, Find_SkipsOtherFields) {
  const std::string message =
      Message().add(1, "header").add(2, UINT64_MAX).add(3, "").add(2, 7).bytes();
  EXPECT_EQ(Message::find(message, 1)->bytes, "header");
  EXPECT_EQ(Message::find(message, 2)->number, UINT64_MAX);
  EXPECT_EQ(Message::find(message, 3)->bytes, "");
  EXPECT_FALSE(Message::find(message, 4));
}

TEST(Message, Take_VisitsEachOfARepeatedField) {
  const std::string message = Message().add(2, "a").add(1, 7).add(2, "b").bytes();
  std::string_view rest = message;
  EXPECT_EQ(Message::take(rest, 2)->bytes, "a");
  EXPECT_EQ(Message::take(rest, 2)->bytes, "b");
  EXPECT_FALSE(Message::take(rest, 2));
}

TEST(Message, Find_InAMalformedMessage_FindsNothing) {
  EXPECT_FALSE(Message::find("\x12\x07testin", 2)) << "truncated bytes";
  EXPECT_FALSE(Message::find("\x08\x96", 1)) << "truncated varint";
  EXPECT_FALSE(Message::find(std::string(20, '\xff'), 1)) << "overlong varint";
}

}  // namespace
}  // namespace coord::bench
