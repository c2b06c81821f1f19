#include "service/auth/sasl/jaas.h"

#include <algorithm>
#include <cstdint>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/encoding.h"

namespace coord::service {

namespace {

// After the first failure no input is left, and every read returns nothing.
class JaasParser final {
 public:
  explicit JaasParser(std::string_view text) : text_(text), rest_(text) {}

  Result<JaasUsers> run() {
    bool has_server = false;
    for (skip_blanks(); !rest_.empty(); skip_blanks()) {
      const bool is_server = word("the name of a section") == "Server";
      if (is_server && std::exchange(has_server, true)) fail("there is a second section Server");
      expect("{", "after the name of a section");
      while (status_.ok() && !accept("}")) read_module(is_server);
      if (is_server && users_.empty()) {
        fail("the section Server has no option user_NAME; for Kerberos, set zookeeper-keytab");
      }
      expect(";", "after a section's }");
    }
    if (!has_server) fail("the file ends without a section named Server");
    if (!status_.ok()) return status_.error();
    return std::move(users_);
  }

 private:
  // Like ZooKeeper, takes the users of any module, and the last of a user's passwords.
  void read_module(bool is_server) {
    constexpr std::string_view kPrefix = "user_";
    constexpr std::string_view kFlags = "required, requisite, sufficient or optional";
    word("a login module or }");
    const std::string flag = lower_case(word(kFlags));
    if (flag != "required" && flag != "requisite" && flag != "sufficient" && flag != "optional") {
      fail(fmt::format("expected {}", kFlags));
    }
    while (status_.ok() && !accept(";")) {
      const std::string key = word("an option, or ; after the last one");
      expect("=", "after the name of an option");
      std::string value = word("a value in double quotes");
      if (is_server && key.starts_with(kPrefix)) add_user(key.substr(kPrefix.size()), value);
      wipe(value.data(), value.size());
    }
  }

  void add_user(const std::string& name, std::string_view password) {
    if (name.empty()) fail("a user has no name");
    if (!is_utf8(name) || !is_utf8(password)) fail("the text is not UTF-8");
    if (password.find('}', password.find("${")) != std::string_view::npos) {
      fail("a password refers to a property of Java: write its value instead");
    }
    users_.insert_or_assign(name, Secret(password));
  }

  std::string word(std::string_view expected) {
    if (accept("\"")) return quoted();
    const auto is_letter = [](char c) {
      return (lower_letter(c) >= 'a' && lower_letter(c) <= 'z') || (c >= '0' && c <= '9') ||
             (c & 0x80) != 0 || std::string_view("._-$*").contains(c);
    };
    std::string found(rest_.begin(), std::ranges::find_if_not(rest_, is_letter));
    rest_.remove_prefix(found.size());
    if (found.empty()) fail(fmt::format("expected {}", expected));
    // Text from a web page would silently yield another user or password.
    if (found.contains("\xc2\xa0") || found.contains("\xe2\x80")) {
      fail("there is a typographic space, dash or quote: use a plain one");
    }
    return found;
  }

  std::string quoted() {
    std::string found;
    while (!rest_.empty() && rest_.front() != '\n') {
      const char c = next();
      if (c == '"') return found;
      found += c == '\\' && !rest_.empty() ? escaped() : std::string(1, c);
    }
    fail("the closing quote is missing");
    return found;
  }

  std::string escaped() {
    const std::string_view start = rest_.substr(0, rest_.front() <= '3' ? 3 : 2);
    const std::string_view digits = start.substr(0, start.find_first_not_of("01234567"));
    rest_.remove_prefix(digits.size());
    if (const auto point = parse_number<std::uint32_t>(digits, 8)) return encode_utf8(*point);
    const char c = next();
    const std::size_t control = std::string_view("abtnvfr").find(c);
    return {control == std::string_view::npos ? c : "\a\b\t\n\v\f\r"[control]};
  }

  void skip_blanks() {
    while (!rest_.empty()) {
      if (rest_.starts_with("//")) {
        rest_.remove_prefix(std::min(rest_.find('\n'), rest_.size()));
      } else if (rest_.starts_with("/*")) {
        const std::size_t end = rest_.find("*/", 2);
        if (end == std::string_view::npos) return fail("the comment does not end");
        rest_.remove_prefix(end + 2);
      } else if (static_cast<unsigned char>(rest_.front()) <= ' ') {
        next();
      } else {
        return;
      }
    }
  }

  bool accept(std::string_view sign) {
    skip_blanks();
    if (!rest_.starts_with(sign)) return false;
    next();
    return true;
  }
  void expect(std::string_view sign, std::string_view where) {
    if (!accept(sign)) fail(fmt::format("expected {} {}", sign, where));
  }
  char next() { return std::exchange(rest_, rest_.substr(1)).front(); }

  void fail(std::string_view why) {
    if (!status_.ok()) return;
    const auto line = 1 + std::ranges::count(text_.substr(0, text_.size() - rest_.size()), '\n');
    status_ = make_error(ErrorCode::kInvalidArgument, "line {}: {}", line, why);
    rest_ = {};
  }

  const std::string_view text_;
  std::string_view rest_;
  Status status_;
  JaasUsers users_;
};

}  // namespace

Result<JaasUsers> parse_jaas(std::string_view text) {
  return JaasParser(text).run();
}

}  // namespace coord::service
