// JAAS files, responses of DIGEST-MD5, and principals.
#include "schema/identity.h"
#include "service/auth/sasl/digest_md5.h"
#include "tests/fuzz/parsers.h"

namespace coord::fuzz {

namespace {

constexpr char kJaasFile[] = R"(/* a */ Client { m optional x="${y}"; };
Server { a.B required user_ann=pw // b
  "user_b c" = "\374\n\"\\"; };)";
constexpr char kMd5Proof[] = "10f8f7cae103f309117e2c1236a46ae6";

bool accepts_jaas(std::string_view input) {
  const auto users = service::parse_jaas(input);
  CHECK(users ? !users->empty() : users.error().message.starts_with("line "));
  return users.ok();
}

bool accepts_md5_response(std::string_view input) {
  static const auto users = service::parse_jaas(kJaasFile);
  const auto mechanism = service::start_digest_md5(*users, "N");
  mechanism->step("");
  const service::SaslStep step = mechanism->step(input);
  if (!step.status.ok()) return false;
  CHECK(step.is_last && users->contains(step.name));
  return true;
}

bool accepts_principal(std::string_view input) {
  const std::string pattern = on_any_host(input);
  CHECK_EQ(split_principal(pattern).primary, split_principal(input).primary);
  CHECK_EQ(split_principal(pattern).realm, split_principal(input).realm);
  return pattern != input;
}

std::vector<Parser> sasl_parsers() {
  const std::string start =
      R"(username="a\nn", cnonce=C,digest-uri="zookeeper/zk-sasl-md5",response=)";
  return {{accepts_jaas, {kJaasFile}},
          {accepts_md5_response, {start + kMd5Proof}},
          {accepts_principal, {"hbase/host@EXAMPLE.ORG"}}};
}

}  // namespace

const Target sasl_target = target_of<sasl_parsers>();

}  // namespace coord::fuzz
