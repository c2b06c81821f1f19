// Reads and checks a file of rights.
#include <fmt/ranges.h>
#include <kj/encoding.h>

#include <algorithm>
#include <utility>

#include "client/coordctl/io/text.h"
#include "client/coordctl/rights/file.h"
#include "client/coordctl/rights/plan.h"
#include "raft/base/ascii.h"
#include "schema/identity.h"
#include "service/state/access/accounts.h"
#include "service/state/limits.h"

namespace coord::ctl {

namespace {

// Keeps the first error, and goes on with harmless values.
class RightsReader final {
 public:
  RightsReader(const Rights& current, const RightsOptions& options)
      : current_(current), options_(options), wanted_(current) {}

  Result<Rights> read(const YamlNode& file) {
    if (file.kind == Kind::kNothing) fail(file, "the file is empty");
    const Fields sections = fields(file, {"quotas", "roles", "users"});
    drop_unlisted(sections);
    for (const auto& quota : list(entry_of(sections, "quotas"))) read_quota(*quota);
    for (const auto& [name, rules] : pairs(entry_of(sections, "roles"))) read_role(*name, *rules);
    read_users(entry_of(sections, "users"));
    for (const auto& [setting, quotas] : wanted_.quotas) {
      check_count(entry_of(sections, "quotas"), to_setting(quotas).size(),
                  limits::kQuotaListBytesMax, "bytes in " + setting);
    }
    if (!status_) return status_.error();
    return std::move(wanted_);
  }

 private:
  using Kind = YamlNode::Kind;
  using Fields = std::map<std::string, YamlNode>;

  void drop_unlisted(const Fields& sections) {
    // Bridges are left by an interrupted run.
    std::erase_if(wanted_.roles, [this](const auto& role) {
      return options_.prune || role.first.starts_with(kBridgePrefix);
    });
    if (!options_.prune) return;
    wanted_.users.clear();
    for (auto& [setting, quotas] : wanted_.quotas) quotas.clear();
    // A file that was cut short often lacks a section.
    const auto require = [&](const std::string& name, bool is_used, std::string_view none) {
      if (!is_used || entry_of(sections, name).kind != Kind::kNothing) return;
      fail(entry_of(sections, name),
           "the file has no {0}, so --prune would remove all: if you mean that, write `{0}: {1}`",
           name, none);
    };
    require("quotas", wanted_.quotas != current_.quotas, "[]");
    require("roles", !current_.roles.empty(), "{}");
    require("users", !current_.users.empty(), "{}");
  }

  void read_quota(const YamlNode& node) {
    const Fields given = fields(node, {"prefix", "keys", "bytes", "user", "leases", "rate"});
    const std::string subject = one_of(node, given, {"prefix", "user"});
    const YamlNode& named = entry_of(given, subject);
    const std::string name = subject == "user" ? text(named) : bytes(named);
    if (subject == "user") check(named, service::validate_user_name(name));
    if (name.contains(',') || trim(name) != name || name.find_first_of("\r\n") == 0) {
      fail(named, "the prefix of a quota cannot have a comma, or white space at its ends");
    }
    if (const auto [first, added] = quota_lines_.emplace(subject + name, node.line); !added) {
      fail(node, "{} already has a quota in line {}", brief(name), first->second);
    }
    for (const QuotaKind& kind : kQuotaKinds) {
      const auto quotas = wanted_.quotas.find(kind.setting);
      const auto value = given.find(std::string(kind.field));
      if (value == given.end()) {
        if (kind.subject == subject && quotas != wanted_.quotas.end()) quotas->second.erase(name);
      } else if (kind.subject != subject) {
        fail(value->second, "`{}` limits a {}, not a {}", kind.field, kind.subject, subject);
      } else if (quotas == wanted_.quotas.end()) {
        fail(value->second,
             "the members have no common value of {}: upgrade all of them, or set it with "
             "`coordctl config set`",
             kind.setting);
      } else {
        quotas->second[name] = limit(value->second, kind);
      }
    }
  }

  std::uint64_t limit(const YamlNode& node, const QuotaKind& kind) {
    static const std::map<std::string_view, int> shifts = {
        {"", 0}, {"ki", 10}, {"kib", 10}, {"mi", 20}, {"mib", 20}, {"gi", 30}, {"gib", 30}};
    const std::string written = lower_case(text(node));
    const std::string digits = written.substr(0, written.find_first_not_of("0123456789"));
    const auto number = parse_number(digits);
    const auto unit = shifts.find(trim(written.substr(digits.size())));
    const bool has_units = kind.field == "bytes";
    if (number && unit != shifts.end() && (has_units || unit->second == 0) &&
        *number <= kind.max >> unit->second) {
      return *number << unit->second;
    }
    fail(node, "{} is not a whole number from 0 to {}{}", brief(node.text), kind.max,
         has_units ? "; the units are KiB, MiB and GiB" : "");
    return 0;
  }

  void read_role(const YamlNode& name, const YamlNode& node) {
    check(name, service::validate_role_name(name.text));
    if (name.text == service::kAdminRole) fail(name, "the role admin is built in: leave it out");
    RuleSet& rules = wanted_.roles[name.text] = {};
    for (const auto& rule : list(node)) read_rule(*rule, rules);
    check_count(name, wanted_.roles.size() + 1, limits::kRolesMax, "roles");
    if (fits_role(rules)) return;
    fail(name, "a role may have {} rules, one for each right and range, with {} bytes of ranges",
         limits::kRoleRulesMax, limits::kRoleBytesMax);
  }

  void read_rule(const YamlNode& node, RuleSet& rules) {
    const Fields given = fields(node, {"allow", "deny", "prefix", "key", "from", "to", "all"});
    const std::string verb = one_of(node, given, {"allow", "deny"});
    const std::vector<YamlNode> rights = words(entry_of(given, verb));
    if (rights.empty()) fail(node, "the rule names no right");
    for (const YamlNode& word : rights) {
      AccessRule rule{.right = right(word), .deny = verb == "deny"};
      if (has_range(rule.right)) {
        rule.range = range(node, given);
      } else if (rule.deny || given.size() > 1) {
        fail(word, "{} covers every key, so it cannot be limited or denied", to_string(rule.right));
      }
      const auto stored = rules.emplace(key_of(rule), rule).first;
      if (!stored->first.second) fail(node, "no key is in this range");
      if (stored->second.deny != rule.deny) fail(node, "the role both allows and denies this");
    }
  }

  AccessRight right(const YamlNode& word) {
    for (const AccessRight known : kAccessRights) {
      if (equals_ignoring_case(word.text, to_string(known))) return known;
    }
    fail(word, "there is no right {}: use read, write, lock, admin or backup", brief(word.text));
    return AccessRight::kRead;
  }

  KeyRange range(const YamlNode& rule, const Fields& given) {
    const std::string kind = one_of(rule, given, {"prefix", "key", "from", "all"});
    const YamlNode& value = entry_of(given, kind);
    if (given.contains("to")) {
      if (kind != "from") fail(rule, "`to` needs `from`");
      return KeyRange::between(bytes(value), bytes(given.at("to")));
    }
    if (kind == "key") return KeyRange::key(bytes(value));
    if (kind == "from") return KeyRange::from(bytes(value));
    if (kind == "prefix") {
      // As when a template's variable is unset.
      if (bytes(value).empty()) fail(value, "the prefix is empty; `all: true` means every key");
      return KeyRange::prefix(bytes(value));
    }
    if (lower_case(text(value)) != "true") fail(value, "`all` can only be true");
    return KeyRange::all();
  }

  void read_users(const YamlNode& section) {
    const auto listed = pairs(section);
    for (const auto& [name, node] : listed) wanted_.users.erase(name->text);
    for (auto& [name, user] : wanted_.users) {
      std::erase_if(user.roles, [this](const std::string& role) { return !has_role(role); });
      for (const std::string& identity : user.identities) owners_[identity] = name;
    }
    const YamlNode* caller = &section;
    for (const auto& [name, node] : listed) {
      read_user(*name, *node);
      if (name->text == options_.caller) caller = name;
    }
    if (!options_.caller.empty()) check_caller(*caller);
  }

  void read_user(const YamlNode& name, const YamlNode& node) {
    check(name, service::validate_user_name(name.text));
    const Fields given = fields(node, {"roles", "identities"});
    Rights::User& user = wanted_.users[name.text];
    for (const YamlNode& role : words(entry_of(given, "roles"))) {
      user.roles.insert(role.text);
      if (has_role(role.text)) continue;
      fail(role, "there is no role {} in the file{}", brief(role.text),
           options_.prune ? "" : " or in the cluster");
    }
    for (const YamlNode& identity : texts(entry_of(given, "identities"))) {
      check(identity, validate_identity(literal(identity)));
      user.identities.insert(identity.text);
      const std::string& owner = owners_.emplace(identity.text, name.text).first->second;
      if (owner != name.text) fail(identity, "user {} has this identity too", owner);
    }
    check_count(name, user.roles.size(), limits::kUserRolesMax, "roles of one user");
    check_count(name, user.identities.size(), kUserIdentitiesMax, "identities of one user");
    check_count(name, owners_.size(), kIdentitiesMax, "identities");
    check_count(name, wanted_.users.size(), limits::kUsersMax, "users");
  }

  void check_caller(const YamlNode& at) {
    const std::string& name = options_.caller;
    if (!wanted_.is_admin(name)) {
      fail(at,
           "you are user {}, and would no longer be an administrator: list that user with the role "
           "admin, or log in as an administrator that stays",
           name);
    }
    for (const std::string& identity : entry_of(current_.users, name).identities) {
      if (options_.caller_has_password || entry_of(owners_, identity) == name) continue;
      fail(at,
           "your own login may rest on the identity {}: keep it, log in as another administrator, "
           "or use `coordctl user unbind`",
           identity);
    }
  }

  bool has_role(const std::string& name) const {
    return name == service::kAdminRole || wanted_.roles.contains(name);
  }

  // ---- The shapes of values. Nothing counts as an empty list or mapping.

  const std::vector<std::shared_ptr<const YamlNode>>& list(const YamlNode& node) {
    if (node.kind != Kind::kList && node.kind != Kind::kNothing) {
      fail(node, "expected a list, with `- ` before each item");
    }
    return node.items;
  }

  std::vector<std::pair<const YamlNode*, const YamlNode*>> pairs(const YamlNode& node) {
    if (node.kind != Kind::kMapping && node.kind != Kind::kNothing) {
      fail(node, "expected `NAME: VALUE`, not {}", node.kind == Kind::kList ? "a list" : "text");
    }
    std::vector<std::pair<const YamlNode*, const YamlNode*>> all;
    for (std::size_t i = 1; i < node.items.size(); i += 2) {
      all.emplace_back(node.items[i - 1].get(), node.items[i].get());
    }
    return all;
  }

  Fields fields(const YamlNode& node, const Names& known) {
    Fields given;
    for (const auto& [key, value] : pairs(node)) {
      const std::string name = lower_case(key->text);
      if (name == "password") fail(*key, "passwords are set only by `coordctl user passwd`");
      if (!known.contains(name)) {
        fail(*key, "{} is unknown here; expected {}", brief(key->text), fmt::join(known, ", "));
      }
      if (!given.emplace(name, *value).second) fail(*key, "{} is given twice", name);
    }
    return given;
  }

  // Returns the one of these fields that is given.
  std::string one_of(const YamlNode& node, const Fields& given,
                     std::initializer_list<const char*> names) {
    const auto is_given = [&](const char* name) { return given.contains(name); };
    if (std::ranges::count_if(names, is_given) == 1) return *std::ranges::find_if(names, is_given);
    fail(node, "expected exactly one of {}", fmt::join(names, ", "));
    return {};
  }

  const std::string& text(const YamlNode& node) {
    if (node.kind == Kind::kNothing) fail(node, "expected one value, but it is missing or null");
    if (node.kind != Kind::kText) fail(node, "expected one value; quote text that has : # [ or {{");
    return node.text;
  }

  // Text that must match exactly. A denial of `a/, b/` would protect nothing.
  const std::string& literal(const YamlNode& node) {
    for (const char* doubtful : {",", " ", "\t", "\n", "\u00a0", "\u2018", "\u201c"}) {
      if (node.quoted || node.text.find(doubtful) == node.text.npos) continue;
      fail(node, "{} would be one value, exactly as shown: if you mean that, write it in \"...\"",
           brief(node.text));
    }
    return text(node);
  }

  // One text, or the items of a list.
  std::vector<YamlNode> texts(const YamlNode& node) {
    if (node.kind == Kind::kText) return {node};
    std::vector<YamlNode> all;
    for (const auto& item : list(node)) all.push_back(*item);
    return all;
  }

  // The same, also separated by commas as on the command line.
  std::vector<YamlNode> words(const YamlNode& node) {
    std::vector<YamlNode> all;
    for (const YamlNode& item : texts(node)) {
      for (const auto& word : split_list(text(item)))
        all.push_back({.line = item.line, .text = word});
    }
    return all;
  }

  std::string bytes(const YamlNode& node) {
    // A denial of `secrets/*` would protect nothing.
    if (node.text.find('*') != node.text.npos) {
      fail(node, "* is no wildcard: use a prefix without it, or {{base64: ...}} for a literal one");
    }
    if (node.items.empty() || node.kind != Kind::kMapping) return literal(node);
    const std::string digits = text(fields(node, {"base64"})["base64"]);
    const auto decoded = kj::decodeBase64(kj::arrayPtr(digits.data(), digits.size()));
    if (decoded.hadErrors) fail(node, "{} is not base64", brief(digits));
    return std::string(decoded.begin(), decoded.end());
  }

  void check_count(const YamlNode& at, std::size_t count, std::size_t max, std::string_view what) {
    if (count > max) fail(at, "there may be at most {} {}", max, what);
  }

  void check(const YamlNode& at, const Status& status) {
    if (!status) fail(at, "{}", status.error().message);
  }

  template <class... Args>
  void fail(const YamlNode& at, fmt::format_string<Args...> cause, Args&&... args) {
    if (!status_) return;
    status_ = make_error(ErrorCode::kInvalidArgument, "{}: {}", at.line,
                         fmt::format(cause, std::forward<Args>(args)...));
  }

  const Rights& current_;
  const RightsOptions& options_;
  Rights wanted_;
  std::map<std::string, std::string> owners_;  // the user of each identity
  std::map<std::string, std::size_t> quota_lines_;
  Status status_;
};

}  // namespace

Result<Rights> read_rights(const YamlNode& file, const Rights& current,
                           const RightsOptions& options) {
  return RightsReader(current, options).read(file);
}

}  // namespace coord::ctl
