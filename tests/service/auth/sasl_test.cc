#include "service/auth/sasl/sasl.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include "schema/identity.h"
#include "service/auth/sasl/digest_md5.h"
#include "service/auth/sasl/jaas.h"

namespace coord::service {
namespace {

using SaslPairs = std::map<std::string, std::string>;

rc::Gen<std::string> text_from(const std::string& letters) {
  return rc::gen::container<std::string>(rc::gen::elementOf(letters));
}

SaslPairs some_sasl_pairs() {
  return *rc::gen::resize(
      12, rc::gen::nonEmpty(rc::gen::container<SaslPairs>(rc::gen::nonEmpty(text_from("ab1-_.")),
                                                          text_from("an07 \t\"\\/*;,={}#'"))));
}

std::string in_sasl_quotes(const std::string& value) {
  std::string text = "\"";
  for (const char c : value) text.append(c == '"' || c == '\\' ? "\\" : "").push_back(c);
  return text + '"';
}

std::string some_jaas_file(const SaslPairs& users) {
  std::string text = "Client { m optional user_other=\"${x}\"; };";
  const auto add = [&text](std::initializer_list<std::string> words) {
    for (const std::string& word : words) {
      text += *rc::gen::element<std::string>(" ", "\n\t", "/* \";\n*/", "// user_x=\"y\n") + word;
    }
  };
  add({"Server", "{", "a.Module", "Required", "debug", "=", "true"});
  for (const auto& [name, password] : users) {
    add({"user_" + name, "=", in_sasl_quotes(password)});
    if (*rc::gen::arbitrary<bool>()) add({";", "b.Module", "sufficient"});
  }
  add({";", "}", ";"});
  return text;
}

RC_GTEST_PROP(Jaas, AnyLayout_YieldsTheUsersOfTheServer, ()) {
  const SaslPairs users = some_sasl_pairs();
  const auto parsed = parse_jaas(some_jaas_file(users));
  RC_ASSERT(parsed.ok());
  SaslPairs found;
  for (const auto& [name, password] : *parsed) found[name] = password.view();
  RC_ASSERT(found == users);
}

RC_GTEST_PROP(Jaas, HalfWrittenFile_IsRefused, ()) {
  const std::string text = some_jaas_file(some_sasl_pairs());
  RC_ASSERT(!parse_jaas(text.substr(0, *rc::gen::inRange<std::size_t>(0, text.size()))).ok());
}

RC_GTEST_PROP(Jaas, Error_NamesALine_AndQuotesNoPassword, (char damage)) {
  std::string text = some_jaas_file({{"a", "ZZ ZZ"}, {"b", "ZZZZ"}});
  text[*rc::gen::resize(100, rc::gen::inRange<std::size_t>(0, text.size()))] = damage;
  const auto parsed = parse_jaas(text);
  RC_PRE(!parsed.ok());
  RC_ASSERT(parsed.error().message.starts_with("line "));
  RC_ASSERT(parsed.error().message.find('Z') == std::string::npos);
}

TEST(Jaas, CommonMistakes_AreExplained) {
  const SaslPairs mistakes = {{"user_a=\"b\" };", "; after the last one"},
                              {"user_a=\"b\"; user_c=\"d\"; };", "expected required"},
                              {"user_a=\"b;\n};", "closing quote"},
                              {"user_a='b'; };", "double quotes"},
                              {"user_a=b#c; };", "expected an option"},
                              {"user_a=“b”; };", "typographic"},
                              {"user_a=\"\xfc\"; };", "UTF-8"},
                              {"user_a=\"${b}\"; };", "property"},
                              {"user_a=b; }; Server {", "second section"},
                              {"useKeyTab=true; };", "zookeeper-keytab"}};
  for (const auto& [end, advice] : mistakes) {
    const auto parsed = parse_jaas("Server {\nm required\n" + end);
    ASSERT_FALSE(parsed.ok()) << end;
    EXPECT_THAT(parsed.error().message, testing::ContainsRegex("^line 3: .*" + advice));
  }
}

RC_GTEST_PROP(DigestMd5, Directives_AreReadBack_UnlessRepeatedOrCut, ()) {
  const SaslPairs pairs = some_sasl_pairs();
  std::string text;
  for (const auto& [name, value] : pairs) {
    const std::string blank = *rc::gen::element<std::string>("", " ", "\r\n\t");
    text += fmt::format("{0},{0}{1}{0}={0}{2}", blank, name, in_sasl_quotes(value));
  }
  RC_ASSERT(parse_directives(text).value() == pairs);
  RC_ASSERT(!parse_directives(text + "," + pairs.begin()->first + "=x"));
  RC_ASSERT(!parse_directives(text.substr(0, text.size() - 1)));
}

// Python's hashlib computed the two hashes.
RC_GTEST_PROP(DigestMd5, ChangedResponse_IsRefused, (char damage)) {
  const auto answer = [](const std::string& response) {
    const auto users = parse_jaas("Server { m required user_ann=pw; };");
    const auto mechanism = start_digest_md5(*users, "N");
    mechanism->step("");
    return mechanism->step(response);
  };
  std::string response =
      "username=ann,cnonce=C,digest-uri=zookeeper/zk-sasl-md5,"
      "response=10f8f7cae103f309117e2c1236a46ae6";
  RC_ASSERT(answer(response).reply.value() == "rspauth=f31581fcfba8d79b51ffc9c8714701c3");
  char& place = response[*rc::gen::resize(100, rc::gen::inRange<std::size_t>(0, response.size()))];
  RC_PRE(lower_letter(place) != lower_letter(damage));
  place = damage;
  RC_ASSERT(!answer(response).status.ok());
}

RC_GTEST_PROP(Principal, Parts_MakeUpTheName, ()) {
  const std::string name = *rc::gen::resize(8, text_from("aab/@\\*"));
  const PrincipalParts parts = split_principal(name);
  RC_ASSERT(fmt::format("{}{}{}", parts.primary, parts.host, parts.realm) == name);
}

TEST(Principal, Identities_GoFromTheWholeNameToTheRealm) {
  const SaslOptions both{.remove_host = true, .remove_realm = true};
  EXPECT_THAT(sasl_identities({.name = "a/h@R", .realm = "R", .short_name = "b"}, both),
              testing::ElementsAre("sasl:a/h@R", "sasl:a/*@R", "sasl:b", "sasl:b", "sasl:*@R"));
  EXPECT_EQ(sasl_id({.name = "a/h@R", .realm = "R", .short_name = "b"}, {}), "b/h@R");
  EXPECT_EQ(sasl_id({.name = "a/h@R", .realm = "R"}, both), "a/h@R");
  // A user of the JAAS file belongs to no realm.
  EXPECT_THAT(sasl_identities({.name = "a@R"}, both), testing::Each("sasl:a@R"));
}

TEST(Principal, PatternThatMatchesNobody_IsRefused) {
  for (const char* fine :
       {"sasl:*@R", "sasl:a/*@R", "sasl:a/*", "sasl:a/h@R", "sasl:_HOST", "spiffe://a/*"}) {
    EXPECT_TRUE(validate_sasl_pattern(fine).ok()) << fine;
  }
  for (const char* dead :
       {"sasl:*", "sasl:*@", "sasl:*@*", "sasl:a@*", "sasl:a*@R", "sasl:*/h@R", "sasl:*/*@R",
        "sasl:a/*.org@R", "sasl:a/_HOST@R", "sasl:a/*/b@R", "sasl:a/*@", "sasl:@R"}) {
    EXPECT_FALSE(validate_sasl_pattern(dead).ok()) << dead;
  }
}

}  // namespace
}  // namespace coord::service
