// tests/zookeeper/sasl compares the results of real rules with ZooKeeper's.
#include "service/auth/sasl/auth_to_local.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

namespace coord::service {
namespace {

// "-" stands for no short name. The member's realm is R.
std::string mapped(std::string_view rules, const std::string& name) {
  const auto parsed = parse_auth_to_local(rules);
  if (!parsed) return parsed.error().message;
  return (*parsed)({.name = name, .is_local_principal = name.ends_with("@R")}).value_or("-");
}

rc::Gen<std::string> joined(std::vector<std::string> pieces) {
  return rc::gen::map(rc::gen::container<std::vector<std::string>>(rc::gen::elementOf(pieces)),
                      [](const auto& all) { return fmt::format("{}", fmt::join(all, "")); });
}

TEST(AuthToLocal, WithoutRules_ShortensOnlyPlainLocalNames) {
  EXPECT_EQ(mapped("", "a/h@R"), "a");
  for (const char* name : {"a/h@S", "a/h/i@R", "a\\/h@R", "a\\@S@R"})
    EXPECT_EQ(mapped("", name), "-") << name;
}

TEST(AuthToLocal, FirstRuleThatApplies_Decides_EvenWithAnUnusableResult) {
  EXPECT_EQ(mapped("RULE:[1:one] RULE:[2:$2](x) RULE:[2:$2-$1] DEFAULT", "a/h@R"), "h-a");
  EXPECT_EQ(mapped("RULE:[2:$1@$0] DEFAULT", "a/h@R"), "-");
  EXPECT_EQ(mapped("RULE:[2:$1]s/.*// DEFAULT", "a/h@R"), "-");
}

TEST(AuthToLocal, UnreadableRule_IsRefusedWithItsPlace) {
  for (const auto& [rule, why] : std::vector<std::pair<std::string, std::string>>{
           {"default", "expected DEFAULT or RULE"},
           {"RULE:[1:$1", "a ] is missing"},
           {"RULE:[1:$2]", "from 0 to 1"},
           {"RULE:[1:$10]", "too high"},
           {"RULE:[1:\\$1]", "without a shell's backslash"},
           {"RULE:[1:$1](a\\\\.b)", "single backslash"},
           {"RULE:[1:$1](a", "a ) is missing"},
           {"RULE:[1:$1]((a|b))", "wrong or not supported"},
           {"RULE:[1:$1]([a-z&&[^b]])", "combines classes"},
           {"RULE:[1:$1]s/(?!a)//", "wrong or not supported"},
           {"RULE:[1:$1]s/a/b", "a / is missing"},
           {"RULE:[1:$1]s/(a)/$2/", "from 0 to 1"},
           {"RULE:[1:$1]s/a/\\/", "backslash"},
           {"RULE:[1:$1]s/a//L", "cannot change the case"},
           {"RULE:[1:$1]/L", "cannot change the case"}}) {
    EXPECT_THAT(mapped("DEFAULT\n" + rule, "a@R"),
                testing::AllOf(testing::StartsWith("rule 2, \"" + rule.substr(0, 7)),
                               testing::HasSubstr(why)));
  }
}

// An engine that backtracks would never finish these, and one that recurses would crash.
TEST(AuthToLocal, LongName_CostsNeitherTimeNorStack) {
  const std::string rules = "RULE:[1:$1](.*.*.*.*.*.*.*.*b)RULE:[1:$1]s/(a+)+b|a/c/g";
  EXPECT_EQ(mapped(rules, std::string(1000, 'a') + "@R"), std::string(1000, 'c'));
  EXPECT_EQ(mapped(rules, std::string(64 * 1024, 'a') + "@R"), "-");
}

RC_GTEST_PROP(AuthToLocal, AnyText_IsRefusedWithAPlace_OrGivesSimpleNames, ()) {
  const std::string rules = *rc::gen::resize(
      8, joined({"RULE:[1:$1]", "RULE:[2:$2@$0]", "RULE:[", "DEFAULT", "(.*)", "(", "s/a*/$0$0/",
                 "s/(a)|/$1/", "s/", "/", "g", "$", "\\", "]", " "}));
  const std::string name = *rc::gen::resize(6, joined({"a", "é", "/", "\xFF", "@", "\\"})) + "@R";
  const std::string result = mapped(rules, name);
  if (parse_auth_to_local(rules).ok()) {
    RC_ASSERT(result.find_first_of("/@") == result.npos);
  } else {
    RC_ASSERT(result.starts_with("rule "));
  }
}

RC_GTEST_PROP(AuthToLocal, Separators_ChangeNothing, ()) {
  const auto separator = joined({" ", "\t", "\r\n", ","});
  const std::string rules = *separator + "RULE:[2:$1](b{1,2})s/b/c/g" + *separator + "RULE:[1:$0]" +
                            *separator + "DEFAULT" + *separator;
  RC_ASSERT(mapped(rules, "bb/h@S") + mapped(rules, "a@S") + mapped(rules, "a/h@R") == "ccSa");
}

}  // namespace
}  // namespace coord::service
