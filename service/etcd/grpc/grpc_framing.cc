#include "service/etcd/grpc/grpc_framing.h"

#include <fmt/format.h>
#include <google/protobuf/descriptor.h>
#include <google/protobuf/io/coded_stream.h>
#include <zlib.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <limits>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/check.h"

namespace coord::service::etcd {

namespace {

// The longest input that an error quotes.
constexpr std::size_t kEchoedBytesMax = 256;

CallStatus unknown_method(std::string_view path) {
  const std::size_t slash = path.rfind('/');
  if (slash == 0 || slash == std::string_view::npos) {
    return {Code::kUnimplemented, fmt::format("malformed method name: \"{}\"", path)};
  }
  const std::string_view service = path.substr(1, slash - 1);
  const bool known = std::ranges::any_of(all_methods(), [&](const Method& method) {
    return method.path.starts_with(path.substr(0, slash + 1));
  });
  if (!known) return {Code::kUnimplemented, fmt::format("unknown service {}", service)};
  return {Code::kUnimplemented,
          fmt::format("unknown method {} for service {}", path.substr(slash + 1), service)};
}

bool is_grpc_type(std::string_view type) {
  constexpr std::string_view kType = "application/grpc";
  if (!type.starts_with(kType)) return false;
  type.remove_prefix(kType.size());
  return type.empty() || type.front() == '+' || type.front() == ';';
}

// Counts the fields of an encoded message, nested ones too, without building anything. It stops
// soon after kRequestFieldsMax. False if the message is malformed.
bool count_fields(std::string_view bytes, const google::protobuf::Descriptor& type, int depth,
                  std::size_t& fields) {
  enum WireType { kVarint, kFixed64, kDelimited, kGroupBegin, kGroupEnd, kFixed32 };
  using Input = google::protobuf::io::CodedInputStream;
  if (depth > Input::GetDefaultRecursionLimit()) return false;
  const int size = static_cast<int>(bytes.size());
  Input input(reinterpret_cast<const std::uint8_t*>(bytes.data()), size);
  while (input.CurrentPosition() < size && ++fields <= kRequestFieldsMax) {
    const std::uint32_t tag = input.ReadTag();
    const std::uint32_t wire_type = tag & 7;
    if (tag == 0 || wire_type > kFixed32) return false;
    std::uint64_t number = 0;
    if (wire_type == kVarint && !input.ReadVarint64(&number)) return false;
    if (wire_type == kFixed64 && !input.Skip(8)) return false;
    if (wire_type == kFixed32 && !input.Skip(4)) return false;
    if (wire_type != kDelimited) continue;

    int length = 0;
    if (!input.ReadVarintSizeAsInt(&length)) return false;
    const auto begin = static_cast<std::size_t>(input.CurrentPosition());
    if (!input.Skip(length)) return false;
    const std::string_view content = bytes.substr(begin, static_cast<std::size_t>(length));
    const auto* field = type.FindFieldByNumber(static_cast<int>(tag >> 3));
    if (field == nullptr) continue;
    if (field->is_packable()) fields += content.size();
    const auto* nested = field->message_type();
    if (nested != nullptr && !count_fields(content, *nested, depth + 1, fields)) return false;
  }
  return true;
}

CallStatus malformed_request() {
  return {Code::kInternal, "grpc: error unmarshalling request: the message is malformed"};
}

}  // namespace

void RequestHead::add(std::string_view name, std::string_view value) {
  constexpr std::string_view kBearer = "Bearer ";
  const std::string_view echoed = value.substr(0, kEchoedBytesMax);
  if (name == ":method") {
    is_post = value == "POST";
    is_head = value == "HEAD";
  } else if (name == ":path") {
    method = find_method(value);
    if (method == nullptr) refusal = unknown_method(echoed);
  } else if (name == "content-type") {
    has_grpc_type = is_grpc_type(value);
  } else if (name == "grpc-timeout") {
    timeout = parse_timeout(value);
    if (!timeout) refusal = {Code::kInternal, fmt::format("malformed grpc-timeout: {}", echoed)};
  } else if (name == "grpc-encoding" && value == "gzip") {
    encoding = Encoding::kGzip;
  } else if (name == "grpc-encoding" && !value.empty() && value != "identity") {
    refusal = {Code::kUnimplemented,
               fmt::format("grpc: Decompressor is not installed for grpc-encoding \"{}\"", echoed)};
  } else if (name == "token") {
    token = value;
  } else if (name == "authorization" && token.empty()) {
    token = value.substr(value.starts_with(kBearer) ? kBearer.size() : 0);
  } else if (name == "hasleader") {
    requires_leader = value == "true";
  } else if (name == "client-api-version") {
    is_etcds_go_client = true;
  }
}

std::optional<Duration> parse_timeout(std::string_view text) {
  constexpr std::size_t kDigitsMax = 8;
  constexpr Duration kLongest = std::chrono::hours(10 * 365 * 24);
  constexpr std::string_view kUnitNames = "HMSmun";
  constexpr Duration kUnits[] = {std::chrono::hours(1), std::chrono::minutes(1), seconds(1),
                                 milliseconds(1),       microseconds(1),         nanoseconds(1)};
  if (text.size() < 2 || text.size() > kDigitsMax + 1) return std::nullopt;
  const std::size_t unit = kUnitNames.find(text.back());
  const auto count = parse_number<std::uint32_t>(text.substr(0, text.size() - 1));
  if (unit == std::string_view::npos || !count) return std::nullopt;
  return *count > kLongest / kUnits[unit] ? kLongest : *count * kUnits[unit];
}

std::string percent_encode(std::string_view text) {
  std::string encoded;
  for (std::size_t i = 0; i < text.size(); ++i) {
    const auto c = static_cast<unsigned char>(text[i]);
    // HTTP/2 forbids a space at either end of a value.
    const bool inner_space = c == ' ' && i > 0 && i + 1 < text.size();
    if (inner_space || (c > ' ' && c <= '~' && c != '%')) {
      encoded += text[i];
    } else {
      encoded += fmt::format("%{:02X}", c);
    }
  }
  return encoded;
}

void MessageReader::feed(std::string_view bytes) {
  buffer_ += bytes;
}

std::size_t MessageReader::front_bytes() const {
  if (size() < kMessagePrefixBytes) return kMessagePrefixBytes;
  std::size_t length = 0;
  for (std::size_t i = 1; i < kMessagePrefixBytes; ++i) {
    length = length << 8 | static_cast<unsigned char>(buffer_[begin_ + i]);
  }
  return kMessagePrefixBytes + length;
}

CallStatus MessageReader::check_front(std::size_t message_bytes_max, Encoding encoding) const {
  if (size() < kMessagePrefixBytes) return {};
  const std::size_t length = front_bytes() - kMessagePrefixBytes;
  if (length > message_bytes_max) {
    return {Code::kResourceExhausted,
            fmt::format("grpc: received message larger than max ({} vs. {})", length,
                        message_bytes_max)};
  }
  const unsigned format = static_cast<unsigned char>(buffer_[begin_]);
  if (format == 0 || (format == 1 && encoding == Encoding::kGzip)) return {};
  if (format == 1) {
    return {Code::kInternal, "grpc: compressed flag set with identity or empty encoding"};
  }
  return {Code::kInternal, fmt::format("grpc: received unexpected payload format {}", format)};
}

std::optional<std::string_view> MessageReader::front() const {
  const std::size_t bytes = front_bytes();
  if (size() < bytes) return std::nullopt;
  return std::string_view(buffer_).substr(begin_, bytes).substr(kMessagePrefixBytes);
}

void MessageReader::pop() {
  begin_ += front_bytes();
  if (begin_ <= size()) return;
  // Swapping frees the memory, where assigning a short string would keep it.
  buffer_.substr(begin_).swap(buffer_);
  begin_ = 0;
}

void MessageReader::reserve_front() {
  buffer_.reserve(begin_ + front_bytes());
}

void MessageReader::clear() {
  std::string().swap(buffer_);
  begin_ = 0;
}

CallStatus inflate_message(std::string_view bytes, std::size_t bytes_max, std::string& inflated) {
  constexpr int kGzipOnly = 16 + MAX_WBITS;
  z_stream stream{};
  CHECK_EQ(inflateInit2(&stream, kGzipOnly), Z_OK);
  stream.next_in = reinterpret_cast<Bytef*>(const_cast<char*>(bytes.data()));
  stream.avail_in = static_cast<uInt>(bytes.size());
  int result = Z_OK;
  while (result == Z_OK && stream.total_out <= bytes_max) {
    inflated.resize(std::min<std::size_t>(2 * stream.total_out + 1024, bytes_max + 1));
    stream.next_out = reinterpret_cast<Bytef*>(inflated.data() + stream.total_out);
    stream.avail_out = static_cast<uInt>(inflated.size() - stream.total_out);
    result = inflate(&stream, Z_NO_FLUSH);
  }
  inflated.resize(stream.total_out);
  const bool is_whole = result == Z_STREAM_END && stream.avail_in == 0;
  inflateEnd(&stream);
  if (inflated.size() > bytes_max) {
    return {
        Code::kResourceExhausted,
        fmt::format("grpc: received message after decompression larger than max {}", bytes_max)};
  }
  if (!is_whole) return {Code::kInternal, "grpc: failed to decompress the received message"};
  return {};
}

CallStatus parse_request(std::string_view bytes, Message& request, std::size_t* memory_bytes) {
  constexpr std::size_t kUncountedBytesMax = 512;
  constexpr std::size_t kBytesPerField = 64;
  std::size_t fields = 0;
  const auto& type = *request.GetDescriptor();
  if (bytes.size() > kUncountedBytesMax && !count_fields(bytes, type, 0, fields)) {
    return malformed_request();
  }
  if (fields > kRequestFieldsMax) {
    return &type == pb::TxnRequest::descriptor() ? kTooManyOperations : kRequestTooLarge;
  }
  if (!request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()))) {
    return malformed_request();
  }
  if (memory_bytes != nullptr) *memory_bytes = bytes.size() + fields * kBytesPerField;
  return {};
}

CallStatus MessageWriter::append(const Message& last, std::vector<std::string> parts) {
  constexpr std::size_t kLengthMax = std::numeric_limits<std::int32_t>::max();
  const std::size_t last_bytes = last.ByteSizeLong();
  std::size_t length = last_bytes;
  for (const std::string& part : parts) length += part.size();
  if (length > kLengthMax) {
    return {Code::kResourceExhausted,
            fmt::format("grpc: trying to send message larger than max ({} vs. {})", length,
                        kLengthMax)};
  }
  char prefix[kMessagePrefixBytes] = {};
  for (std::size_t i = 1; i < kMessagePrefixBytes; ++i) {
    prefix[i] = static_cast<char>(length >> 8 * (kMessagePrefixBytes - 1 - i));
  }
  append_bytes({prefix, kMessagePrefixBytes});
  for (std::string& part : parts) {
    if (part.size() <= kCopiedBytesMax && tail_.size() <= kGrowingBytesMax) {
      tail_ += part;
    } else {
      seal_tail();
      sealed_.push_back(std::move(part));
    }
  }
  const std::size_t begin = tail_.size();
  tail_.resize(begin + last_bytes);
  last.SerializeWithCachedSizesToArray(reinterpret_cast<std::uint8_t*>(tail_.data() + begin));
  held_bytes_ += length;
  return {};
}

void MessageWriter::append_bytes(std::string_view bytes) {
  if (tail_.size() > kGrowingBytesMax) seal_tail();
  tail_ += bytes;
  held_bytes_ += bytes.size();
}

void MessageWriter::seal_tail() {
  if (!tail_.empty()) sealed_.emplace_back().swap(tail_);
}

void MessageWriter::take(std::size_t wanted, std::string& out) {
  CHECK_LE(wanted, size());
  while (wanted > 0) {
    std::string& first = sealed_.empty() ? tail_ : sealed_.front();
    const std::size_t bytes = std::min(wanted, first.size() - begin_);
    out.append(first, begin_, bytes);
    wanted -= bytes;
    begin_ += bytes;
    if (begin_ < first.size()) break;
    held_bytes_ -= std::exchange(begin_, 0);
    std::string().swap(first);
    if (!sealed_.empty()) sealed_.pop_front();
  }
}

void MessageWriter::clear() {
  sealed_.clear();
  std::string().swap(tail_);
  begin_ = held_bytes_ = 0;
}

}  // namespace coord::service::etcd
