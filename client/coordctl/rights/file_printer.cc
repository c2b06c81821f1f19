// Prints a file of rights, and the difference between two.
#include <fmt/ranges.h>

#include <algorithm>
#include <cctype>
#include <iterator>

#include "client/coordctl/io/text.h"
#include "client/coordctl/rights/file.h"
#include "raft/base/ascii.h"
#include "raft/base/encoding.h"

namespace coord::ctl {

namespace {

class RightsPrinter final {
 public:
  using Items = std::vector<std::string>;

  explicit RightsPrinter(Notation notation) : json_(notation == Notation::kJson) {}

  // Every item is in braces, and the administrators come last. So a copy that was cut short is
  // malformed or lacks administrators, and --prune refuses it.
  std::string file(const Rights& rights) const {
    Items roles;
    for (const auto& [name, rules] : rights.roles) {
      roles.push_back(block(name, rule_items(rules), "[]", "\n    - "));
    }
    Items users;
    for (const bool admins : {false, true}) {
      for (const auto& [name, user] : rights.users) {
        if (rights.is_admin(name) != admins) continue;
        std::string fields = field("roles", list(user.roles));
        if (!user.identities.empty()) fields += more("identities", list(user.identities));
        users.push_back(field(name, '{' + fields + '}'));
      }
    }
    const Items all = {block("quotas", quota_items(rights), "[]", "\n  - "),
                       block("roles", roles, "{}", "\n  "), block("users", users, "{}", "\n  ")};
    return json_ ? '{' + join(all) + '}' : fmt::format("{}", fmt::join(all, "\n"));
  }

  // The smallest parts that can change, each as the fields of a mapping.
  Names facts(const Rights& rights) const {
    Names all;
    for (const QuotaKind& kind : kQuotaKinds) {
      for (const auto& [name, value] : entry_of(rights.quotas, kind.setting)) {
        all.insert(field(kind.subject, key_text(name)) + limit(kind, value));
      }
    }
    for (const auto& [name, rules] : rights.roles) {
      const std::string& role = *all.insert(field("role", text(name))).first;
      for (const auto& [key, rule] : rules) {
        all.insert(role + more(verb(rule), text(to_string(rule.right))) + range(rule));
      }
    }
    for (const auto& [name, has] : rights.users) {
      const std::string& user = *all.insert(field("user", text(name))).first;
      for (const std::string& role : has.roles) all.insert(user + more("role", text(role)));
      for (const std::string& id : has.identities) all.insert(user + more("identity", text(id)));
    }
    return all;
  }

 private:
  Items quota_items(const Rights& rights) const {
    std::map<std::string, std::string> by_subject;
    for (const QuotaKind& kind : kQuotaKinds) {
      for (const auto& [name, value] : entry_of(rights.quotas, kind.setting)) {
        by_subject[field(kind.subject, key_text(name))] += limit(kind, value);
      }
    }
    Items items;
    for (const auto& [subject, fields] : by_subject) items.push_back('{' + subject + fields + '}');
    return items;
  }

  Items rule_items(const RuleSet& rules) const {
    std::map<std::pair<std::string_view, std::string>, std::vector<std::string_view>> groups;
    for (const auto& [key, rule] : rules) {
      groups[{verb(rule), range(rule)}].push_back(to_string(rule.right));
    }
    Items items;
    for (const auto& [group, rights] : groups) {
      items.push_back('{' + field(group.first, list(rights)) + group.second + '}');
    }
    return items;
  }

  static std::string_view verb(const AccessRule& rule) { return rule.deny ? "deny" : "allow"; }

  std::string range(const AccessRule& rule) const {
    const KeyRange& keys = rule.range;
    if (keys == KeyRange::all()) return has_range(rule.right) ? more("all", "true") : "";
    if (keys.kind() == KeyRange::Kind::kPrefix) return more("prefix", key_text(keys.begin()));
    return more(keys.kind() == KeyRange::Kind::kKey ? "key" : "from", key_text(keys.begin())) +
           (keys.end().empty() ? "" : more("to", key_text(keys.end())));
  }

  std::string limit(const QuotaKind& kind, std::uint64_t value) const {
    const char* unit = "";
    for (const char* larger : {"KiB", "MiB", "GiB"}) {
      if (json_ || kind.field != "bytes" || value == 0 || value % 1024 != 0) break;
      value /= 1024;
      unit = larger;
    }
    return more(kind.field, std::to_string(value) + unit);
  }

  // Also quotes what other readers of YAML would take for a number or a boolean.
  std::string text(std::string_view bytes) const {
    static const Names typed = {"y", "n", "yes", "no", "on", "off", "true", "false", "null"};
    const auto is_plain = [](unsigned char c) {
      return std::isalnum(c) != 0 || c == '_' || c == '-' || c == '.' || c == '/';
    };
    if (!json_ && !bytes.empty() && std::ranges::all_of(bytes, is_plain) &&
        std::isalpha(bytes.front()) != 0 && !typed.contains(lower_case(bytes))) {
      return std::string(bytes);
    }
    // In YAML, \xHH is a character rather than a byte, and U+FFFE and U+FFFF are forbidden.
    const std::string quoted = quote(bytes);
    const bool is_ascii = std::ranges::all_of(bytes, [](char c) { return c >= ' ' && c <= '~'; });
    const bool is_binary = std::min(quoted.find("\\x"), quoted.find("\xef\xbf")) != quoted.npos;
    return is_binary && !is_ascii ? encoded(bytes) : quoted;
  }
  std::string key_text(std::string_view bytes) const {
    return bytes.contains('*') ? encoded(bytes) : text(bytes);
  }
  std::string encoded(std::string_view bytes) const {
    return '{' + field("base64", quote(to_base64(bytes))) + '}';
  }

  std::string field(std::string_view name, const std::string& value) const {
    return text(name) + (json_ ? ":" : ": ") + value;
  }
  // A field after the first.
  std::string more(std::string_view name, const std::string& value) const {
    return join({"", field(name, value)});
  }
  std::string join(const Items& items) const {
    return fmt::format("{}", fmt::join(items, json_ ? "," : ", "));
  }
  std::string list(const auto& values) const {
    Items items;
    for (const auto& value : values) items.push_back(text(value));
    return '[' + join(items) + ']';
  }
  // A field that has a line for each item in YAML.
  std::string block(std::string_view name, const Items& items, const char* brackets,
                    std::string_view line) const {
    if (json_ || items.empty()) return field(name, brackets[0] + join(items) + brackets[1]);
    return fmt::format("{}:{}{}", text(name), line, fmt::join(items, line));
  }

  bool json_;
};

}  // namespace

std::string print_rights(const Rights& rights, Notation notation) {
  return RightsPrinter(notation).file(rights);
}

std::vector<std::string> print_difference(const Rights& from, const Rights& to, Notation notation) {
  const Names before = RightsPrinter(notation).facts(from);
  const Names after = RightsPrinter(notation).facts(to);
  std::vector<std::string> lines;
  std::ranges::set_symmetric_difference(before, after, std::back_inserter(lines));
  for (std::string& line : lines) {
    const bool comes = after.contains(line);
    line = notation == Notation::kJson
               ? fmt::format(R"({{"change":"{}",{}}})", comes ? "add" : "remove", line)
               : fmt::format("{} {}", comes ? '+' : '-', line);
  }
  return lines;
}

}  // namespace coord::ctl
