#include "service/settings/settings_file.h"

#include <algorithm>
#include <cctype>
#include <fstream>
#include <iterator>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"

namespace coord::service {

namespace {

constexpr std::string_view kBlanks = " \t";

bool is_quote(char c) {
  return c == '"' || c == '\'';
}

bool begins_comment(char c) {
  return c == '#' || c == ';';
}

void replace_all(std::string& text, std::string_view from, std::string_view to) {
  for (std::size_t at = 0; (at = text.find(from, at)) != std::string::npos; at += to.size()) {
    text.replace(at, from.size(), to);
  }
}

// Normalizes what an editor does not show: the byte order mark, CR and CRLF line endings, and
// non-breaking spaces (U+00A0) pasted from web pages.
std::string normalize_text(std::string_view bytes) {
  constexpr std::string_view kByteOrderMark = "\xEF\xBB\xBF";
  if (bytes.starts_with(kByteOrderMark)) bytes.remove_prefix(kByteOrderMark.size());
  std::string text(bytes);
  replace_all(text, "\r\n", "\n");
  replace_all(text, "\r", "\n");
  replace_all(text, "\xC2\xA0", " ");
  return text;
}

class Parser {
 public:
  explicit Parser(std::string text) : text_(std::move(text)) {}

  Result<std::vector<FileSetting>> parse() {
    if (const std::size_t bad = find_control_character(); bad != std::string::npos) {
      line_ += static_cast<int>(std::count(text_.begin(), text_.begin() + bad, '\n'));
      return syntax_error("there is a control character: is the file plain text, in UTF-8?");
    }
    while (skip_empty_lines(), !done()) {
      if (Status status = parse_line(); !status.ok()) return status.error();
    }
    return std::move(found_);
  }

 private:
  using Value = Result<std::string>;
  using Values = Result<std::vector<std::string>>;

  Error syntax_error(std::string_view why) const {
    return make_error(ErrorCode::kInvalidArgument, "{}: {}", line_, why);
  }

  std::size_t find_control_character() const {
    const auto found = std::find_if(text_.begin(), text_.end(), [](unsigned char c) {
      return (c < ' ' && c != '\t' && c != '\n') || c == 0x7F;
    });
    return found == text_.end() ? std::string::npos
                                : static_cast<std::size_t>(found - text_.begin());
  }

  bool done() const { return at_ >= text_.size(); }
  // The end of the text counts as a newline.
  char peek() const { return done() ? '\n' : text_[at_]; }
  std::string_view rest_of_line() const {
    const std::string_view rest = std::string_view(text_).substr(std::min(at_, text_.size()));
    return rest.substr(0, rest.find('\n'));
  }
  void skip_blanks() {
    while (kBlanks.contains(peek())) ++at_;
  }
  // Skips blanks and a comment first.
  bool line_ends() {
    skip_blanks();
    if (begins_comment(peek())) at_ += rest_of_line().size();
    return peek() == '\n';
  }
  void skip_empty_lines() {
    for (; !done() && line_ends(); ++at_) ++line_;
  }

  Status parse_line() {
    const std::string_view line = rest_of_line();
    if (line.starts_with('[')) return parse_section(line);
    if (list_is_open_ && line.starts_with("- ")) return parse_dash();
    if (found_.empty() && trim(line) == "---") {  // YAML document start
      at_ += line.size();
      return {};
    }
    const std::size_t separator = line.find_first_of("=:");
    if (separator == std::string_view::npos) {
      return syntax_error("expected NAME = VALUE, not " + printable(trim(line)));
    }
    FileSetting setting{.name = name_in(line.substr(0, separator)), .values = {}, .line = line_};
    at_ += separator + 1;
    auto values = parse_values();
    if (!values) return values.error();
    setting.values = std::move(*values);
    list_is_open_ = setting.values == std::vector<std::string>{""};
    found_.push_back(std::move(setting));
    return {};
  }

  static std::string name_in(std::string_view text) {
    text = trim(text);
    if (text.size() > 1 && is_quote(text.front()) && text.back() == text.front()) {
      text = text.substr(1, text.size() - 2);
    }
    return std::string(text);
  }

  // Only [coordd] is valid, and [default], which is CLI11's name for the top level.
  Status parse_section(std::string_view line) {
    const std::size_t end = std::min(line.find(']'), line.size() - 1);
    const std::string name = lower_case(trim(line.substr(1, end - 1)));
    at_ += end + 1;
    if (line[end] != ']' || !line_ends() || (name != "coordd" && name != "default")) {
      return syntax_error("the only section is [coordd], not " + printable(trim(line)));
    }
    return {};
  }

  // A list in YAML: "- VALUE" below "NAME:".
  Status parse_dash() {
    ++at_;
    auto values = parse_values();
    if (!values) return values.error();
    std::vector<std::string>& all = found_.back().values;
    if (all.front().empty()) all.clear();
    all.insert(all.end(), values->begin(), values->end());
    return {};
  }

  Values parse_values() {
    skip_blanks();
    if (peek() == '[' && !at_ipv6_address()) return parse_brackets();
    std::vector<std::string> values;
    while (true) {
      auto value = parse_value(Within::kLine);
      if (!value) return value.error();
      values.push_back(std::move(*value));
      const bool more = skip_separator();
      if (!line_ends()) {
        if (more) continue;
        return syntax_error("unexpected text after the closing quote: " +
                            printable(rest_of_line()));
      }
      if (!more) return values;
      skip_empty_lines();
      if (done())
        return syntax_error("a comma or a backslash continues the last line, but nothing follows");
    }
  }

  Values parse_brackets() {
    const int first_line = line_;
    ++at_;
    std::vector<std::string> values;
    while (skip_empty_lines(), peek() != ']') {
      if (done()) {
        line_ = first_line;
        return syntax_error("the list has no closing ]");
      }
      auto value = parse_value(Within::kBrackets);
      if (!value) return value.error();
      values.push_back(std::move(*value));
      skip_empty_lines();
      if (!skip_separator() && peek() != ']' && !done()) {
        return syntax_error("expected a comma or ], not " + printable(rest_of_line()));
      }
    }
    ++at_;
    if (!line_ends())
      return syntax_error("unexpected text after the ]: " + printable(rest_of_line()));
    if (values.empty()) values.emplace_back();
    return values;
  }

  // "[::1]:4701" is not a list.
  bool at_ipv6_address() const {
    const std::string_view line = rest_of_line();
    const std::size_t end = line.find(']');
    return end != std::string_view::npos && line.substr(end + 1).starts_with(':') &&
           line.substr(1, end - 1).find_first_of(" \t\"'=,[") == std::string_view::npos;
  }

  // Skips a separator between values, or a line continuation.
  bool skip_separator() {
    bool found = false;
    for (const char separator : {',', '\\'}) {
      skip_blanks();
      if (peek() != separator) continue;
      ++at_;
      found = true;
    }
    return found;
  }

  enum class Within { kLine, kBrackets };

  Value parse_value(Within within) {
    return is_quote(peek()) ? parse_quoted() : parse_plain(within);
  }

  Value parse_quoted() {
    const std::string_view line = rest_of_line();
    const std::size_t end = line.find(line.front(), 1);
    if (end == std::string_view::npos) return syntax_error("the closing quote is missing");
    at_ += end + 1;
    return std::string(line.substr(1, end - 1));
  }

  // Reads up to a comment, the end of the line or, inside brackets, the end of the item. A trailing
  // separator is not part of the value.
  Value parse_plain(Within within) {
    const std::string_view line = rest_of_line();
    std::size_t end = 0;
    for (int depth = 0; end < line.size(); ++end) {
      const char c = line[end];
      if (begins_comment(c)) {
        if (end == 0 || kBlanks.contains(line[end - 1])) break;
        return syntax_error(std::string("put quotes around the value if the ") + c +
                            " belongs to it, or a blank before it if it begins a comment");
      }
      if (within == Within::kLine) continue;
      if (depth == 0 && (c == ',' || c == ']')) break;
      depth += c == '[' ? 1 : c == ']' ? -1 : 0;  // brackets of IPv6 addresses
    }
    std::string_view value = trim(line.substr(0, end));
    if (within == Within::kLine) {
      for (const char separator : {'\\', ','}) {
        if (value.ends_with(separator)) value = trim(value.substr(0, value.size() - 1));
      }
    }
    if (value.starts_with('=') || value.starts_with('>')) {
      return syntax_error("expected NAME = VALUE, with one =");
    }
    // All typographic quotes (U+2018..U+201F) start with these two bytes.
    if (value.contains('"') || value.starts_with("\xE2\x80")) {
      return syntax_error("put the quotes around the whole value, and write them as \" or '");
    }
    at_ += value.size();
    return std::string(value);
  }

  const std::string text_;
  std::size_t at_ = 0;
  int line_ = 1;
  std::vector<FileSetting> found_;
  // The last setting has no value yet, or only YAML list items, so more items may follow.
  bool list_is_open_ = false;
};

// False also if that cannot be determined. Does not open a pipe.
bool have_same_contents(const std::filesystem::path& one, const std::filesystem::path& other) {
  std::error_code error;
  const std::uintmax_t size = std::filesystem::file_size(one, error);
  if (error || size != std::filesystem::file_size(other, error)) return false;
  std::ifstream first(one, std::ios::binary);
  std::ifstream second(other, std::ios::binary);
  using Bytes = std::istreambuf_iterator<char>;
  return first && second && std::equal(Bytes(first), Bytes(), Bytes(second), Bytes());
}

}  // namespace

Result<std::vector<FileSetting>> parse_settings(std::string_view text) {
  return Parser(normalize_text(text)).parse();
}

std::string to_file_value(const std::string& value) {
  const bool plain = !value.starts_with('=') && !value.ends_with(',') &&
                     std::all_of(value.begin(), value.end(), [](unsigned char c) {
                       return std::isalnum(c) != 0 ||
                              std::string_view("/.:,=-_+@%").contains(static_cast<char>(c));
                     });
  if (plain) return value;
  const char quote = value.contains('"') ? '\'' : '"';
  return quote + value + quote;
}

std::string strip_quotes_and_space(std::string_view text) {
  constexpr std::string_view kSpace = " \t\r\n";
  text.remove_prefix(std::min(text.find_first_not_of(kSpace), text.size()));
  text = text.substr(0, text.find_last_not_of(kSpace) + 1);
  const bool quoted = text.size() > 1 && text.front() == text.back() &&
                      (text.front() == '"' || text.front() == '\'');
  return std::string(quoted ? text.substr(1, text.size() - 2) : text);
}

Result<std::filesystem::path> find_input(const std::filesystem::path& path,
                                         const std::filesystem::path& named_in) {
  std::error_code error;
  const std::filesystem::path beside = named_in.parent_path() / path;
  if (path.empty() || beside == path || !std::filesystem::exists(beside, error)) return path;
  if (!std::filesystem::exists(path, error)) return beside;
  if (std::filesystem::equivalent(path, beside, error) || have_same_contents(path, beside)) {
    return path;
  }
  return make_error(ErrorCode::kInvalidArgument,
                    "{} is ambiguous: the file in the current directory differs from {}. Write an "
                    "absolute path, or start coordd in {}",
                    printable(path.string()), beside.string(), named_in.parent_path().string());
}

}  // namespace coord::service
