#include "service/settings/settings_file.h"

#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <string>
#include <utility>
#include <vector>

namespace coord::service {
namespace {

using Strings = std::vector<std::string>;

std::vector<FileSetting> parsed(const std::string& text) {
  const auto settings = parse_settings(text);
  EXPECT_TRUE(settings.ok()) << text << "\n" << settings.error().message;
  return settings ? *settings : std::vector<FileSetting>();
}

// The values of the only setting in `text`.
Strings values_in(const std::string& text) {
  const auto settings = parsed(text);
  EXPECT_EQ(settings.size(), 1u) << text;
  return settings.empty() ? Strings() : settings.front().values;
}

TEST(SettingsFile, Line_IsParsedInEverySyntax) {
  for (const std::string line :
       {"name = n1", "name=n1", "\tname\t=\tn1  ", "name: n1", "name = \"n1\"", "name = 'n1'",
        "\"name\" = \"n1\"", "name = n1 # the first", "name = n1\t; the first", "name = 'n1'#x",
        "name = [n1]", "name = [ \"n1\", ] # one", "name:\n  - n1", "---\nname: n1",
        "[coordd]\nname = n1", "# name = n2\n\n;name = n3\n [ Coordd ] # here\nname = n1\n\n",
        "\xEF\xBB\xBFname = n1", "name\xC2\xA0=\xC2\xA0n1"}) {
    const auto settings = parsed(line);
    ASSERT_EQ(settings.size(), 1u) << line;
    EXPECT_EQ(settings.front().name, "name") << line;
    EXPECT_EQ(settings.front().values, Strings{"n1"}) << line;
  }
}

TEST(SettingsFile, Value_ExcludesQuotesAndComments) {
  EXPECT_EQ(values_in("d = /srv/my data"), Strings{"/srv/my data"});
  EXPECT_EQ(values_in("d = /srv/my data  # the disk"), Strings{"/srv/my data"});
  EXPECT_EQ(values_in("d = \"d1 # the disk\""), Strings{"d1 # the disk"});
  EXPECT_EQ(values_in("d = ' d1; d2 ' ; two"), Strings{" d1; d2 "});
  EXPECT_EQ(values_in("d = /o'neil"), Strings{"/o'neil"});
  EXPECT_EQ(values_in("d = \"C:\\data\""), Strings{"C:\\data"});
  EXPECT_EQ(values_in("d = a=b:c"), Strings{"a=b:c"});
  EXPECT_EQ(values_in("d ="), Strings{""});
  EXPECT_EQ(values_in("d = # nothing"), Strings{""});
  EXPECT_EQ(values_in("d = \"\""), Strings{""});
  EXPECT_EQ(values_in("d = []"), Strings{""});
  EXPECT_EQ(values_in("a = [::1]:4701"), Strings{"[::1]:4701"});
}

TEST(SettingsFile, List_MaySpanSeveralLines) {
  EXPECT_EQ(values_in("m = a=h:1,b=h:2"), Strings{"a=h:1,b=h:2"});
  EXPECT_EQ(values_in("m = a=h:1, b=h:2 # two"), Strings{"a=h:1, b=h:2"});
  const Strings two = {"a=h:1", "b=h:2"};
  for (const char* text :
       {"m = [\"a=h:1\", \"b=h:2\"]", "m = [a=h:1,b=h:2]",
        "m = [\n  \"a=h:1\", # one\n\n  'b=h:2',\n]", "m = [\"a=h:1\", \\\n\"b=h:2\"]",
        "m = \"a=h:1\", \"b=h:2\"", "m = \"a=h:1\",\n    \"b=h:2\"", "m = a=h:1,\nb=h:2",
        "m = a=h:1, # one\n  # a=h:3,\n\n  b=h:2", "m = a=h:1, \\\n b=h:2", "m = a=h:1 \\\n b=h:2",
        "m:\n  - a=h:1\n  - \"b=h:2\""}) {
    EXPECT_EQ(values_in(text), two) << text;
  }
  EXPECT_EQ(values_in("m = [a=[::1]:1, b=[::2]:2]"), (Strings{"a=[::1]:1", "b=[::2]:2"}));
  EXPECT_EQ(values_in("m = [[::1]:1, [::2]:2]"), (Strings{"[::1]:1", "[::2]:2"}));
}

TEST(SettingsFile, LineNumbers_AreRightForEveryLineEnding) {
  for (const std::string end : {"\n", "\r\n", "\r"}) {
    const auto settings =
        parsed("# one" + end + "a = 1" + end + "b = [" + end + "2]" + end + end + "c = 3");
    ASSERT_EQ(settings.size(), 3u);
    EXPECT_EQ(settings[0], (FileSetting{"a", {"1"}, 2}));
    EXPECT_EQ(settings[1], (FileSetting{"b", {"2"}, 3}));
    EXPECT_EQ(settings[2], (FileSetting{"c", {"3"}, 6}));
  }
}

TEST(SettingsFile, Empty_HasNoSettings) {
  for (const char* text : {"", "\n", "\n\n", "# nothing", "\xEF\xBB\xBF", "[coordd]", "  \r\n"}) {
    EXPECT_TRUE(parsed(text).empty()) << text;
  }
}

TEST(SettingsFile, AmbiguousLine_IsRejectedWithLineAndCause) {
  for (const auto& [text, reason] : std::initializer_list<std::pair<const char*, const char*>>{
           {"a = 1\nname n1", "2: expected NAME = VALUE, not \"name n1\""},
           {"name == n1", "1: expected NAME = VALUE"},
           {"name := n1", "1: expected NAME = VALUE"},
           {"name => n1", "1: expected NAME = VALUE"},
           {"{ \"name\" }", "1: expected NAME = VALUE"},
           {"- n1", "1: expected NAME = VALUE"},
           {"d = d1#2", "1: put quotes around the value if the # belongs to it"},
           {"d = d1;", "1: put quotes around the value if the ; belongs to it"},
           {"d = /srv/\"my data\"", "1: put the quotes around the whole value"},
           {"d = \xE2\x80\x9Cmy data\xE2\x80\x9D", "1: put the quotes around the whole value"},
           {"\nd = \"d1", "2: the closing quote is missing"},
           {"d = \"a\"b", "1: unexpected text after the closing quote"},
           {"d = \"a\\\"b\"", "1: unexpected text after the closing quote"},
           {"m = [a\n,b", "1: the list has no closing ]"},
           {"m = [\"a\" \"b\"]", "1: expected a comma or ]"},
           {"m = [a] b", "1: unexpected text after the ]"},
           {"m = a,\n", "nothing follows"},
           {"m = a,\n# b", "nothing follows"},
           {"m = a \\", "nothing follows"},
           {"[coord.server]\nname = n1", "1: the only section is [coordd]"},
           {"[coordd", "1: the only section is [coordd]"},
           {"[coordd] name = n1", "1: the only section is [coordd]"},
           {"a = 1\nb = \x01", "2: there is a control character"},
           {"\xFF\xFEn\0a\0", "control character"},
       }) {
    // The last case contains NUL bytes.
    const std::string whole = text[0] == '\xFF' ? std::string(text, 6) : std::string(text);
    const auto settings = parse_settings(whole);
    ASSERT_FALSE(settings.ok()) << text;
    EXPECT_NE(settings.error().message.find(reason), std::string::npos)
        << text << ": " << settings.error().message;
  }
}

// Spaces, one kind of quote, comment characters, brackets and separators.
rc::Gen<std::string> any_value() {
  return rc::gen::container<std::string>(
      rc::gen::elementOf(std::string("ab1 #;=:,[]\\/-.'~$\xC3\xA9")));
}

RC_GTEST_PROP(SettingsFile, Values_RoundTrip, ()) {
  const auto values = *rc::gen::container<Strings>(any_value());
  const std::string end = *rc::gen::element<std::string>("\n", "\r\n", "\r");
  std::string text = *rc::gen::element<std::string>("", "\xEF\xBB\xBF", "# first" + end);
  for (const std::string& value : values) {
    text +=
        "x = " + to_file_value(value) + *rc::gen::element<std::string>("", " ", "  # why") + end;
  }
  const auto settings = parse_settings(text);
  RC_ASSERT(settings.ok());
  RC_ASSERT(settings->size() == values.size());
  for (std::size_t i = 0; i < values.size(); ++i) {
    RC_ASSERT((*settings)[i].values == Strings{values[i]});
  }
}

RC_GTEST_PROP(SettingsFile, AnyText_IsParsedOrRejectedWithALineNumber, ()) {
  const auto text = *rc::gen::container<std::string>(
      rc::gen::elementOf(std::string("ab  ==::\n\n\n\r[]\"'#;,\\-\t")));
  const auto settings = parse_settings(text);
  if (settings.ok()) {
    for (const FileSetting& setting : *settings) RC_ASSERT(!setting.values.empty());
  } else {
    RC_ASSERT(std::stoi(settings.error().message) >= 1);
  }
}

}  // namespace
}  // namespace coord::service
