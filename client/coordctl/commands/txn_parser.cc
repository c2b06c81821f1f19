#include "client/coordctl/commands/txn_parser.h"

#include <fmt/format.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>

#include "client/coordctl/io/text.h"
#include "raft/base/ascii.h"
#include "raft/base/text.h"

namespace coord::ctl {

const char* const kTxnHelp =
    "The transaction is read from standard input, one condition or operation per line:\n"
    "\n"
    "  if                            then and else:\n"
    "    value KEY OP VALUE            put KEY VALUE [lease ID]\n"
    "    version KEY OP N              get KEY\n"
    "    create KEY OP REVISION        range PREFIX [limit N]\n"
    "    mod KEY OP REVISION           del KEY\n"
    "    lease KEY OP ID               del-prefix PREFIX\n"
    "    exists KEY                    del-all\n"
    "    absent KEY                    increment KEY [BY]\n"
    "    count PREFIX OP N             sequential PREFIX VALUE [lease ID]\n"
    "\n"
    "A put or an increment may end with ttl DURATION or keep-lease, as in their commands.\n"
    "Without either, a put removes the key's lease or TTL, and an increment keeps it.\n"
    "OP is one of = != < <= > >=. Whitespace separates words. A word that contains whitespace\n"
    "or a double quote goes in double quotes, where \\n \\t \\r \\\\ \\\" \\xHH are escapes.\n"
    "Single quotes do not enclose a word. For a value that has them, write \"'text'\".\n"
    "A word that starts with # begins a comment.\n"
    "Every block is optional. The operations of the chosen block are applied atomically.\n"
    "\n"
    "  coordctl txn <<END\n"
    "  if\n"
    "    value config = \"old text\"\n"
    "    absent maintenance\n"
    "  then\n"
    "    put config \"new text\"\n"
    "    increment config-changes\n"
    "  else\n"
    "    get config\n"
    "  END\n"
    "\n"
    "Exit code 4 means that the conditions did not hold, whether or not there is an else block.";

namespace {

struct Word {
  std::string text;
  bool quoted = false;

  bool is(std::string_view keyword) const { return !quoted && text == keyword; }
};
using Words = std::vector<Word>;

Error syntax_error(std::string message) {
  Error error;
  error.code = ErrorCode::kInvalidArgument;
  error.message = std::move(message);
  return error;
}

constexpr bool is_blank(char c) {
  return c == ' ' || c == '\t' || c == '\r';
}

// Finds the closing quote of the quoted word that starts at `begin`.
std::optional<std::size_t> closing_quote(std::string_view line, std::size_t begin) {
  for (std::size_t i = begin + 1; i < line.size(); ++i) {
    if (line[i] == '\\') {
      ++i;
    } else if (line[i] == '"') {
      return i;
    }
  }
  return std::nullopt;
}

std::string_view trimmed(std::string_view line) {
  while (!line.empty() && is_blank(line.front())) line.remove_prefix(1);
  while (!line.empty() && is_blank(line.back())) line.remove_suffix(1);
  return line;
}

// Quotes what the user probably meant as one word: the part in single quotes, or else the rest of
// the line.
std::string as_one_word(std::string_view rest) {
  const std::size_t end = rest.find('\'', 1);
  const bool enclosed = rest.front() == '\'' && end != std::string_view::npos;
  return quote(enclosed ? rest.substr(1, end - 1) : trimmed(rest));
}

// Returns a hint if the line uses single quotes as a shell would; otherwise empty.
std::string single_quote_hint(const Words& words, std::string_view line) {
  for (const Word& word : words) {
    if (word.quoted || word.text.front() != '\'') continue;
    const std::size_t begin = line.find(word.text);
    if (line.find('\'', begin + 1) == std::string_view::npos) continue;  // an apostrophe
    return fmt::format(
        "single quotes do not enclose a word: did you mean {}? To keep them, put them inside the "
        "double quotes",
        as_one_word(line.substr(begin)));
  }
  return {};
}

Result<Words> split(std::string_view line) {
  Words words;
  for (std::size_t i = 0; i < line.size();) {
    if (is_blank(line[i])) {
      ++i;
      continue;
    }
    if (line[i] == '#') break;
    if (line[i] == '"') {
      const std::optional<std::size_t> end = closing_quote(line, i);
      if (!end) return syntax_error("a quote is not closed");
      Result<std::string> text = unescape(line.substr(i + 1, *end - i - 1));
      if (!text) return text.error();
      words.push_back({std::move(*text), true});
      i = *end + 1;
      if (i < line.size() && !is_blank(line[i]))
        return syntax_error("a space must follow a quoted word");
      continue;
    }
    const std::size_t begin = i;
    while (i < line.size() && !is_blank(line[i])) ++i;
    words.push_back({std::string(line.substr(begin, i - begin)), false});
    if (words.back().text.contains('"')) {
      return syntax_error(fmt::format("'{}': a quote can only begin a word; write {}",
                                      words.back().text, as_one_word(line.substr(begin))));
    }
  }
  return words;
}

template <class Number>
Result<Number> number_in(const Word& word) {
  if (const auto number = parse_number<Number>(word.text)) return *number;
  return syntax_error(fmt::format("'{}' is not a number", word.text));
}

Result<Compare::Operator> parse_operator(const Word& word) {
  using Op = Compare::Operator;
  static constexpr std::array<std::pair<std::string_view, Op>, 6> kOperators = {{
      {"=", Op::kEqual},
      {"!=", Op::kNotEqual},
      {"<", Op::kLess},
      {"<=", Op::kLessOrEqual},
      {">", Op::kGreater},
      {">=", Op::kGreaterOrEqual},
  }};
  for (const auto& [name, op] : kOperators) {
    if (word.is(name)) return op;
  }
  return syntax_error(fmt::format("'{}' is not one of = != < <= > >=", word.text));
}

Status expect_words(const Words& words, std::size_t count, std::string_view form) {
  if (words.size() == count) return {};
  return syntax_error(fmt::format("expected {}", form));
}

Result<Compare> parse_condition(const Words& words) {
  const Word& subject = words[0];
  if (subject.is("exists") || subject.is("absent")) {
    if (Status status = expect_words(words, 2, subject.text + " KEY"); !status) {
      return status.error();
    }
    return subject.is("exists") ? txn::exists(words[1].text) : txn::absent(words[1].text);
  }
  static constexpr std::array<std::string_view, 6> kSubjects = {"value", "version", "create",
                                                                "mod",   "lease",   "count"};
  bool known = false;
  for (const std::string_view name : kSubjects) known = known || subject.is(name);
  if (!known) {
    return syntax_error(fmt::format("'{}' is not a condition: use exists, absent, {}", subject.text,
                                    fmt::join(kSubjects, ", ")));
  }
  if (Status status = expect_words(words, 4, subject.text + " KEY OP OPERAND"); !status) {
    return status.error();
  }
  const Result<Compare::Operator> op = parse_operator(words[2]);
  if (!op) return op.error();
  const std::string& key = words[1].text;
  if (subject.is("value")) return Compare{key, *op, Compare::Value{words[3].text}};
  const Result<std::uint64_t> number = number_in<std::uint64_t>(words[3]);
  if (!number) return number.error();
  if (subject.is("version")) return Compare{key, *op, Compare::Version{*number}};
  if (subject.is("create")) return Compare{key, *op, Compare::CreateRevision{Revision(*number)}};
  if (subject.is("mod")) return Compare{key, *op, Compare::ModRevision{Revision(*number)}};
  if (subject.is("lease")) return Compare{key, *op, Compare::Lease{LeaseId(*number)}};
  return txn::count(KeyRange::prefix(key), *op, *number);
}

// Parses an optional "`keyword` N" after the first `plain` words. Returns 0 if it is absent.
Result<std::uint64_t> parse_suffix(const Words& words, std::size_t plain, std::string_view keyword,
                                   std::string_view form) {
  if (words.size() == plain) return std::uint64_t{0};
  if (words.size() != plain + 2 || !words[plain].is(keyword)) {
    return syntax_error(fmt::format("expected {}", form));
  }
  return number_in<std::uint64_t>(words[plain + 1]);
}

// Removes a final `ttl DURATION` or `keep-lease` that follows at least `plain` words.
Result<txn::IncrementOptions> take_expiry(Words& words, std::size_t plain) {
  if (words.size() > plain && words.back().is("keep-lease")) {
    words.pop_back();
    return txn::IncrementOptions{.keep_lease = true};
  }
  if (words.size() < plain + 2 || !words[words.size() - 2].is("ttl"))
    return txn::IncrementOptions();
  const Result<milliseconds> ttl = parse_duration(words.back().text);
  if (!ttl) return ttl.error();
  words.resize(words.size() - 2);
  return txn::IncrementOptions{.ttl = *ttl};
}

Result<TxnOperation> parse_put(Words words) {
  const auto expiry = take_expiry(words, 3);
  if (!expiry) return expiry.error();
  const Result<std::uint64_t> lease =
      parse_suffix(words, 3, "lease", "put KEY VALUE [lease ID | ttl DURATION | keep-lease]");
  if (!lease) return lease.error();
  return txn::put(words[1].text, words[2].text,
                  {.lease = LeaseId(*lease), .ttl = expiry->ttl, .keep_lease = expiry->keep_lease});
}

Result<TxnOperation> parse_sequential(const Words& words) {
  const Result<std::uint64_t> lease =
      parse_suffix(words, 3, "lease", "sequential PREFIX VALUE [lease ID]");
  if (!lease) return lease.error();
  return txn::sequential_put(words[1].text, words[2].text, LeaseId(*lease));
}

Result<TxnOperation> parse_range(const Words& words) {
  const Result<std::uint64_t> limit = parse_suffix(words, 2, "limit", "range PREFIX [limit N]");
  if (!limit) return limit.error();
  return txn::range(KeyRange::prefix(words[1].text), {.limit = *limit});
}

Result<TxnOperation> parse_increment(Words words) {
  const auto expiry = take_expiry(words, 2);
  if (!expiry) return expiry.error();
  if (words.size() != 2 && words.size() != 3)
    return syntax_error("expected increment KEY [BY] [ttl DURATION | keep-lease]");
  if (words.size() == 2) return txn::increment(words[1].text, 1, *expiry);
  const Result<std::int64_t> by = number_in<std::int64_t>(words[2]);
  if (!by) return by.error();
  return txn::increment(words[1].text, *by, *expiry);
}

Result<TxnOperation> parse_with_key(const Words& words) {
  const Word& name = words[0];
  if (Status status =
          expect_words(words, 2, name.text + (name.is("del-prefix") ? " PREFIX" : " KEY"));
      !status) {
    return status.error();
  }
  if (name.is("get")) return txn::get(words[1].text);
  if (name.is("del")) return txn::del(words[1].text);
  if (words[1].text.empty()) {
    return syntax_error("the prefix is empty: is a variable unset? del-all deletes every key");
  }
  return txn::del_range(KeyRange::prefix(words[1].text));
}

Result<TxnOperation> parse_operation(const Words& words) {
  const Word& name = words[0];
  if (name.is("put")) return parse_put(words);
  if (name.is("sequential")) return parse_sequential(words);
  if (name.is("range")) return parse_range(words);
  if (name.is("increment")) return parse_increment(words);
  if (name.is("get") || name.is("del") || name.is("del-prefix")) return parse_with_key(words);
  if (name.is("del-all")) {
    if (words.size() != 1) return syntax_error("del-all deletes every key, and takes no prefix");
    return txn::del_range(KeyRange::all());
  }
  return syntax_error(
      fmt::format("'{}' is not an operation: use put, get, range, del, del-prefix, del-all, "
                  "increment, sequential",
                  name.text));
}

// Parses line by line; `block_` determines what the next line must be.
class TxnParser {
 public:
  Status take_line(std::string_view line) {
    const Result<Words> words = split(line);
    if (!words) return words.error();
    if (words->empty()) return {};
    Status status = take_words(*words, line);
    const std::string quoting = single_quote_hint(*words, line);
    if (quoting.empty()) return status;
    return syntax_error(status ? quoting : fmt::format("{}; {}", status.error().message, quoting));
  }

  Result<TxnText> finish() && {
    if (block_ == Block::kNone) return syntax_error("there is no transaction on standard input");
    return std::move(text_);
  }

 private:
  enum class Block { kNone, kIf, kThen, kElse };

  Status take_words(const Words& words, std::string_view line) {
    if (const std::optional<Block> heading = heading_of(words.front())) {
      if (words.size() == 1) return enter(*heading);
      return syntax_error(fmt::format("'{}' must be on a line of its own", words.front().text));
    }
    if (block_ == Block::kNone) return syntax_error("the first line must be 'if' or 'then'");
    if (block_ == Block::kIf) return take_condition(words, line);
    Result<TxnOperation> operation = parse_operation(words);
    if (!operation) return operation.error();
    if (block_ == Block::kThen) {
      text_.txn.then(std::move(*operation));
    } else {
      text_.txn.otherwise(std::move(*operation));
    }
    return {};
  }

  static std::optional<Block> heading_of(const Word& word) {
    if (word.is("if")) return Block::kIf;
    if (word.is("then")) return Block::kThen;
    if (word.is("else")) return Block::kElse;
    return std::nullopt;
  }

  Status enter(Block next) {
    if (next <= block_)
      return syntax_error("the blocks are if, then, else, in that order, once each");
    block_ = next;
    return {};
  }

  Status take_condition(const Words& words, std::string_view line) {
    Result<Compare> compare = parse_condition(words);
    if (!compare) return compare.error();
    text_.txn.when(std::move(*compare));
    text_.conditions.emplace_back(trimmed(line));
    return {};
  }

  Block block_ = Block::kNone;
  TxnText text_;
};

}  // namespace

Result<TxnText> parse_txn(std::string_view text) {
  TxnParser parser;
  for (std::size_t number = 1; !text.empty(); ++number) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    if (Status status = parser.take_line(line); !status) {
      return syntax_error(fmt::format("line {}: {}", number, status.error().message));
    }
  }
  return std::move(parser).finish();
}

}  // namespace coord::ctl
