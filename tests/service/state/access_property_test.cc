// Access control against a naive model that decides key by key, and across restarts.
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "raft/base/prng.h"
#include "service/state/access/access_control.h"
#include "tests/service/state/auth_commands.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

// The rules of all of a user's roles.
bool naively_allows_key(const std::vector<Rule>& rules, Right right, std::string_view key) {
  bool allowed = false;
  bool denied = false;
  for (const Rule& rule : rules) {
    if (rule.right == Right::kAdmin) return true;
    if (rule.right == right && rule.range().contains(key)) (rule.deny ? denied : allowed) = true;
  }
  if (allowed && !denied) return true;
  for (const std::string_view mirror : {kLockMirrorPrefix, kElectionMirrorPrefix}) {
    if (right != Right::kRead || !key.starts_with(mirror)) continue;
    // No lock has an empty name, so that key counts as the first name.
    const std::string_view name =
        key == mirror ? std::string_view("\0", 1) : key.substr(mirror.size());
    return naively_allows_key(rules, Right::kLock, name);
  }
  return false;
}

// Includes every key at which one of the ranges, or its mirror, begins or ends.
std::set<std::string> boundary_keys(const std::vector<Rule>& rules) {
  std::set<std::string> keys;
  const auto add = [&](std::string key) {
    keys.insert(key);
    keys.insert(key + '\0');
    while (!key.empty() && key.back() == '\xff') key.pop_back();
    if (!key.empty()) ++key.back();
    keys.insert(key);
  };
  for (const std::string_view mirror :
       {std::string_view(), kLockMirrorPrefix, kElectionMirrorPrefix}) {
    add(std::string(mirror));
    for (const Rule& rule : rules) {
      add(std::string(mirror) + rule.begin);
      add(std::string(mirror) + rule.end);
    }
  }
  keys.erase("");
  return keys;
}

std::string random_bound(Prng& prng, Right right) {
  static constexpr std::array<char, 4> kBytes = {'\0', 'a', 'b', '\xff'};
  std::string bound;
  if (right == Right::kRead && prng.chance(1, 3)) {
    bound = prng.chance(2, 3) ? kLockMirrorPrefix : kElectionMirrorPrefix;
  }
  for (std::uint64_t i = prng.below(3); i > 0; --i) bound += kBytes[prng.below(kBytes.size())];
  return bound;
}

Rule random_rule(Prng& prng) {
  Rule rule;
  rule.right = prng.chance(1, 2) ? Right::kRead : Right::kLock;
  rule.kind = static_cast<KeyRange::Kind>(prng.below(4));
  rule.begin = random_bound(prng, rule.right);
  if (rule.kind == KeyRange::Kind::kHalfOpen) rule.end = random_bound(prng, rule.right);
  rule.deny = prng.chance(1, 5);
  return rule;
}

RC_GTEST_PROP(AccessProperty, Range_IsAllowed_IfEachOfItsKeysIs, (std::uint64_t seed)) {
  Prng prng(seed);
  std::vector<Rule> all;
  std::vector<RuleIndex> indexes(prng.below(4));
  std::vector<const RuleIndex*> roles;
  for (RuleIndex& index : indexes) {
    std::vector<Rule> rules(prng.below(7));
    for (Rule& rule : rules) rule = random_rule(prng);
    index = RuleIndex(rules);
    roles.push_back(&index);
    all.insert(all.end(), rules.begin(), rules.end());
  }
  std::vector<Rule> requests(60);
  for (Rule& request : requests) request = random_rule(prng);
  std::set<std::string> keys = boundary_keys(all);
  keys.merge(boundary_keys(requests));
  for (const Rule& request : requests) {
    const bool expected = std::ranges::all_of(keys, [&](const std::string& key) {
      return !request.range().contains(key) || naively_allows_key(all, request.right, key);
    });
    RC_ASSERT(allows(roles, request.right, request.range()) == expected);
    // The model adds mirror keys to the right to read.
    const auto interval = to_interval(request.range());
    if (request.right == Right::kRead || !interval) continue;
    const bool has_any = std::ranges::any_of(keys, [&](const std::string& key) {
      return request.range().contains(key) && naively_allows_key(all, request.right, key);
    });
    RC_ASSERT(allows_any(roles, request.right, *interval) == has_any);
  }
}

constexpr std::array<const char*, 3> kRandomUsers = {"root", "ann", "bob"};
constexpr std::array<const char*, 3> kRandomRoles = {"admin", "r", "s"};

commands::CommandFill random_auth_command(Prng& prng) {
  using namespace commands;  // NOLINT: the command builders of these tests
  const std::string user = kRandomUsers[prng.below(3)];
  const std::string role = kRandomRoles[prng.chance(1, 10) ? 0 : 1 + prng.below(2)];
  const std::array<RangeFill, 4> ranges = {prefix(""), prefix("a"), single("l"), to_end("b")};
  const RuleFill rule{static_cast<Right>(prng.below(3)), ranges[prng.below(4)], prng.chance(1, 5)};
  const std::vector<CommandFill> choices = {
      prng.chance(1, 4) ? disable_auth() : enable_auth(),
      prng.chance(1, 4) ? remove_user(user) : add_user(user, "h"),
      prng.chance(1, 4) ? remove_role(role) : add_role(role),
      prng.chance(1, 4) ? revoke_role(user, role) : grant_role(user, role),
      set_password(user, "h"),
      set_rules(role, {rule}),
      set_rules(role, {rule}),
      unset_rules(role, {rule}),
      add_token("h", 1 + prng.below(200)),
      add_token("h", 1 + prng.below(200)),
      renew_token(1 + prng.below(200)),
      remove_token()};
  return choices[prng.below(choices.size())];
}

std::vector<Rule> rules_of_user(const AccessControl& access, const std::string& name) {
  std::vector<Rule> rules;
  const UserRecord* user = access.user(name);
  for (const RoleRecord& role : access.roles("").items) {
    if (user == nullptr || std::ranges::count(user->roles, role.name) == 0) continue;
    rules.insert(rules.end(), role.rules.begin(), role.rules.end());
  }
  return rules;
}

// Both machines apply the same log. One is restarted or reloaded now and then.
class TwoMachines {
 public:
  TwoMachines() {
    using namespace commands;  // NOLINT: the command builders of these tests
    for (const CommandFill& command :
         {raise_level(kAccessControlLevel), add_user("root", "h"), grant_role("root", "admin"),
          add_user("ann", "h"), add_user("bob", "h"), add_role("r"), add_role("s"),
          grant_role("ann", "r"), grant_role("bob", "s"), allow("r", Right::kWrite, prefix("a")),
          allow("r", Right::kLock), allow("s", Right::kWrite), allow("s", Right::kRead),
          as("ann", writes({grant(1, {.session = true})})), as("bob", writes({grant(2)})),
          enable_auth()}) {
      apply(command);
    }
  }

  void step(std::uint64_t seed) {
    Prng prng(seed);
    now_ms_ += prng.below(10);
    const std::string user = kRandomUsers[prng.below(3)];
    const std::string token = prng.chance(2, 3) ? "" : user + std::to_string(prng.below(2));
    State& state = straight_.state();
    if (prng.chance(1, 3)) {
      apply(commands::as(user, token, random_auth_command(prng)));
    } else {
      const auto command = commands::random_command(prng.next(), state.revision().value(),
                                                    state.position().applied.index.value());
      check_puts_of(user);
      apply(commands::as(user, token, command));
    }
    if (prng.chance(1, 4)) restarted_.restart();
    if (prng.chance(1, 8)) restarted_.become(straight_);
    compare(user);
  }

 private:
  void apply(const commands::CommandFill& command) {
    straight_.set_now(now_ms_);
    restarted_.set_now(now_ms_);
    const std::string results = show(straight_.apply(command));
    RC_ASSERT(show(restarted_.apply(command)) == results);
    RC_ASSERT(restarted_.state().position().digest == straight_.state().position().digest);
  }

  // Deletes are not checked, because the end of a lease needs no right on its keys.
  void check_puts_of(const std::string& user) {
    const AccessControl& access = straight_.state().access();
    straight_.observer().tell(
        [this, enabled = access.enabled(), rules = rules_of_user(access, user)](
            Revision, std::span<const Change> changes) {
          for (const Change& change : changes) {
            if (!enabled || change.deleted || is_reserved(change.key)) continue;
            if (!naively_allows_key(rules, Right::kWrite, change.key)) forbidden_put_ = true;
          }
        });
  }

  void compare(const std::string& user) {
    const AccessControl& access = straight_.state().access();
    const AccessControl& reloaded = restarted_.state().access();
    RC_ASSERT(!forbidden_put_);
    RC_ASSERT(reloaded.enabled() == access.enabled());
    RC_ASSERT(reloaded.token_count() == access.token_count());
    RC_ASSERT((reloaded.users("").items == access.users("").items));
    RC_ASSERT((reloaded.roles("").items == access.roles("").items));
    const auto is_admin = [&](const char* name) { return access.is_admin(name); };
    RC_ASSERT(!access.enabled() || std::ranges::any_of(kRandomUsers, is_admin));
    if (!access.enabled()) return;
    const std::vector<Rule> rules = rules_of_user(access, user);
    for (const LeaseRecord& lease : straight_.state().leases()) {
      const bool expected = access.is_admin(user) ||
                            (access.owns(user, lease) && claims_are_allowed(rules, lease.id));
      // A cached pass may miss a claim that an administrator has added since.
      RC_ASSERT(!expected || access.check_renewal({.user = user}, lease.id).ok());
      RC_ASSERT(uncached_renewal(user, lease.id) == expected);
    }
  }

  bool claims_are_allowed(const std::vector<Rule>& rules, LeaseId lease) {
    const std::array names = {commands::lock("l"), commands::lock("m"), commands::election("e")};
    return std::ranges::all_of(names, [&](const LockName& name) {
      return std::holds_alternative<NotQueued>(straight_.state().lock_standing(name, lease)) ||
             naively_allows_key(rules, Right::kLock, name.name);
    });
  }

  bool uncached_renewal(const std::string& user, LeaseId lease) {
    Machine fresh;
    fresh.become(straight_);
    return fresh.state().access().check_renewal({.user = user}, lease).ok();
  }

  Machine straight_;
  Machine restarted_;
  std::uint64_t now_ms_ = 0;
  bool forbidden_put_ = false;
};

RC_GTEST_PROP(AccessProperty, RandomLogs_ObeyTheRules_AndSurviveRestarts,
              (const std::vector<std::uint64_t>& seeds)) {
  TwoMachines machines;
  for (const std::uint64_t seed : seeds) machines.step(seed);
}

}  // namespace
}  // namespace coord::service
