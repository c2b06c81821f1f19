// The files that people give to coordctl: lines, passwords and import records.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <array>
#include <cstddef>
#include <cstdlib>
#include <string>
#include <vector>

#include "client/coordctl/io/console.h"
#include "client/coordctl/io/password.h"
#include "client/coordctl/io/record.h"
#include "schema/rpc/line_reader.h"

namespace coord::ctl {
namespace {

using rpc::LineReader;

using namespace std::string_literals;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

// A file whose every read() returns at most `step` bytes, as a slow pipe's may.
class SlowInput {
 public:
  SlowInput(const std::string& bytes, std::size_t step) {
    EXPECT_EQ(::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK, 0, ends_.data()), 0);
    for (std::size_t at = 0; at < bytes.size(); at += step) {
      const std::string piece = bytes.substr(at, step);
      EXPECT_GT(::write(ends_[1], piece.data(), piece.size()), 0);
    }
    ::close(ends_[1]);
  }
  ~SlowInput() { ::close(ends_[0]); }
  SlowInput(const SlowInput&) = delete;
  SlowInput& operator=(const SlowInput&) = delete;

  int file() const { return ends_[0]; }

 private:
  std::array<int, 2> ends_{};
};

// The lines, and then the error if there is one.
std::vector<std::string> read_lines(const std::string& bytes, std::size_t step = 1000) {
  const SlowInput input(bytes, step);
  LineReader reader(input.file(), 16);
  std::vector<std::string> all;
  while (true) {
    const auto line = reader.next();
    if (!line) all.push_back(std::to_string(reader.line_number()) + ": " + line.error().message);
    if (!line || !*line) return all;
    all.emplace_back(**line);
  }
}

std::string password_in(const std::string& bytes) {
  const SlowInput input(bytes, 1000);
  const Result<Secret> password = read_password(Printer(true), input.file(), "f");
  return password ? std::string(password->reveal()) : password.error().message;
}

std::string refusal_of(const std::string& line) {
  const auto record = parse_records(line);
  return record ? "accepted" : record.error().message;
}

TEST(LineReader, Lines_AreTheSame_WithAnyLineEndAndAtEverySplit) {
  const std::string text = "\u00e9\u20ac\U0001F600";
  for (const std::string& bytes : {"a\n\n" + text + "\nz\n", "a\r\n\r\n" + text + "\r\nz\r\n",
                                   "a\r\r" + text + "\rz", "\ufeffa\n\n" + text + "\nz"}) {
    for (const std::size_t step : {1, 2, 3, 5, 1000}) {
      EXPECT_THAT(read_lines(bytes, step), ElementsAre("a", "", text, "z")) << step;
    }
  }
}

TEST(LineReader, Error_NamesTheLine_WhenItIsTooLongOrInUtf16) {
  EXPECT_THAT(read_lines("a\n" + std::string(17, 'x'), 3),
              ElementsAre("a", "2: the line is longer than 16 bytes"));
  for (const std::string& bytes : {"\xff\xfez\0\n\0"s, "\xfe\xff\0z"s, "z\0\n\0"s}) {
    EXPECT_THAT(read_lines(bytes), ElementsAre(HasSubstr("1: the text is not UTF-8")));
  }
}

RC_GTEST_PROP(LineReader, Lines_DoNotDependOnTheSplit, (std::string bytes)) {
  const std::string marked = *rc::gen::element(""s, "\ufeff"s, "\r"s) + bytes.substr(0, 60);
  RC_ASSERT(read_lines(marked, 1) == read_lines(marked));
}

TEST(PasswordFile, File_IsRefused_WhenItHasNoLineOrTwo) {
  EXPECT_EQ(password_in("\r\n"), "f is empty");
  EXPECT_EQ(password_in("user\nsecret\n"),
            "f:2: there is a second line; the password must be the only one");
}

TEST(PasswordVariable, Value_IsWipedFromTheEnvironment) {
  static std::string variable;
  variable = "COORD_TEST_SECRET=hunter2";
  ::putenv(variable.data());
  EXPECT_EQ(take_secret_variable("COORD_TEST_SECRET").reveal(), "hunter2");
  EXPECT_EQ(std::getenv("COORD_TEST_SECRET"), nullptr);
  EXPECT_EQ(variable, "COORD_TEST_SECRET=" + std::string(7, '\0'));
}

RC_GTEST_PROP(ImportRecord, AnyBytes_SurviveExportAndImport,
              (const std::vector<char>& key, const std::vector<char>& value, bool ascii)) {
  Record sent{.key = {key.begin(), key.end()}, .value = {value.begin(), value.end()}};
  for (char& c : sent.value) c = ascii ? static_cast<char>(c & 0x7f) : c;
  const auto record = parse_records(
      json_object().bytes("key", sent.key).bytes("value", sent.value).end_object().take());
  RC_ASSERT(record.ok());
  RC_ASSERT(record->at(0).key == sent.key);
  RC_ASSERT(record->at(0).value == sent.value);
}

RC_GTEST_PROP(ImportRecord, Line_IsRefused_WhenCutShortOrExtended, (char extra)) {
  const std::string line = R"({"key":"a","value":{"base64":"/w=="},"lease":"7"})";
  RC_ASSERT(parse_records(line)->at(0).leased);
  RC_ASSERT(!parse_records(line.substr(0, *rc::gen::inRange<std::size_t>(0, line.size()))).ok());
  RC_ASSERT(!parse_records(line + extra + "x").ok());
}

TEST(ImportRecord, Array_HasOneEncoding_WhicheverKeyShowsIt) {
  for (const std::string mark : {R"("flags":0)", R"("namespace":"x")"}) {
    const auto records =
        parse_records(R"([{"key":"a","value":"MQ=="},{"key":"b","value":"Mg==",)" + mark + "}]");
    ASSERT_TRUE(records.ok()) << records.error().message;
    EXPECT_EQ(records->at(0).value + records->at(1).value, "12");
  }
  EXPECT_THAT(refusal_of(R"([{"key":"a","value":"x y"},{"key":"b","flags":0,"value":""}])"),
              HasSubstr("item 1: \"value\" is not valid base64"));
  EXPECT_THAT(refusal_of(R"([{"key":"a","value":"MTIz\nNA==\n"}])"), HasSubstr("--base64 values"));
  EXPECT_EQ(refusal_of(R"([{"key":"a","value":"blue"},{"key":"b","value":"red"}])"), "accepted");
  EXPECT_EQ(refusal_of(R"([{"key":"a","value":""}])"), "accepted");
}

TEST(ImportRecord, Response_MayLackSomeValues_OrHaveNoKeys) {
  EXPECT_EQ(refusal_of(R"({"kvs":[{"key":"YQ==","mod_revision":2},)"
                       R"({"key":"Yg==","mod_revision":2,"value":"MQ=="}],"other":[1]})"),
            "accepted");
  for (const char* empty : {"[]", R"({"header":{}})", R"({"kvs":null})", R"({"kvs":[]})"}) {
    EXPECT_EQ(refusal_of(empty), "accepted") << empty;
  }
}

TEST(ImportRecord, Json_IsRefused_WhenDeepOrWide) {
  for (const std::string start : {"", R"({"kvs":)", R"({"header":)", R"({"key":"a","lease":)"}) {
    EXPECT_THAT(refusal_of(start + std::string(100'000, '[')), HasSubstr("16 levels deep"));
  }
  std::string wide = R"({"header":[)";
  for (int i = 0; i < 10'000; ++i) wide += "{},";
  EXPECT_THAT(refusal_of(wide + "{}]}"), HasSubstr("too many fields"));
  EXPECT_THAT(refusal_of("[0]"), HasSubstr("item 1: a key must be a JSON object"));
  EXPECT_THAT(refusal_of("[[]]"), HasSubstr("item 1: a key must be a JSON object"));
  EXPECT_THAT(refusal_of(R"({"kvs":[{"mod_revision":2}]})"), HasSubstr("\"key\" is missing"));
}

TEST(ImportRecord, Refusal_NamesTheCause) {
  EXPECT_THAT(refusal_of(R"({"key":"a"})"), HasSubstr("\"value\" is missing"));
  EXPECT_THAT(refusal_of(R"({"key":"a","value":5})"), HasSubstr("not a JSON number"));
  EXPECT_THAT(refusal_of(R"({"key":"a","value":{"x":1}})"), HasSubstr("not a JSON object"));
  EXPECT_THAT(refusal_of(R"({"key":"a","value":1e999})"), HasSubstr("out of range"));
  EXPECT_THAT(refusal_of(R"({"key":"a","value":"","ttl":5})"), HasSubstr("unknown field \"ttl\""));
  EXPECT_THAT(refusal_of(R"({"key":"a","value":{"base64":"a b!"}})"), HasSubstr("base64"));
  EXPECT_THAT(refusal_of("{\"key\":\"caf\xe9\",\"value\":\"\"}"), HasSubstr("not UTF-8"));
  EXPECT_THAT(refusal_of(R"([{"key":"a","flags":0,"value":"b"}])"), HasSubstr("item 1: \"value\""));
  for (const char* reshaped : {R"({"create_revision":2,"key":"YQ==","value":"MQ=="})",
                               R"({"key":"YQ==","value":"MQ==","mod_revision":2})",
                               R"([{"key":"YQ==","lease":7,"value":"MQ=="}])"}) {
    EXPECT_THAT(refusal_of(reshaped), HasSubstr("etcd's keys"));
  }
  EXPECT_EQ(refusal_of(R"({"create_revision":2,"key":"mode","value":"blue"})"), "accepted");
  EXPECT_THAT(refusal_of("{"), HasSubstr("jq -c ."));
  EXPECT_THAT(refusal_of("{'key':'a'}"), HasSubstr("at byte 2"));
  EXPECT_THAT(refusal_of(R"({"key":"a","value":"b"})" + "\0x"s), HasSubstr("invalid JSON"));
}

}  // namespace
}  // namespace coord::ctl
