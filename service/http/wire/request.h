// The head of a request, and the framing of its body (RFC 9112). No I/O.
//
// The parser is strict where a proxy and this server could disagree about where a request ends.
#pragma once

#include <kj/compat/http.h>

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "service/http/response.h"

namespace coord::service::http {

using Method = kj::HttpMethod;

// The headers that this server reads.
enum class Header {
  kAccept,
  kAcceptEncoding,
  kAcceptLanguage,
  kAuthorization,
  kConnection,
  kContentEncoding,
  kContentLength,
  kContentRange,
  kCoordCluster,
  kExpect,
  kGrpcAuthorization,
  kGrpcHasLeader,
  kGrpcTimeout,
  kGrpcToken,
  kHost,
  kIdempotencyKey,
  kIfMatch,
  kIfNoneMatch,
  kLastEventId,
  kOrigin,
  kReferer,
  kSecFetchMode,
  kSecFetchSite,
  kSecWebSocketKey,
  kSecWebSocketVersion,
  kTransferEncoding,
  kUpgrade,
  kUserAgent,
  kXForwardedHost,
};

// The size of the head that `input` starts with, including its empty line; 0 if it is incomplete.
// The first `searched` bytes are known not to complete it.
std::size_t head_size(std::string_view input, std::size_t searched);

class Request final {
 public:
  Request() = default;
  ~Request() noexcept;
  Request(const Request&) = delete;
  Request& operator=(const Request&) = delete;

  // Returns the refusal if the head is malformed. Call it once.
  std::optional<Response> parse(std::string_view head);

  Method method() const { return method_; }
  // Both are still percent-encoded.
  std::string_view path() const { return path_; }
  std::string_view query() const { return query_; }
  // Empty only in HTTP/1.0.
  std::string_view host() const { return host_; }
  // Repeated headers are joined by commas.
  std::optional<std::string_view> header(Header name) const;
  bool lists(Header name, std::string_view item) const;

  bool is_http_1_0() const { return http_1_0_; }
  bool wants_keep_alive() const;
  bool is_chunked() const { return chunked_; }
  std::uint64_t content_length() const { return content_length_; }
  bool has_body() const { return chunked_ || content_length_ != 0; }

 private:
  struct Field {
    Header name;
    std::string_view value;
    std::string joined = {};  // replaces the value if the header is repeated
  };

  std::optional<Response> check_request_line(std::string_view line);
  std::optional<Response> read_header_lines(std::string_view lines);
  void add_field(std::string_view name, std::string_view value);
  std::optional<Response> read_target(std::string_view target);
  std::optional<Response> read_framing();
  std::optional<Response> check_content() const;

  std::string head_;  // the views below point into it
  std::vector<Field> fields_;
  Method method_ = Method::GET;
  std::string_view path_;
  std::string_view query_;
  std::string_view host_;
  bool http_1_0_ = false;
  bool chunked_ = false;
  std::uint64_t content_length_ = 0;
};

// Extracts a body from the bytes that follow its head, as they arrive.
class BodyDecoder final {
 public:
  // Without a length, the body is chunked.
  explicit BodyDecoder(std::optional<std::uint64_t> length);

  // Appends the content at the start of `input` to `body`. Returns the number of bytes used, or
  // null if the chunks are malformed.
  std::optional<std::size_t> decode(std::string_view input, std::string& body);
  bool done() const { return state_ == State::kDone; }
  // Content that was announced but has not arrived.
  std::uint64_t remaining() const { return remaining_; }

 private:
  enum class State { kSize, kContent, kContentEnd, kTrailer, kDone };

  bool read_line(std::string_view line);

  const bool chunked_;
  State state_;
  std::uint64_t remaining_;
  std::size_t trailers_ = 0;
};

}  // namespace coord::service::http
