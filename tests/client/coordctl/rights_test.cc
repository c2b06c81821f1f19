// The file of rights and the plan that applies it, without a cluster.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <algorithm>
#include <random>
#include <string>
#include <vector>

#include "client/coordctl/rights/file.h"
#include "client/coordctl/rights/plan.h"
#include "service/state/limits.h"

namespace coord::ctl {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

Rights no_rights() {
  Rights rights;
  for (const QuotaKind& kind : kQuotaKinds) rights.quotas[kind.setting];
  return rights;
}

Result<Rights> applied(const std::string& text, const Rights& current = no_rights(),
                       const RightsOptions& options = {}) {
  const Result<YamlNode> file = parse_yaml(text);
  return file ? read_rights(*file, current, options) : file.error();
}

std::string fault(const auto& result) {
  return result ? "none" : result.error().message;
}

// `pattern` for each number from `first` on.
std::string repeated(const std::string& pattern, int count, int first = 0) {
  std::string text;
  for (int i = first; i < first + count; ++i) text += fmt::format(fmt::runtime(pattern), i);
  return text;
}

const std::string kTeam = R"(quotas:
  - {prefix: a/, keys: 5, bytes: 10MiB}
  - {user: ann, leases: 0, rate: 7}
roles:
  team:
    - {allow: [read, write], prefix: a/}
    - {deny: [write], key: a/x}
users:
  ann: {roles: [team], identities: ["https://issuer#ann"]}
  root: {roles: [admin], identities: ["urn:root"]})";

TEST(RightsFile, OtherSpellings_MeanTheSame) {
  const std::string other =
      "---\r\nUsers: # all\r\n  'root': {roles: admin, identities: 'urn:root'}\r\n  ann:\r\n"
      "    roles:\tteam\r\n    identities:\r\n    - https://issuer#ann\r\nroles:\r\n  team:\r\n"
      "  - allow: Read, WRITE\r\n    prefix: &p a/\r\n  - {deny: write, key: {base64: YS94}}\r\n"
      "quotas: [{prefix: *p, keys: '5', bytes: 10 Mi}, {user: ann, rate: 7, leases: 0}]\r\n---\r\n";
  for (const std::string& text :
       {kTeam, other, "\xef\xbb\xbf" + other, "\xef\xbb\xbf" + std::string(kTeam)}) {
    EXPECT_EQ(print_rights(*applied(text), Notation::kYaml), kTeam);
  }
  EXPECT_THAT(parse_yaml({"\xff\xfe{\0}\0", 6}).error().message,
              HasSubstr("save the file as UTF-8"));
}

TEST(RightsFile, Null_IsNothing_ExceptAsAName) {
  EXPECT_EQ(*applied("{quotas: null, roles: {null: ~}, users: {a: NULL, b: {roles: null}}}"),
            *applied("{roles: {'null': []}, users: {a: {}, b: {}}}"));
}

TEST(RightsFile, Faults_AreNamedWithTheirLine) {
  const std::string rule = "roles:\n  r:\n    - ";
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"", "1: the file is empty"},
      {"# nothing\n", "1: the file is empty"},
      {"users:\n\tbob:", "2: found character that cannot start any token; indent with spaces"},
      {"users:\n  b\xe4r: {}", "2: invalid trailing UTF-8"},
      {"users:\n  bob:\n  bob:", "3: \"bob\" is already in line 2"},
      {"users:\n---\nroles:", "3: a second document"},
      {"users: &a\n  bob: *a", "2: the alias"},
      {std::string(100'000, '['), "1: the nesting"},
      {"a: &a [x]\nb: [" + repeated("&a [*a, *a, {}],", 60) + "]", "2: the content is too large"},
      {"users:\n  - bob", "2: expected `NAME: VALUE`"},
      {"users:\n  bob:\n    role: team", "3: \"role\" is unknown"},
      {"users:\n  bob: {password: x}", "2: passwords"},
      {"users:\n  b b:", "2: \"b b\" is not a valid user name"},
      {"users:\n  bob:\n    roles:\n    - team\n    - tema", "5: there is no role \"tema\""},
      {"users:\n  bob: {identities: bob}", "2: \"bob\" is not a valid identity"},
      {"users:\n  bob: {identities: 'urn:root'}", "2: user root has this identity too"},
      {"users:\n  b: {identities: [" + repeated("'urn:{}',", 65) + "]}",
       "2: there may be at most 64"},
      {"roles: {" + repeated("r{},", 65) + "}\nusers: {b: {roles: [" + repeated("r{},", 65) + "]}}",
       "2: there may be at most 64 roles"},
      {"users:\n" + repeated("  u{}:\n", 9999), "10000: there may be at most 10000 users"},
      {"roles:\n" + repeated("  r{}:\n", 9999), "10000: there may be at most 10000 roles"},
      {"roles:\n  admin: []", "2: the role admin is built in"},
      {"roles:\n  r: [" + repeated("{{allow: read, key: k{}}},", 1001) + "]", "2: a role may have"},
      {rule + "{allow: read}", "3: expected exactly one of prefix"},
      {rule + "{allow: read, deny: write, all: true}", "3: expected exactly one of allow"},
      {rule + "{allow: raed, all: true}", "3: there is no right"},
      {rule + "{allow: read, all: false}", "3: `all` can only"},
      {rule + "{allow: read, prefix: ''}", "3: the prefix is empty"},
      {rule + "{allow: read, prefix: }", "3: expected one value"},
      {rule + "{deny: read, prefix: a/*}", "3: * is no wildcard"},
      {rule + "{deny: read, key: a/*}", "3: * is no wildcard"},
      {rule + "{deny: read, prefix: null}", "3: expected one value, but it is missing or null"},
      {rule + "deny: read\n      prefix: a/, b/", R"(4: "a/, b/" would be one value)"},
      {rule + "deny: read\n      prefix: >\n        a/\n", R"(4: "a/\n" would be one value)"},
      {rule + "{deny: read, prefix: “a/”}", R"(3: "“a/”" would be one value)"},
      {"users:\n  bob:\n    identities: urn:a,urn:b", R"(3: "urn:a,urn:b" would be one value)"},
      {rule + "{allow: read, from: b, to: a}", "3: no key"},
      {rule + "{allow: read, key: ''}", "3: no key"},
      {rule + "{allow: admin, prefix: a/}", "3: admin covers every key"},
      {rule + "{deny: read, prefix: a}\n    - {allow: read, from: a, to: b}", "4: the role both"},
      {"quotas:\n- {prefix: a, bytes: 10MB}", "2: \"10MB\" is not a whole number"},
      {"quotas:\n- {prefix: a, bytes: 17179869184GiB}", "2: \"17179869184GiB\" is not"},
      {"quotas:\n- {user: a, rate: 100000001}", "2: \"100000001\" is not"},
      {"quotas:\n- {user: a, keys: 1}", "2: `keys` limits a prefix"},
      {"quotas:\n- {prefix: 'a=1,b', keys: 1}", "2: the prefix of a quota"},
      {"quotas:\n- {prefix: a, keys: 1}\n- {prefix: a, bytes: 1}", "3: \"a\" already has a quota"},
      {"quotas:\n- {keys: 1, prefix: " + std::string(1 << 20, 'a') + "}",
       "2: there may be at most"}};
  for (const auto& [text, message] : cases) {
    EXPECT_THAT(fault(applied(text, *applied(kTeam))), StartsWith(message)) << text.substr(0, 80);
  }
}

TEST(RightsFile, CallerKeepsItsLogin_ThoughAnotherAdministratorWouldRemain) {
  const Rights team = *applied(kTeam);
  EXPECT_THAT(fault(applied("users:\n  ann: {roles: admin}\n  root:", team, {.caller = "root"})),
              StartsWith("3: you are user root"));
  const std::string unbound = "users: {root: {roles: admin}}";
  EXPECT_THAT(fault(applied(unbound, team, {.caller = "root"})), HasSubstr("urn:root"));
  EXPECT_EQ(fault(applied(unbound, team, {.caller = "root", .caller_has_password = true})), "none");
}

TEST(RightsFile, Prune_RefusesEveryTruncatedExport_AndAMissingSection) {
  const Rights team = *applied(kTeam);
  const RightsOptions prune{.prune = true, .caller = "root"};
  for (std::size_t size = 0; size <= kTeam.size(); ++size) {
    EXPECT_EQ(applied(kTeam.substr(0, size), team, prune).ok(), size == kTeam.size()) << size;
  }
  EXPECT_THAT(fault(applied(kTeam.substr(kTeam.find("roles:")), team, prune)),
              HasSubstr("`quotas: []`"));
}

TEST(RightsFile, LeftBridge_GoesWithoutPrune) {
  const Rights left =
      *applied("{roles: {_apply.1: [], r: []}, users: {u: {roles: [_apply.1, r]}}}");
  EXPECT_EQ(*applied("{}", left), *applied("{roles: {r: []}, users: {u: {roles: r}}}"));
}

rc::Gen<std::string> awkward_text() {
  const auto piece = rc::gen::element<std::string>(
      "a", "no", "null", "~", "007", "*", "\\", "\\x", "\"", "'", ": ", " #", "{", "]", "\n", "\t",
      "- ", "&a ", "é", "\xff", "\xc2\x85", "\xe2\x80\xa8", "\xef\xbb\xbf", "\xef\xbf\xbf",
      std::string(1, '\0'));
  return rc::gen::nonEmpty(rc::gen::oneOf(rc::gen::arbitrary<std::string>(), piece,
                                          rc::gen::apply(std::plus<std::string>(), piece, piece)));
}

RC_GTEST_PROP(RightsFile, Export_ReadsBackUnchanged, ()) {
  Rights rights = no_rights();
  for (const std::string name : {"no", "null", "007", "1e3", "a@b+c", "_apply.1", "base64"}) {
    const std::string key = *awkward_text();
    const AccessRule rule{
        .right = *rc::gen::element(AccessRight::kRead, AccessRight::kLock),
        .range = *rc::gen::element(KeyRange::key(key), KeyRange::prefix(key), KeyRange::from(key),
                                   KeyRange::between("", key + 'z'), KeyRange::all()),
        .deny = *rc::gen::arbitrary<bool>()};
    rights.roles[name][key_of(rule)] = rule;
    rights.users[name] = {{name}, {"a#\"\\x, {" + name}};
    rights.quotas["max-user-rate"][name] = 1;
    if (key.find(',') != key.npos) continue;
    rights.quotas["max-prefix-bytes"]['=' + key + '/'] = std::uint64_t{1}
                                                         << *rc::gen::inRange(0, 63);
  }
  for (const auto& entry : rights.quotas)
    RC_ASSERT(*to_quota_list(to_setting(entry.second)) == entry.second);
  for (const Notation notation : {Notation::kYaml, Notation::kJson}) {
    const Result<Rights> read = applied(print_rights(rights, notation));
    RC_ASSERT(fault(read) == "none");
    RC_ASSERT(*read == rights);
  }
}

RC_GTEST_PROP(RightsFile, DamagedFile_IsRefusedWithALine_OrReadsBack, ()) {
  for (int round = 0; round < 20; ++round) {
    std::string text = kTeam;
    const auto at = *rc::gen::resize(100, rc::gen::inRange<std::size_t>(0, text.size()));
    const auto size = *rc::gen::inRange<std::size_t>(0, 9);
    const Result<Rights> read = applied(text.replace(at, size, *awkward_text()));
    if (read) RC_ASSERT(*applied(print_rights(*read, Notation::kYaml)) == *read);
    if (!read) RC_ASSERT(std::stoi(fault(read)) > 0);
  }
}

// ---- Plans, against a naive model of the cluster

bool covers(const KeyRange& range, const std::string& key) {
  return range.kind() == KeyRange::Kind::kPrefix ? key.starts_with(range.begin())
                                                 : key == range.begin();
}

// A bit for each of some accesses. `who` is a user or an identity.
unsigned accesses(const Rights& rights, const std::string& who) {
  static const std::string keys[] = {"a", "aa", "ab", "b", "c"};
  unsigned allowed = 0;
  unsigned denied = 0;
  for (const auto& [name, user] : rights.users) {
    if (name != who && !user.identities.contains(who)) continue;
    for (const std::string& role : user.roles) {
      for (const auto& [key, rule] : rights.rules_of(role)) {
        if (rule.right == AccessRight::kAdmin) return ~0u;
        for (unsigned i = 0; i < std::size(keys); ++i) {
          const unsigned bit = 1u << (5 * static_cast<unsigned>(rule.right) + i);
          if (covers(rule.range, keys[i])) (rule.deny ? denied : allowed) |= bit;
        }
      }
    }
  }
  return allowed & ~denied;
}

// False if the cluster would refuse the step, or it has no effect.
bool take(Rights& rights, Stage stage, const PlanStep& step) {
  switch (stage) {
    case Stage::kRemoveIdentity:
      return rights.users.at(step.user).identities.erase(step.identity) == 1;
    case Stage::kRemoveUser:
      return rights.users.erase(step.user) == 1;
    case Stage::kAddUser:
      return rights.users.try_emplace(step.user).second;
    case Stage::kAddRole:
      return rights.roles.try_emplace(step.role).second;
    case Stage::kFillRole:
    case Stage::kSetRules:
      for (const AccessRule& rule : step.rules) rights.roles.at(step.role)[key_of(rule)] = rule;
      return rights.roles.at(step.role).size() <= limits::kRoleRulesMax;
    case Stage::kUnsetEarly:
    case Stage::kUnsetRules:
      for (const AccessRule& rule : step.rules) rights.roles.at(step.role).erase(key_of(rule));
      return true;
    case Stage::kGrantEarly:
    case Stage::kGrantLate:
      return (step.role == "admin" || rights.roles.contains(step.role)) &&
             rights.users.at(step.user).roles.size() < limits::kUserRolesMax &&
             rights.users.at(step.user).roles.insert(step.role).second;
    case Stage::kRevokeEarly:
    case Stage::kRevokeLate:
      return rights.users.at(step.user).roles.erase(step.role) == 1;
    case Stage::kRemoveRole:
      for (auto& [name, user] : rights.users) user.roles.erase(step.role);
      return rights.roles.erase(step.role) == 1;
    case Stage::kAddIdentity:
      break;
  }
  for (const auto& [name, user] : rights.users) {
    if (user.identities.contains(step.identity)) return false;
  }
  return rights.users.at(step.user).identities.insert(step.identity).second;
}

// Runs each stage in a random order, and sometimes starts again as after an interruption.
std::string violation(const Rights& from, const Rights& to, std::mt19937& random, bool interrupts) {
  Rights now = from;
  for (Plan plan = *make_plan(now, to, ""); !plan.empty();) {
    auto& [stage, steps] = *plan.begin();
    std::swap(steps[random() % steps.size()], steps.back());
    if (!take(now, stage, steps.back())) return "a step is refused";
    steps.pop_back();
    if (steps.empty()) plan.erase(plan.begin());
    for (const std::string who : {"u", "v", "urn:1", "urn:2"}) {
      const unsigned before = accesses(from, who);
      const unsigned after = accesses(to, who);
      if ((accesses(now, who) & ~(before | after)) != 0) return who + " gains a right";
      const auto has = [&](const Rights& in) {
        return entry_of(in.users, "u").identities.contains(who);
      };
      if (has(from) == has(to) && (before & after & ~accesses(now, who)) != 0)
        return who + " loses a right";
    }
    if (interrupts && random() % 16 == 0) plan = *make_plan(now, to, "");
  }
  return now == to && make_plan(now, to, "")->empty() ? "" : "the end differs";
}

// Keeps some parts of `like`.
Rights random_rights(std::mt19937& random, const Rights& like, bool denials) {
  const auto one_in = [&](unsigned count) { return random() % count == 0; };
  Rights rights;
  for (const std::string name : {"p", "q", "r"}) {
    if (one_in(5)) continue;
    RuleSet& rules = rights.roles[name] = one_in(3) ? RuleSet() : like.rules_of(name);
    while (one_in(2) || (rules.empty() && !one_in(8))) {
      AccessRule rule{.range = KeyRange::prefix(std::array{"", "a", "aa", "ab", "b"}[random() % 5]),
                      .deny = denials && one_in(3)};
      if (one_in(12)) rule = {.right = one_in(2) ? AccessRight::kAdmin : AccessRight::kBackup};
      rules[key_of(rule)] = rule;
    }
  }
  for (const std::string name : {"u", "v"}) {
    if (one_in(6)) continue;
    Names& roles = rights.users[name].roles;
    for (const auto& [role, rules] : rights.roles) {
      if (!one_in(3)) roles.insert(role);
    }
    if (one_in(10)) roles.insert("admin");
  }
  for (const std::string identity : {"urn:1", "urn:2"}) {
    const auto user = rights.users.find(one_in(2) ? "u" : "v");
    if (user != rights.users.end() && !one_in(4)) user->second.identities.insert(identity);
  }
  return rights;
}

RC_GTEST_PROP(RightsPlan, AfterEveryStep_RightsLieBetweenThoseOfBothAndOfEitherState, ()) {
  std::mt19937 random(*rc::gen::resize(100, rc::gen::noShrink(rc::gen::arbitrary<unsigned>())));
  for (int round = 0; round < 50; ++round) {
    const Rights from = random_rights(random, {}, round % 4 != 0);
    const Rights to = random_rights(random, from, round % 4 != 0);
    const std::string found = violation(from, to, random, /*interrupts=*/true);
    if (found.empty()) continue;
    RC_FAIL(found + '\n' + print_rights(from, Notation::kYaml) + '\n' +
            print_rights(to, Notation::kYaml));
  }
}

TEST(RightsPlan, FullRoleOrUser_StaysWithinTheLimits) {
  std::mt19937 random(1);
  const auto full_role = [](const std::string& range, int first) {
    return *applied("users: {u: {roles: r}}\nroles: {r: [{allow: read, " + range + "}," +
                    repeated("{{allow: read, key: k{}}},", 999, first) + "]}");
  };
  EXPECT_EQ(violation(full_role("key: a", 0), full_role("prefix: a", 500), random, false), "");
  const auto full_user = [](int count, int first, const std::string& verb) {
    return *applied("users: {u: {roles: [" + repeated("r{},", count, first) + "]}}\nroles: {" +
                    repeated("r{}: [{{" + verb + ": read, key: a}}],", count, first) + "}");
  };
  EXPECT_EQ(violation(full_user(63, 0, "allow"), full_user(63, 63, "allow"), random, false), "");
  EXPECT_EQ(violation(full_user(64, 0, "allow"), full_user(64, 9, "allow"), random, false), "");
  EXPECT_THAT(fault(make_plan(full_user(64, 0, "deny"), full_user(64, 9, "deny"), "")),
              HasSubstr("no room"));
  EXPECT_THAT(fault(make_plan(full_user(64, 0, "allow"), full_user(64, 9, "allow"), "u")),
              HasSubstr("no room"));
}

}  // namespace
}  // namespace coord::ctl
