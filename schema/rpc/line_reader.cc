#include "schema/rpc/line_reader.h"

#include <string.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstring>

#include "raft/base/encoding.h"

namespace coord::rpc {

namespace {

constexpr std::size_t kChunkBytes = 65536;

}  // namespace

LineReader::LineReader(int file, std::size_t line_bytes_max, std::string_view first_bytes)
    : file_(file), line_bytes_max_(line_bytes_max) {
  // A reallocation would leave a copy behind that cannot be wiped.
  raw_.reserve(kChunkBytes);
  text_.reserve(2 * kChunkBytes);
  line_.reserve(kChunkBytes);
  raw_.append(first_bytes);
}

LineReader::~LineReader() {
  for (std::string* buffer : {&raw_, &text_, &line_}) {
    buffer->resize(buffer->capacity());
    ::explicit_bzero(buffer->data(), buffer->size());
  }
}

Result<std::optional<std::string_view>> LineReader::next() {
  using Line = std::optional<std::string_view>;
  line_.clear();
  ++line_number_;
  while (true) {
    if (position_ == text_.size()) {
      if (at_end_ && !raw_.empty()) {
        return make_error(ErrorCode::kInvalidArgument, "the UTF-16 text ends within a character");
      }
      if (at_end_) return line_.empty() ? Line() : Line(line_);
      if (const Status filled = refill(); !filled) return filled.error();
      continue;
    }
    if (after_cr_ && text_[position_] == '\n') ++position_;
    after_cr_ = false;
    std::size_t end = position_;
    while (end < text_.size() && text_[end] != '\n' && text_[end] != '\r') ++end;
    if (line_.size() + (end - position_) > line_bytes_max_) {
      return make_error(ErrorCode::kInvalidArgument, "the line is longer than {} bytes",
                        line_bytes_max_);
    }
    line_.append(text_, position_, end - position_);
    position_ = std::min(end + 1, text_.size());
    if (end == text_.size()) continue;
    after_cr_ = text_[end] == '\r';
    return Line(line_);
  }
}

Status LineReader::refill() {
  text_.clear();
  position_ = 0;
  const std::size_t kept = raw_.size();
  raw_.resize(kChunkBytes);
  const ssize_t size = ::read(file_, raw_.data() + kept, kChunkBytes - kept);
  const int error = errno;
  raw_.resize(kept + static_cast<std::size_t>(std::max<ssize_t>(size, 0)));
  if (size < 0 && error != EINTR) {
    return make_error(ErrorCode::kIo, "cannot read: {}", std::strerror(error));
  }
  at_end_ = size == 0;
  if (encoding_ == Encoding::kUnknown) {
    constexpr std::size_t kMarkBytesMax = 3;
    if (raw_.size() < kMarkBytesMax && !at_end_) return {};
    detect_encoding();
  }
  if (encoding_ == Encoding::kUtf8) {
    text_.append(raw_);
    raw_.clear();
  } else {
    decode_utf16();
  }
  return {};
}

void LineReader::detect_encoding() {
  const bool little = raw_.starts_with("\xff\xfe");
  const bool big = raw_.starts_with("\xfe\xff");
  // Without a mark, UTF-16 shows by the zero byte of its first ASCII character.
  const bool unmarked = raw_.size() >= 2 && (raw_[0] == '\0') != (raw_[1] == '\0');
  encoding_ = Encoding::kUtf8;
  if (little || (unmarked && raw_[1] == '\0')) encoding_ = Encoding::kUtf16Little;
  if (big || (unmarked && raw_[0] == '\0')) encoding_ = Encoding::kUtf16Big;
  raw_.erase(0, little || big ? 2 : raw_.starts_with("\xef\xbb\xbf") ? 3 : 0);
}

void LineReader::decode_utf16() {
  const std::size_t high = encoding_ == Encoding::kUtf16Little ? 1 : 0;
  const auto unit = [&](std::size_t at) {
    return std::uint32_t{static_cast<unsigned char>(raw_[at + high])} << 8 |
           static_cast<unsigned char>(raw_[at + 1 - high]);
  };
  std::size_t at = 0;
  for (; at + 2 <= raw_.size(); at += 2) {
    std::uint32_t point = unit(at);
    if ((point & 0xfc00) == 0xd800) {
      if (at + 4 > raw_.size()) break;  // the rest of the pair comes with the next read
      if ((unit(at + 2) & 0xfc00) == 0xdc00) {
        at += 2;
        point = 0x10000 + ((point & 0x3ff) << 10 | (unit(at) & 0x3ff));
      }
    }
    // An unpaired surrogate gives invalid UTF-8, for the caller to report with its line.
    text_ += encode_utf8(point);
  }
  raw_.erase(0, at);
}

}  // namespace coord::rpc
