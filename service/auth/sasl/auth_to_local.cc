#include "service/auth/sasl/auth_to_local.h"

#include <re2/re2.h>

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "schema/identity.h"
#include "schema/limits.h"

namespace coord::service {

namespace {

// Newer versions of RE2 do not convert it from std::string_view.
re2::StringPiece piece(std::string_view text) {
  return {text.data(), text.size()};
}
using Fields = std::vector<re2::StringPiece>;

// Text with references to numbered fields.
struct Template {
  struct Piece {
    std::string text;
    std::size_t field = 0;  // follows the text
  };
  std::vector<Piece> pieces = {};
  std::string tail = {};

  std::string fill(const Fields& fields) const {
    std::string out;
    for (const auto& [text, field] : pieces)
      out.append(text).append(fields[field].begin(), fields[field].end());
    return out + tail;
  }
};

struct Rule {
  bool is_default = false;
  std::size_t components = 0;
  Template format = {};
  std::shared_ptr<const RE2> filter = {};  // these two may be null
  std::shared_ptr<const RE2> from = {};
  Template to = {};
  bool replaces_all = false;
};

// --- Reading -------------------------------------------------------------------------------------

Error unreadable(std::string_view why) {
  return make_error(ErrorCode::kInvalidArgument, "{}", why);
}

bool skip(std::string_view& text, std::string_view word) {
  const bool is_there = text.starts_with(word);
  if (is_there) text.remove_prefix(word.size());
  return is_there;
}

bool starts_with_digit(std::string_view text) {
  return !text.empty() && text.front() >= '0' && text.front() <= '9';
}

// Takes the text before `end`, and skips `end`. As in ZooKeeper, nothing escapes that character.
Result<std::string_view> take_until(std::string_view& text, char end) {
  const std::size_t size = text.find(end);
  if (size == text.npos) return make_error(ErrorCode::kInvalidArgument, "a {} is missing", end);
  return std::exchange(text, text.substr(size + 1)).substr(0, size);
}

// Java reads digits for as long as they name a group: with one group, $12 is $1 and then "2".
Result<std::size_t> take_field(std::string_view& text, std::size_t last) {
  std::optional<std::size_t> field;
  for (; starts_with_digit(text); text.remove_prefix(1)) {
    const std::size_t longer = field.value_or(0) * 10 + static_cast<std::size_t>(text[0] - '0');
    if (longer > last) break;
    field = longer;
  }
  if (field) return *field;
  return make_error(ErrorCode::kInvalidArgument, "a $ needs a number from 0 to {} there", last);
}

enum class Part { kFormat, kReplacement };

Result<Template> read_template(std::string_view text, Part part, std::size_t last_field) {
  Template out;
  while (!text.empty()) {
    if (skip(text, "$")) {
      const Result<std::size_t> field = take_field(text, last_field);
      if (!field) return field.error();
      if (part == Part::kFormat && starts_with_digit(text)) return unreadable("a $N is too high");
      out.pieces.push_back({std::exchange(out.tail, {}), *field});
      continue;
    }
    if (part == Part::kReplacement && skip(text, "\\") && text.empty())
      return unreadable("the replacement ends with a backslash");
    out.tail += text.front();
    text.remove_prefix(1);
  }
  return out;
}

// Java takes [ and && within a class for a union and an intersection, but RE2 for characters.
bool combines_classes(std::string_view pattern) {
  for (bool in_class = false; !pattern.empty(); pattern.remove_prefix(1)) {
    if (skip(pattern, "\\")) {
      if (pattern.empty()) break;
    } else if (in_class && (pattern.starts_with('[') || pattern.starts_with("&&"))) {
      return true;
    } else {
      in_class = pattern.starts_with('[') || (in_class && !pattern.starts_with(']'));
    }
  }
  return false;
}

Result<std::shared_ptr<const RE2>> take_pattern(std::string_view& text, char end) {
  const Result<std::string_view> source = take_until(text, end);
  if (!source) return source.error();
  // No name with a backslash reaches the rules, so this would silently match nothing.
  if (source->find("\\\\") != source->npos)
    return unreadable("write a single backslash where zoo.cfg or a shell needs two");
  auto pattern = std::make_shared<const RE2>(std::string(*source), RE2::Quiet);
  if (pattern->ok() && !combines_classes(*source)) return pattern;
  return make_error(ErrorCode::kInvalidArgument,
                    "the regular expression {} is wrong or not supported: {}", printable(*source),
                    pattern->ok() ? "it combines classes" : printable(pattern->error()));
}

Status take_substitution(std::string_view& text, Rule& rule) {
  const auto from = take_pattern(text, '/');
  if (!from) return from.error();
  rule.from = *from;
  const Result<std::string_view> written = take_until(text, '/');
  if (!written) return written.error();
  const auto groups = static_cast<std::size_t>(rule.from->NumberOfCapturingGroups());
  const Result<Template> to = read_template(*written, Part::kReplacement, groups);
  if (!to) return to.error();
  rule.to = *to;
  rule.replaces_all = skip(text, "g");
  return {};
}

Result<Rule> take_rule(std::string_view& text) {
  if (skip(text, "DEFAULT")) return Rule{.is_default = true};
  if (!skip(text, "RULE:[") || !starts_with_digit(text) || !text.substr(1).starts_with(':'))
    return unreadable("expected DEFAULT or RULE:[N:FORMAT]");
  Rule rule{.components = static_cast<std::size_t>(text.front() - '0')};
  text.remove_prefix(2);
  const Result<std::string_view> written = take_until(text, ']');
  if (!written) return written.error();
  if (written->find('\\') != written->npos)
    return unreadable("write $ without a shell's backslash");
  const Result<Template> format = read_template(*written, Part::kFormat, rule.components);
  if (!format) return format.error();
  rule.format = *format;
  if (skip(text, "(")) {
    const auto filter = take_pattern(text, ')');
    if (!filter) return filter.error();
    rule.filter = *filter;
  }
  if (skip(text, "s/")) {
    if (const Status status = take_substitution(text, rule); !status.ok()) return status.error();
  }
  if (skip(text, "/L") || skip(text, "/U") || skip(text, "L") || skip(text, "U"))
    return unreadable("ZooKeeper's rules cannot change the case, unlike Hadoop's and Kafka's");
  return rule;
}

// --- Applying ------------------------------------------------------------------------------------

// Not RE2::GlobalReplace, which skips an empty match that follows another match. Java does not.
std::string substitute(const Rule& rule, const std::string& text) {
  Fields groups(static_cast<std::size_t>(rule.from->NumberOfCapturingGroups()) + 1);
  std::string out;
  std::size_t copied = 0;
  for (std::size_t at = 0; at <= text.size() && out.size() <= limits::kAclIdBytesMax;) {
    if (!rule.from->Match(text, at, text.size(), RE2::UNANCHORED, groups.data(),
                          static_cast<int>(groups.size()))) {
      break;
    }
    const auto begin = static_cast<std::size_t>(groups[0].data() - text.data());
    out.append(text, copied, begin - copied).append(rule.to.fill(groups));
    at = copied = begin + groups[0].size();
    if (!rule.replaces_all) break;
    if (!groups[0].empty()) continue;
    do ++at;  // to the next character of UTF-8
    while (at < text.size() && (text[at] & 0xC0) == 0x80);
  }
  return out.append(text, copied);
}

std::optional<std::string> apply(const Rule& rule, const Fields& fields, bool is_local) {
  if (rule.is_default) return is_local ? std::optional(std::string(fields[1])) : std::nullopt;
  if (fields.size() != rule.components + 1) return std::nullopt;
  const std::string text = rule.format.fill(fields);
  if (rule.filter != nullptr && !RE2::FullMatch(text, *rule.filter)) return std::nullopt;
  return rule.from == nullptr ? text : substitute(rule, text);
}

std::optional<std::string> short_name(const std::vector<Rule>& rules, const SaslStep& step) {
  const PrincipalParts parts = split_principal(step.name);
  // A longer name is no id, and replacing all matches can take time in the square of the length.
  if (parts.realm.empty() || step.name.size() > limits::kAclIdBytesMax) return std::nullopt;
  Fields fields = {piece(parts.realm.substr(1)), piece(parts.primary)};
  if (!parts.host.empty()) fields.push_back(piece(parts.host.substr(1)));
  for (const Rule& rule : rules) {
    std::optional<std::string> name = apply(rule, fields, step.is_local_principal);
    if (!name) continue;
    return name->empty() || name->find_first_of("/@") != name->npos ? std::nullopt : name;
  }
  return std::nullopt;
}

}  // namespace

Result<AuthToLocal> parse_auth_to_local(std::string_view text) {
  constexpr std::string_view kSeparators = " \t\r\n,";
  std::vector<Rule> rules;
  while (true) {
    text.remove_prefix(std::min(text.find_first_not_of(kSeparators), text.size()));
    if (text.empty()) break;
    const std::string_view shown = text.substr(0, text.find("RULE:", 1));
    Result<Rule> rule = take_rule(text);
    if (!rule) {
      return make_error(ErrorCode::kInvalidArgument, "rule {}, {}: {}", rules.size() + 1,
                        printable(shown), rule.error().message);
    }
    rules.push_back(*std::move(rule));
  }
  if (rules.empty()) rules.push_back({.is_default = true});
  return AuthToLocal(std::bind_front(short_name, std::move(rules)));
}

}  // namespace coord::service
