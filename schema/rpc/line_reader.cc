#include "schema/rpc/line_reader.h"

#include <string.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

namespace coord::rpc {

namespace {

constexpr std::size_t kChunkBytes = 65536;
constexpr std::string_view kByteOrderMark = "\xef\xbb\xbf";

}  // namespace

LineReader::LineReader(int file, std::size_t line_bytes_max, std::string_view first_bytes)
    : file_(file),
      line_bytes_max_(line_bytes_max),
      buffer_(kChunkBytes, '\0'),
      unread_(first_bytes) {
  line_.reserve(kChunkBytes);  // a reallocation would leave a copy behind that cannot be wiped
}

LineReader::~LineReader() {
  for (std::string* buffer : {&buffer_, &line_}) {
    buffer->resize(buffer->capacity());
    ::explicit_bzero(buffer->data(), buffer->size());
  }
}

Result<std::optional<std::string_view>> LineReader::next() {
  line_.clear();
  ++line_number_;
  while (!at_end_) {
    if (unread_.empty()) {
      const ssize_t size = ::read(file_, buffer_.data(), buffer_.size());
      if (size < 0 && errno != EINTR) {
        return make_error(ErrorCode::kIo, "cannot read: {}", std::strerror(errno));
      }
      unread_ = {buffer_.data(), static_cast<std::size_t>(std::max<ssize_t>(size, 0))};
      at_end_ = size == 0;
      continue;
    }
    if (std::exchange(after_cr_, false) && unread_.starts_with('\n')) unread_.remove_prefix(1);
    const auto is_end = [](char c) { return c == '\n' || c == '\r'; };
    const std::string_view part(unread_.begin(), std::ranges::find_if(unread_, is_end));
    if (line_.size() + part.size() > line_bytes_max_) {
      return make_error(ErrorCode::kInvalidArgument, "the line is longer than {} bytes",
                        line_bytes_max_);
    }
    line_.append(part);
    unread_.remove_prefix(part.size());
    if (unread_.empty()) continue;
    after_cr_ = unread_.starts_with('\r');
    unread_.remove_prefix(1);
    return finish_line();
  }
  return line_.empty() ? std::optional<std::string_view>() : finish_line();
}

Result<std::optional<std::string_view>> LineReader::finish_line() const {
  std::string_view line = line_;
  if (line.contains('\0')) {
    return make_error(ErrorCode::kInvalidArgument, "{}, or unpack it if it is compressed",
                      kNotUtf8);
  }
  if (line_number_ == 1 && line.starts_with(kByteOrderMark))
    line.remove_prefix(kByteOrderMark.size());
  return std::optional(line);
}

std::string_view trimmed_line(std::string_view text) {
  if (text.starts_with(kByteOrderMark)) text.remove_prefix(kByteOrderMark.size());
  return text.substr(0, text.find_last_not_of("\r\n") + 1);
}

}  // namespace coord::rpc
