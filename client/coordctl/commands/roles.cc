// The commands role add, remove, list, allow, deny and unset.
#include <fmt/format.h>

#include <algorithm>
#include <cctype>
#include <utility>
#include <vector>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/users.h"
#include "client/coordctl/io/text.h"
#include "client/coordctl/rights/rights.h"
#include "raft/base/ascii.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

using RuleChange = RuleArguments::Change;

std::string range_text(const KeyRange& range) {
  switch (range.kind()) {
    case KeyRange::Kind::kKey:
      return "key " + quote(range.begin());
    case KeyRange::Kind::kPrefix:
      return range.begin().empty() ? "all" : "prefix " + quote(range.begin());
    case KeyRange::Kind::kBetween:
      return fmt::format("from {} to {}", quote(range.begin()), quote(range.end()));
    case KeyRange::Kind::kFrom:
      return "from " + quote(range.begin());
  }
  return {};
}

std::string rule_line(const std::string& role, const AccessRule& rule) {
  return fmt::format("{}\t{}\t{}\t{}", escape(role), rule.deny ? "deny" : "allow",
                     to_string(rule.right), has_range(rule.right) ? range_text(rule.range) : "all");
}

Result<std::vector<AccessRight>> parse_rights(const std::string& list) {
  std::vector<AccessRight> rights;
  for (const std::string& name : split_list(lower_case(list))) {
    const auto found = std::find_if(kAccessRights.begin(), kAccessRights.end(),
                                    [&](AccessRight right) { return to_string(right) == name; });
    if (found == kAccessRights.end()) {
      return make_error(ErrorCode::kInvalidArgument,
                        "there is no right {}: RIGHTS is read, write, lock, a list such as "
                        "read,write, admin, or backup",
                        brief(name));
    }
    if (!std::ranges::contains(rights, *found)) rights.push_back(*found);
  }
  if (rights.empty()) return make_error(ErrorCode::kInvalidArgument, "RIGHTS is empty");
  return rights;
}

// Refuses what probably covers other keys than the administrator thinks.
Result<KeyRange> range_of_rule(const RuleArguments& arguments) {
  if (arguments.all) return KeyRange::all();
  const std::string& key = arguments.key;
  if (key.empty()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "PREFIX is missing or empty; --all means every key");
  }
  if (arguments.single) return KeyRange::key(key);
  if (arguments.to_end) return KeyRange::from(key);
  if (!arguments.to.empty()) {
    if (key < arguments.to) return KeyRange::between(key, arguments.to);
    return make_error(ErrorCode::kInvalidArgument, "--to {} is not after {}", brief(arguments.to),
                      brief(key));
  }
  if (arguments.prefix || arguments.change == RuleChange::kUnset) return KeyRange::prefix(key);
  if (key.contains('*')) {
    return make_error(ErrorCode::kInvalidArgument,
                      "* has no meaning in a key: name the prefix without it, or pass --all; "
                      "--prefix takes it literally");
  }
  const auto last = static_cast<unsigned char>(key.back());
  if (arguments.change == RuleChange::kAllow && (std::isalnum(last) != 0 || last >= 0x80)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the prefix {} would also cover {}: write {}, or pass --key for this one "
                      "name, or --prefix if you mean it",
                      brief(key), brief(key + "2"), shell_word(key + '/'));
  }
  return KeyRange::prefix(key);
}

Result<std::vector<AccessRule>> rules_of(const RuleArguments& arguments) {
  const Result<std::vector<AccessRight>> rights = parse_rights(arguments.rights);
  if (!rights) return rights.error();
  const bool deny = arguments.change == RuleChange::kDeny;
  if (const auto whole = std::ranges::find_if_not(*rights, has_range); whole != rights->end()) {
    if (deny || rights->size() > 1 || !arguments.key.empty()) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{0} covers every key, so it cannot be limited, denied or combined: "
                        "coordctl role allow|unset ROLE {0}",
                        to_string(*whole));
    }
    return std::vector<AccessRule>{{.right = *whole}};
  }
  const Result<KeyRange> range = range_of_rule(arguments);
  if (!range) return range.error();
  std::vector<AccessRule> rules;
  for (const AccessRight right : *rights) {
    rules.push_back({.right = right, .range = *range, .deny = deny});
  }
  return rules;
}

const AccessRule* find_rule(const RoleInfo& role, const AccessRule& wanted) {
  const auto found =
      std::find_if(role.rules.begin(), role.rules.end(), [&](const AccessRule& rule) {
        return rule.right == wanted.right && (!has_range(rule.right) || rule.range == wanted.range);
      });
  return found == role.rules.end() ? nullptr : &*found;
}

}  // namespace

Result<RoleInfo> find_role(Client& client, const std::string& name) {
  Result<std::vector<RoleInfo>> roles = client.role_list();
  if (!roles) return roles.error();
  std::vector<std::string> names;
  for (RoleInfo& role : *roles) {
    if (role.name == name) return std::move(role);
    names.push_back(role.name);
  }
  const std::string meant = name == "root" ? "admin" : nearest(name, names);
  return make_error(ErrorCode::kRoleNotFound, "there is no role {}: {}", brief(name),
                    meant.empty() ? "coordctl role add creates one"
                                  : fmt::format("did you mean {}?", escape(meant)));
}

void note_lifted_denials(const Printer& out, const RoleInfo& role, const std::string& users) {
  const auto first = std::ranges::find_if(role.rules, &AccessRule::deny);
  if (first == role.rules.end()) return;
  const auto others = std::ranges::count_if(role.rules, &AccessRule::deny) - 1;
  out.note(fmt::format("{} may have gained rights from other roles: {} denied {} on {}{}", users,
                       brief(role.name), to_string(first->right), range_text(first->range),
                       others == 0 ? "" : fmt::format(", and {} more", others)));
}

std::vector<std::string> lines_of(const RoleInfo& role) {
  std::vector<std::string> lines;
  if (role.rules.empty()) lines.push_back(escape(role.name));
  for (const AccessRule& rule : role.rules) lines.push_back(rule_line(role.name, rule));
  return lines;
}

ExitCode role_add(Context& context, const NameArguments& arguments) {
  const std::string& name = arguments.name;
  const Result<AuthChanged> changed = context.client().add_role(name);
  if (arguments.ensure && !changed && changed.error().code == ErrorCode::kRoleExists) {
    const Result<RoleInfo> role = find_role(context.client(), name);
    if (!role) return context.out().fail(role.error());
    std::string text =
        fmt::format("the role exists, with {}", role->rules.empty() ? "no rules" : "the rules");
    for (const AccessRule& rule : role->rules) text += '\n' + rule_line(name, rule);
    return report_unchanged(
        context.out(),
        json_done("unchanged").bytes("role", name).objects("rules", role->rules, write_rule), text);
  }
  return report_auth_change(context.out(), changed, json_done("added").bytes("role", name),
                            "added role " + escape(name));
}

ExitCode role_remove(Context& context, const NameArguments& arguments) {
  const auto& [name, ensure, gain] = arguments;
  const Result<RoleInfo> role = find_role(context.client(), name);
  if (!role && role.error().code != ErrorCode::kRoleNotFound)
    return context.out().fail(role.error());
  const Result<AuthChanged> changed = context.client().remove_role(name, {}, gain);
  if (!changed)
    return fail_unless_gone(context.out(), changed.error(), ensure,
                            json_done("unchanged").bytes("role", name));
  const ExitCode code =
      report_auth_change(context.out(), changed, json_done("removed").bytes("role", name),
                         "removed role " + escape(name));
  if (code == ExitCode::kOk && role && gain == Gain::kAllow)
    note_lifted_denials(context.out(), *role, "its users");
  return code;
}

ExitCode role_list(Context& context) {
  const Printer& out = context.out();
  const Result<std::vector<RoleInfo>> roles = context.client().role_list();
  if (!roles) return out.fail(roles.error());
  for (const RoleInfo& role : *roles) {
    if (out.json()) {
      out.object(role, write_role);
      continue;
    }
    for (const std::string& line : lines_of(role)) out.line(line);
  }
  return ExitCode::kOk;
}

ExitCode role_change(Context& context, const RuleArguments& arguments) {
  const Printer& out = context.out();
  Result<std::vector<AccessRule>> rules = rules_of(arguments);
  if (!rules) return out.usage(rules.error().message);
  const Result<RoleInfo> role = find_role(context.client(), arguments.role);
  const JsonWriter subject = json_done("unchanged").bytes("role", arguments.role);
  if (!role) return fail_unless_gone(out, role.error(), arguments.ensure, subject);
  if (arguments.ensure) {
    std::erase_if(*rules,
                  [&](const AccessRule& rule) { return find_rule(*role, rule) == nullptr; });
    if (rules->empty())
      return report_unchanged(out, subject, "the role has no rule for exactly these keys");
  }
  const bool unset = arguments.change == RuleChange::kUnset;
  std::vector<std::string> lines;
  bool flips = false;
  for (AccessRule& rule : *rules) {
    const AccessRule* const old = find_rule(*role, rule);
    // The cluster would report success, and the administrator would believe the right to be gone.
    if (unset && old == nullptr) {
      return out.fail(
          ExitCode::kNotFound, "notFound",
          fmt::format("the role {} has no rule for {} on {}; see coordctl role list",
                      brief(role->name), to_string(rule.right), range_text(rule.range)));
    }
    if (unset) rule.deny = old->deny;
    flips = flips || (old != nullptr && old->deny != rule.deny);
    lines.push_back(rule_line(role->name, rule) + (unset ? "\tremoved" : ""));
  }
  const ExitCode code = report_auth_change(out,
                                           unset ? context.client().unset_rules(role->name, *rules)
                                                 : context.client().set_rules(role->name, *rules),
                                           json_done(unset ? "unset" : "set")
                                               .bytes("role", role->name)
                                               .objects("rules", *rules, write_rule),
                                           fmt::format("{}", fmt::join(lines, "\n")));
  if (code == ExitCode::kOk && flips) out.note("this replaced the opposite rule for the same keys");
  if (code == ExitCode::kOk && arguments.change == RuleChange::kDeny) {
    out.note(
        "a request for a range that includes any of this is refused as a whole, such as ls, du "
        "or watch --prefix of a shorter prefix");
  }
  return code;
}

}  // namespace coord::ctl
