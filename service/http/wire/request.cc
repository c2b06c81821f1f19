#include "service/http/wire/request.h"

#include <fmt/format.h>
#include <openssl/crypto.h>

#include <algorithm>
#include <array>

#include "raft/base/ascii.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

constexpr std::size_t kHeaderLinesMax = 100;
constexpr std::size_t kChunkLineBytesMax = 1024;

// In the order of Header.
constexpr auto kHeaderNames = std::to_array<std::string_view>({"Accept",
                                                               "Accept-Encoding",
                                                               "Accept-Language",
                                                               "Authorization",
                                                               "Connection",
                                                               "Content-Encoding",
                                                               "Content-Length",
                                                               "Content-Range",
                                                               "Coord-Cluster",
                                                               "Expect",
                                                               "Grpc-Metadata-Authorization",
                                                               "Grpc-Metadata-Hasleader",
                                                               "Grpc-Timeout",
                                                               "Grpc-Metadata-Token",
                                                               "Host",
                                                               "Idempotency-Key",
                                                               "If-Match",
                                                               "If-None-Match",
                                                               "Last-Event-ID",
                                                               "Origin",
                                                               "Referer",
                                                               "Sec-Fetch-Mode",
                                                               "Sec-Fetch-Site",
                                                               "Sec-WebSocket-Key",
                                                               "Sec-WebSocket-Version",
                                                               "Transfer-Encoding",
                                                               "Upgrade",
                                                               "User-Agent",
                                                               "X-Forwarded-Host"});
static_assert(kHeaderNames.size() == static_cast<std::size_t>(Header::kXForwardedHost) + 1);

// Whether a byte ends a header's name (RFC 9110 §5.6.2). Bytes beyond ASCII are tolerated.
constexpr auto kEndsName = [] {
  std::array<bool, 256> ends = {};
  for (const char c : std::string_view(" \t\"(),/:;<=>?@[\\]{}\x7f")) {
    ends[static_cast<unsigned char>(c)] = true;
  }
  return ends;
}();

// Removes the first line from `text`, and returns it without its LF or CRLF.
std::string_view take_line(std::string_view& text) {
  std::string_view line = take_until(text, '\n');
  if (line.ends_with('\r')) line.remove_suffix(1);
  return line;
}

bool has_control_character(std::string_view line) {
  return std::ranges::any_of(
      line, [](char c) { return static_cast<unsigned char>(c) < ' ' && c != '\t'; });
}

}  // namespace

std::size_t head_size(std::string_view input, std::size_t searched) {
  for (std::size_t end = input.find('\n', searched); end != std::string_view::npos;
       end = input.find('\n', end + 1)) {
    const std::string_view head = input.substr(0, end + 1);
    if (head.ends_with("\n\r\n") || head.ends_with("\n\n")) return head.size();
  }
  return 0;
}

// The head may have credentials.
Request::~Request() noexcept {
  OPENSSL_cleanse(head_.data(), head_.size());
}

std::optional<Response> Request::parse(std::string_view head) {
  head_ = head;
  std::string_view lines = head_;
  std::string_view line = take_line(lines);
  if (auto refusal = check_request_line(line)) return refusal;
  if (auto refusal = read_header_lines(lines)) return refusal;
  const std::string name(take_until(line, ' '));
  const kj::Maybe<Method> known = kj::tryParseHttpMethod(name.c_str());
  if (known == nullptr) return bad_request("the method is unknown", 501);
  method_ = known.orDefault(method_);
  if (auto refusal = read_target(take_until(line, ' '))) return refusal;
  return read_framing();
}

std::optional<std::string_view> Request::header(Header name) const {
  const auto field = std::ranges::find(fields_, name, &Field::name);
  if (field == fields_.end()) return std::nullopt;
  return field->joined.empty() ? field->value : std::string_view(field->joined);
}

bool Request::lists(Header name, std::string_view item) const {
  return http::lists(header(name).value_or(""), item);
}

bool Request::wants_keep_alive() const {
  if (lists(Header::kConnection, "close")) return false;
  return !http_1_0_ || lists(Header::kConnection, "keep-alive");
}

std::optional<Response> Request::check_request_line(std::string_view line) {
  const bool clean = !has_control_character(line) && !line.contains('\t');
  const std::string_view method = take_until(line, ' ');
  const std::string_view target = take_until(line, ' ');
  if (!clean || method.empty() || target.empty() || !line.starts_with("HTTP/")) {
    return bad_request(
        "the first line is not METHOD PATH HTTP/1.1: write a space in a path as %20");
  }
  http_1_0_ = line == "HTTP/1.0";
  if (http_1_0_ || line == "HTTP/1.1") return std::nullopt;
  return bad_request("this server speaks HTTP/1.1 and HTTP/1.0 only", 505);
}

std::optional<Response> Request::read_header_lines(std::string_view lines) {
  constexpr std::size_t kUsualFields = 6;
  fields_.reserve(kUsualFields);
  for (std::size_t number = 2;; ++number) {
    const std::string_view line = take_line(lines);
    if (line.empty()) return std::nullopt;
    if (number > kHeaderLinesMax + 1) {
      return bad_request(fmt::format("the request has more than {} headers", kHeaderLinesMax), 431);
    }
    const auto ends_name = [](char c) { return kEndsName[static_cast<unsigned char>(c)]; };
    const std::string_view name(line.begin(), std::ranges::find_if(line, ends_name));
    if (name.empty() || !line.substr(name.size()).starts_with(':') || has_control_character(line)) {
      return bad_request(fmt::format("line {} of the request is not NAME: VALUE", number));
    }
    add_field(name, trim(line.substr(name.size() + 1)));
  }
}

void Request::add_field(std::string_view name, std::string_view value) {
  const auto known = std::ranges::find_if(kHeaderNames, [name](std::string_view each) {
    return each.size() == name.size() && equals_ignoring_case(each, name);
  });
  if (known == kHeaderNames.end()) return;
  const auto id = static_cast<Header>(known - kHeaderNames.begin());
  const auto field = std::ranges::find(fields_, id, &Field::name);
  if (field == fields_.end()) {
    fields_.push_back({id, value});
  } else if (value.empty() || field->value.empty()) {
    // An empty Content-Length or If-Match is refused, and another one must not hide it.
    *field = {id, ""};
  } else {
    if (field->joined.empty()) field->joined = field->value;
    field->joined.append(", ").append(value);
  }
}

std::optional<Response> Request::read_target(std::string_view target) {
  host_ = header(Header::kHost).value_or("");
  if ((host_.empty() && !http_1_0_) || host_.find_first_of(", ") != std::string_view::npos) {
    return bad_request("the request needs exactly one Host header");
  }
  // The absolute form, which proxies may send, overrides Host.
  for (const std::string_view scheme : {"http://", "https://"}) {
    if (!equals_ignoring_case(target.substr(0, scheme.size()), scheme)) continue;
    target.remove_prefix(scheme.size());
    host_ = target.substr(0, target.find_first_of("/?"));
    target.remove_prefix(host_.size());
    break;
  }
  path_ = take_until(target, '?');
  query_ = target;
  if (path_.empty()) path_ = "/";
  return std::nullopt;
}

std::optional<Response> Request::read_framing() {
  const auto length = header(Header::kContentLength);
  if (const auto coding = header(Header::kTransferEncoding)) {
    if (length || http_1_0_) {
      return bad_request("Transfer-Encoding is not allowed with Content-Length or in HTTP/1.0");
    }
    chunked_ = equals_ignoring_case(*coding, "chunked");
    if (!chunked_) return bad_request("the only supported Transfer-Encoding is chunked", 501);
  }
  const auto bytes = parse_number(length.value_or("0"));
  if (!bytes) return bad_request("Content-Length must be one decimal number");
  content_length_ = *bytes;
  const auto expectation = header(Header::kExpect);
  if (expectation && !expectation->empty() && !equals_ignoring_case(*expectation, "100-continue")) {
    return bad_request("the only supported expectation is 100-continue", 417);
  }
  return check_content();
}

// A part of a value, or its compressed form, must not be stored as the value.
std::optional<Response> Request::check_content() const {
  if (method_ == Method::GET || method_ == Method::HEAD) return std::nullopt;
  if (header(Header::kContentRange)) {  // RFC 9110 §14.5
    return bad_request("Content-Range is not supported: send the whole body");
  }
  // Other words are ignored, because some libraries put the character set here.
  for (auto codings = header(Header::kContentEncoding).value_or(""); !codings.empty();) {
    if (!is_compression(trim(take_until(codings, ','))) || !has_body()) continue;
    Response refusal = bad_request(
        "Content-Encoding is not supported: send the body uncompressed or, to store compressed "
        "bytes, without the header",
        415);
    refusal.add_header("Accept-Encoding", "identity");
    return refusal;
  }
  return std::nullopt;
}

BodyDecoder::BodyDecoder(std::optional<std::uint64_t> length)
    : chunked_(!length),
      state_(!length        ? State::kSize
             : *length == 0 ? State::kDone
                            : State::kContent),
      remaining_(length.value_or(0)) {}

std::optional<std::size_t> BodyDecoder::decode(std::string_view input, std::string& body) {
  std::size_t used = 0;
  while (!done() && used < input.size()) {
    const std::string_view rest = input.substr(used);
    if (state_ == State::kContent) {
      const std::string_view content = rest.substr(0, remaining_);
      body += content;
      used += content.size();
      remaining_ -= content.size();
      if (remaining_ == 0) state_ = chunked_ ? State::kContentEnd : State::kDone;
      continue;
    }
    const std::string_view line = rest.substr(0, rest.find('\n'));
    if (line.size() > kChunkLineBytesMax) return std::nullopt;
    if (line.size() == rest.size()) break;
    // Unlike in the head, a bare LF is refused: proxies differ in how they read it here.
    if (!line.ends_with('\r') || !read_line(line.substr(0, line.size() - 1))) return std::nullopt;
    used += line.size() + 1;
  }
  return used;
}

bool BodyDecoder::read_line(std::string_view line) {
  if (has_control_character(line)) return false;
  if (state_ == State::kContentEnd) {
    state_ = State::kSize;
    return line.empty();
  }
  if (state_ == State::kTrailer) {
    if (line.empty()) state_ = State::kDone;
    return ++trailers_ <= kHeaderLinesMax;
  }
  const auto size = parse_number(trim(take_until(line, ';')), 16);
  if (!size) return false;
  remaining_ = *size;
  state_ = remaining_ == 0 ? State::kTrailer : State::kContent;
  return true;
}

}  // namespace coord::service::http
