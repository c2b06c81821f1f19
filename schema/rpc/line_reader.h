// LineReader: reads a text file line by line, as editors and shells of any system write it.
//
// The text is UTF-8, with or without a byte order mark. Lines end with LF, CRLF or CR. Memory is
// bounded by the longest line, and is wiped because the text may be a password.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/encoding.h"
#include "raft/base/result.h"

namespace coord::rpc {

class LineReader final {
 public:
  // Borrows the file descriptor, and the bytes that the caller has already read from it.
  LineReader(int file, std::size_t line_bytes_max, std::string_view first_bytes = {});
  ~LineReader();
  LineReader(const LineReader&) = delete;
  LineReader& operator=(const LineReader&) = delete;

  // Returns the next line without its end, valid until the next call; nullopt after the last.
  // Fails on a zero byte, which UTF-16 has and no text in UTF-8.
  Result<std::optional<std::string_view>> next();
  // Of the line that next() last returned or failed on, from 1.
  std::uint64_t line_number() const { return line_number_; }

 private:
  Result<std::optional<std::string_view>> finish_line() const;

  const int file_;
  const std::size_t line_bytes_max_;
  std::string buffer_;
  std::string_view unread_;  // the rest of the first bytes, or of buffer_
  std::string line_;
  std::uint64_t line_number_ = 0;
  bool at_end_ = false;    // of the file
  bool after_cr_ = false;  // the last line ended with CR, so a following LF belongs to it
};

// Removes what a secret or variable keeps from the file that it was in: the mark and the line end.
std::string_view trimmed_line(std::string_view text);

inline constexpr std::string_view kNotUtf8 = "the text is not UTF-8: save the file as UTF-8";
inline constexpr std::size_t kPasswordLineBytesMax = 16 * 1024;  // for a signed token

// Reads a password file: its only line that is not blank. `name` is for errors.
template <class Secret>
Result<Secret> read_password_line(int file, std::string_view name) {
  LineReader reader(file, kPasswordLineBytesMax);
  std::optional<Secret> password;
  while (true) {
    const auto line = reader.next();
    if (!line) {
      return make_error(line.error().code, "{}:{}: {}", name, reader.line_number(),
                        line.error().message);
    }
    if (!*line) break;
    if ((*line)->find_first_not_of(" \t") == std::string_view::npos) continue;
    if (!is_utf8(**line)) {
      return make_error(ErrorCode::kInvalidArgument, "{}:{}: {}", name, reader.line_number(),
                        kNotUtf8);
    }
    if (password) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{}:{}: there is a second line; the password must be the only one", name,
                        reader.line_number());
    }
    password.emplace(**line);
  }
  if (!password) return make_error(ErrorCode::kInvalidArgument, "{} is empty", name);
  return *std::move(password);
}

}  // namespace coord::rpc
