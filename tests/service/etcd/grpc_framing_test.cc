#include "service/etcd/grpc/grpc_framing.h"

#include <gtest/gtest.h>

#include <array>
#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include <rapidcheck/gtest.h>

namespace coord::service::etcd {
namespace {

std::string delimited(char tag, const std::string& content) {
  std::string field(1, tag);
  std::size_t size = content.size();
  for (; size >= 128; size >>= 7) field += static_cast<char>(size | 128);
  return field + static_cast<char>(size) + content;
}

std::string repeated(std::string_view text, std::size_t times) {
  std::string all;
  for (std::size_t i = 0; i < times; ++i) all += text;
  return all;
}

RC_GTEST_PROP(GrpcFraming, Messages_ArriveWhole_WhenCutAnywhere,
              (const std::vector<std::string>& values)) {
  MessageWriter writer;
  MessageReader reader;
  std::vector<std::string> received;
  const auto transfer = [&] {
    std::string taken;
    writer.take(std::min(*rc::gen::inRange<std::size_t>(1, 400), writer.size()), taken);
    reader.feed(taken);
    for (; reader.front(); reader.pop()) {
      pb::PutRequest put;
      RC_ASSERT(reader.check_front(1000).ok() && parse_request(*reader.front(), put).ok());
      received.push_back(put.key() + put.value());
    }
  };
  for (const std::string& value : values) {
    const auto cut = *rc::gen::inRange<std::size_t>(0, value.size() + 1);
    std::vector<std::string> parts;
    if (cut > 0) parts = {"", delimited('\x0a', value.substr(0, cut))};
    pb::PutRequest last;
    last.set_value(value.substr(cut));
    RC_ASSERT(writer.append(last, parts).ok());
    transfer();
  }
  while (writer.size() > 0) transfer();
  RC_ASSERT(received == values);
  RC_ASSERT(writer.held_bytes() + reader.size() == 0U);
}

// The fields of a long message are counted first, which must not change what is accepted.
RC_GTEST_PROP(GrpcFraming, Parser_AgreesWithProtobuf_WhenBytesAreDamaged, ()) {
  pb::TxnRequest txn;
  for (int i = 0; i < 40; ++i) {
    txn.add_compare()->set_mod_revision(-i);
    txn.add_success()->mutable_request_txn()->add_failure()->mutable_request_put()->set_key("key");
  }
  std::string bytes = txn.SerializeAsString();
  bytes[*rc::gen::resize(100, rc::gen::inRange<std::size_t>(0, bytes.size()))] =
      *rc::gen::arbitrary<char>();
  RC_ASSERT(parse_request(bytes, txn).ok() == txn.ParseFromString(bytes));
}

TEST(GrpcFraming, Parser_BuildsNothing_WhenThereAreTooManyFields) {
  const std::string empty_operations = repeated({"\x12\0", 2}, kRequestFieldsMax + 1);
  pb::TxnRequest txn;
  EXPECT_EQ(parse_request(empty_operations, txn), CallStatus(kTooManyOperations));
  EXPECT_EQ(parse_request(delimited('\x12', delimited('\x22', empty_operations)), txn),
            CallStatus(kTooManyOperations));
  EXPECT_EQ(txn.success_size(), 0);

  pb::WatchRequest watch;
  const std::string packed_filters = delimited('\x2a', std::string(kRequestFieldsMax, '\1'));
  EXPECT_EQ(parse_request(delimited('\x0a', packed_filters), watch), CallStatus(kRequestTooLarge));
  // In a value, the same bytes are no fields.
  pb::PutRequest put;
  EXPECT_TRUE(parse_request(delimited('\x12', empty_operations), put).ok());
}

TEST(GrpcFraming, Parser_Fails_WhenNestingIsDeep) {
  std::string bytes;
  for (int depth = 0; depth < 1000; ++depth) bytes = delimited('\x12', delimited('\x22', bytes));
  pb::TxnRequest txn;
  EXPECT_EQ(parse_request(bytes, txn).code, Code::kInternal);
}

TEST(GrpcFraming, Timeout_IsParsedInEveryUnit) {
  EXPECT_EQ(parse_timeout("2H"), std::chrono::hours(2));
  EXPECT_EQ(parse_timeout("3M"), seconds(180));
  EXPECT_EQ(parse_timeout("4S"), seconds(4));
  EXPECT_EQ(parse_timeout("0m"), milliseconds(0));
  EXPECT_EQ(parse_timeout("4999871u"), microseconds(4'999'871));
  EXPECT_EQ(parse_timeout("99999999n"), nanoseconds(99'999'999));
  EXPECT_EQ(parse_timeout("99999999H"), std::chrono::hours(10 * 365 * 24));
  for (const char* bad : {"", "S", "5", "5s", "-5S", "+5S", "1.5S", "5 S", "123456789S"}) {
    EXPECT_FALSE(parse_timeout(bad).has_value()) << bad;
  }
}

TEST(GrpcFraming, StatusText_IsAValidHeaderValue) {
  EXPECT_EQ(percent_encode(" 5% of \xc3\xa4\r\n~ "), "%205%25 of %C3%A4%0D%0A~%20");
}

TEST(GrpcFraming, Token_PrecedesAuthorization) {
  RequestHead head;
  head.add("authorization", "Bearer a");
  EXPECT_EQ(head.token, "a");
  head.add("token", "b");
  head.add("authorization", "c");
  EXPECT_EQ(head.token, "b");
}

}  // namespace
}  // namespace coord::service::etcd
