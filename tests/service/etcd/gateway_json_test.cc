// JsonReader and JsonPrinter, by example and against libprotobuf's JSON.
#include <gmock/gmock.h>
#include <google/protobuf/util/json_util.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <cstdint>
#include <nlohmann/json.hpp>
#include <string>
#include <string_view>

#include "service/etcd/gateway/gateway_printer.h"
#include "service/etcd/gateway/gateway_reader.h"
#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

// Returns the reader's error.
std::string read_json_into(Message& message, std::string_view json, std::size_t piece) {
  JsonReader reader(message);
  while (!json.empty() && !reader.done() && !reader.failed()) {
    json.remove_prefix(reader.feed(json.substr(0, piece)));
  }
  reader.finish();
  return reader.error();
}

// The message in protobuf's text format, or the error. The size of the pieces must not matter.
template <class Request>
std::string from_json(std::string_view json) {
  Request whole, in_bytes;
  const std::string error = read_json_into(whole, json, json.size());
  EXPECT_EQ(read_json_into(in_bytes, json, 1), error);
  if (!error.empty()) return error;
  EXPECT_EQ(whole.SerializeAsString(), in_bytes.SerializeAsString());
  return whole.ShortDebugString();
}

std::string print_json(const Message& message, std::size_t slice) {
  JsonPrinter printer(message);
  std::string text;
  while (!printer.done()) printer.print(text, slice);
  return text;
}

std::string json_of_libprotobuf(const Message& message, bool declared_names) {
  google::protobuf::util::JsonPrintOptions options;
  options.preserve_proto_field_names = declared_names;
  options.add_whitespace = options.always_print_enums_as_ints = !declared_names;
  std::string text;
  EXPECT_TRUE(google::protobuf::util::MessageToJsonString(message, &text, options).ok());
  return text;
}

void fill_at_random(Message& message, int depth) {
  using Field = google::protobuf::FieldDescriptor;
  const auto& fields = *message.GetReflection();
  for (int i = 0; i < message.GetDescriptor()->field_count(); ++i) {
    const Field* field = message.GetDescriptor()->field(i);
    const bool many = field->is_repeated();
    for (int count = *rc::gen::resize(100, rc::gen::inRange(0, many ? 3 : 2)); count > 0; --count) {
      if (field->type() == Field::TYPE_MESSAGE) {
        if (depth == 0) break;
        fill_at_random(
            many ? *fields.AddMessage(&message, field) : *fields.MutableMessage(&message, field),
            depth - 1);
      } else if (field->cpp_type() == Field::CPPTYPE_STRING) {
        const std::string text = field->type() == Field::TYPE_BYTES
                                     ? *rc::gen::arbitrary<std::string>()
                                     : *rc::gen::element<std::string>("", "a\"\\/\n", "é€😀");
        many ? fields.AddString(&message, field, text) : fields.SetString(&message, field, text);
      } else if (field->type() == Field::TYPE_ENUM) {
        const int value = *rc::gen::element(0, 1, 2, 7, -1);
        many ? fields.AddEnumValue(&message, field, value)
             : fields.SetEnumValue(&message, field, value);
      } else if (field->type() == Field::TYPE_INT64) {
        fields.SetInt64(&message, field, *rc::gen::arbitrary<std::int64_t>());
      } else if (field->type() == Field::TYPE_UINT64) {
        fields.SetUInt64(&message, field, *rc::gen::arbitrary<std::uint64_t>());
      } else if (field->type() == Field::TYPE_UINT32) {
        fields.SetUInt32(&message, field, *rc::gen::arbitrary<std::uint32_t>());
      } else {
        fields.SetBool(&message, field, true);
      }
    }
  }
}

template <class Request>
void check_reader_against_libprotobuf() {
  Request request, read;
  fill_at_random(request, 3);
  const std::string json = json_of_libprotobuf(request, *rc::gen::arbitrary<bool>());
  RC_ASSERT(read_json_into(read, json, *rc::gen::inRange<std::size_t>(1, 50)) == "");
  RC_ASSERT(read.SerializeAsString() == request.SerializeAsString());
}

template <class Response>
void check_printer_against_libprotobuf() {
  Response response;
  fill_at_random(response, 4);
  RC_ASSERT(print_json(response, *rc::gen::inRange<std::size_t>(1, 50)) ==
            json_of_libprotobuf(response, true));
}

RC_GTEST_PROP(GatewayJson, Reader_ReadsWhatLibprotobufPrints, ()) {
  check_reader_against_libprotobuf<pb::TxnRequest>();
  check_reader_against_libprotobuf<pb::WatchRequest>();
  check_reader_against_libprotobuf<pb::MemberUpdateRequest>();
}

RC_GTEST_PROP(GatewayJson, Printer_PrintsAsLibprotobufDoes, ()) {
  check_printer_against_libprotobuf<pb::TxnResponse>();
  check_printer_against_libprotobuf<pb::WatchResponse>();
  check_printer_against_libprotobuf<pb::TimeToLiveResponse>();
  check_printer_against_libprotobuf<pb::MembersResponse>();
  check_printer_against_libprotobuf<pb::HashResponse>();
}

RC_GTEST_PROP(GatewayJson, Reader_AcceptsExactlyValidJson_WhenTextIsMutated, ()) {
  for (int round = 0; round < 20; ++round) {
    std::string text = R"({"a":[10,-0.5e+3,{},[[]],true],"b" : {"c":null,"d":"x\n\\y"}})";
    const std::size_t at = *rc::gen::resize(100, rc::gen::inRange<std::size_t>(1, text.size()));
    const char c = *rc::gen::elementOf(std::string("{}[]:,\"\\-+.0eE1tn \n"));
    text.replace(at, *rc::gen::element(0u, 1u), *rc::gen::element(0u, 1u), c);
    pb::Empty message;
    JsonReader reader(message);
    const std::size_t used = reader.feed(text);
    const bool accepted = reader.done() && text.find_first_not_of(" \n", used) == text.npos;
    RC_LOG() << text;
    RC_ASSERT(accepted == nlohmann::json::accept(text));
  }
}

TEST(GatewayJson, Reader_AcceptsWhatClientsSend) {
  const auto range = from_json<pb::RangeRequest>;
  EXPECT_EQ(range(R"({"key":"YQ==","rangeEnd":"Yg","limit":"-3","revision":9007199254740993})"),
            R"(key: "a" range_end: "b" limit: -3 revision: 9007199254740993)");
  for (const std::string key : {R"("+/8=")", R"("-_8")", R"("\u002B\/\r\n8=\n")", "[251, 255]"}) {
    EXPECT_EQ(range(R"({"key":)" + key + "}"), R"(key: "\373\377")") << key;
  }
  EXPECT_EQ(range(R"({"sort_order":"DESCEND","sortTarget":3,"keys_only":true,"limit":null})"),
            "sort_order: DESCEND sort_target: MOD keys_only: true");
  EXPECT_EQ(range("\xef\xbb\xbf{\r\n\"retry\": {\"key\": [\"?\", 1.5]}, \"Key\": 1\r\n}"), "");
  EXPECT_EQ(range(R"({"limit":1,"limit":2})"), "limit: 2");
  EXPECT_EQ(range("null"), "");
  EXPECT_EQ(from_json<pb::Compare>(R"({"createRevision":0})"), "create_revision: 0");

  pb::NameRef user;
  EXPECT_EQ(read_json_into(user, R"({"na\u006de":"\u00e9\u20AC\ud83d\ude00\t"})", 1), "");
  EXPECT_EQ(user.name(), "é€😀\t");
}

TEST(GatewayJson, Reader_NamesTheFieldAndTheLine_WhenAValueIsWrong) {
  const auto range = from_json<pb::RangeRequest>;
  EXPECT_EQ(range("{\n\"sort_order\":\n\"descend\"}"),
            "sort_order cannot be \"descend\" (line 3 of the message)");
  for (const std::string limit :
       {"1.0", "1e1", "\"\"", "true", "{}", "[1]", "9223372036854775808"}) {
    EXPECT_THAT(range("{\"limit\":" + limit + "}"), HasSubstr("limit must be a 64-bit")) << limit;
  }
  for (const std::string key :
       {"\"a b\"", "\"Y\"", "\"YQ==YQ==\"", "\"=\"", "7", "[256]", "[[]]"}) {
    EXPECT_THAT(range("{\"key\":" + key + "}"), HasSubstr("key must be a string in base64")) << key;
  }
  EXPECT_THAT(range(R"({"keys_only":"true"})"), HasSubstr("true or false"));
  for (const char* json : {"[]", "1", "\"a\""}) EXPECT_THAT(range(json), HasSubstr("JSON object"));
  EXPECT_THAT(range(R"({"key":"YQ==")"), HasSubstr("incomplete"));
  for (const std::string success : {"{}", "[null]", "[[]]", "[1]"}) {
    EXPECT_THAT(from_json<pb::TxnRequest>("{\"success\":" + success + "}"), HasSubstr("an array"));
  }
  EXPECT_THAT(from_json<pb::MemberRef>(R"({"ID":-1})"), HasSubstr("ID must be"));
  for (const std::string text : {"secret\xff", "secret\\ud83d", "secret\\ude00", "secret\\x"}) {
    const std::string error = from_json<pb::PasswordRequest>(R"({"password":")" + text + "\"}");
    EXPECT_THAT(error, HasSubstr("line 1"));
    EXPECT_THAT(error, Not(HasSubstr("secret")));
  }
}

TEST(GatewayJson, Reader_Fails_WhenAMessageIsTooDeepOrHasTooManyItems) {
  const auto nested = [](std::size_t arrays) {
    return "{\"x\":" + std::string(arrays, '[') + std::string(arrays, ']') + "}";
  };
  EXPECT_EQ(from_json<pb::Empty>(nested(JsonReader::kDepthMax - 1)), "");
  EXPECT_THAT(from_json<pb::Empty>(nested(JsonReader::kDepthMax)), HasSubstr("nested too deeply"));
  std::string many = R"({"compare":[)";
  for (std::size_t i = 0; i < JsonReader::kItemsMax; ++i) many += "{},";
  EXPECT_THAT(from_json<pb::TxnRequest>(many + "{}]}"), HasSubstr("more than 16384 items"));
  EXPECT_THAT(from_json<pb::Empty>("{\"" + std::string(100'000, 'a')), HasSubstr("too long"));
}

TEST(GatewayJson, Printer_PutsPartsAmongTheFieldsOfTheLastMessage) {
  const auto joined = [](const std::string& last) {
    const auto part = [](const char* text) {
      return parse<pb::RangeResponse>(text).SerializeAsString();
    };
    JsonPrinter printer(parse<pb::RangeResponse>(last),
                        {part("kvs { version: 1 } kvs {}"), "", part("kvs { version: 2 }")});
    std::string text;
    while (!printer.done()) printer.print(text, 1);
    return text;
  };
  EXPECT_EQ(joined("header { revision: 9 } kvs { version: 3 } count: 4"),
            R"({"header":{"revision":"9"},"kvs":[{"version":"1"},{},{"version":"2"},)"
            R"({"version":"3"}],"count":"4"})");
  EXPECT_EQ(joined(""), R"({"kvs":[{"version":"1"},{},{"version":"2"}]})");
}

TEST(GatewayJson, Printer_StopsWithinALargeValue) {
  pb::RangeResponse response;
  response.add_kvs()->set_value(std::string(100'000, 'v'));
  JsonPrinter printer(response);
  std::string text;
  printer.print(text, 1000);
  EXPECT_LT(text.size(), 1010u);
  EXPECT_FALSE(printer.done());
}

}  // namespace
}  // namespace coord::service::etcd
