#include "service/http/wire/websocket.h"

#include <openssl/sha.h>

#include <array>

#include "raft/base/encoding.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

// The first byte of a frame: an opcode, and whether the frame ends its message.
constexpr unsigned kContinuationFrame = 0x0;
constexpr unsigned kTextFrame = 0x1;
constexpr unsigned kBinaryFrame = 0x2;
constexpr unsigned kCloseFrame = 0x8;
constexpr unsigned kPingFrame = 0x9;
constexpr unsigned kPongFrame = 0xa;
constexpr unsigned kFinalFrame = 0x80;
// The second byte: the length, or how many bytes it takes, and whether a mask follows.
constexpr unsigned kShortLengthMax = 125;
constexpr unsigned kLengthIn2Bytes = 126;
constexpr unsigned kLengthIn8Bytes = 127;
constexpr unsigned kMasked = 0x80;
constexpr std::size_t kMaskBytes = 4;

void append_big_endian(std::string& out, std::uint64_t number, int bytes) {
  while (bytes-- > 0) out += static_cast<char>(number >> (8 * bytes));
}

void append_frame(std::string& out, unsigned first_byte, std::string_view payload) {
  out += static_cast<char>(first_byte);
  if (payload.size() <= kShortLengthMax) {
    append_big_endian(out, payload.size(), 1);
  } else if (payload.size() <= 0xffff) {
    append_big_endian(out, kLengthIn2Bytes, 1);
    append_big_endian(out, payload.size(), 2);
  } else {
    append_big_endian(out, kLengthIn8Bytes, 1);
    append_big_endian(out, payload.size(), 8);
  }
  out += payload;
}

}  // namespace

bool is_websocket(const Request& request) {
  return request.lists(Header::kUpgrade, "websocket");
}

Response websocket_handshake(const Request& request) {
  constexpr std::size_t kNonceBytes = 16;
  const std::string_view key = request.header(Header::kSecWebSocketKey).value_or("");
  if (request.method() != Method::GET || request.is_http_1_0() ||
      !request.lists(Header::kConnection, "upgrade") ||
      from_base64(key).value_or("").size() != kNonceBytes) {
    return bad_request(
        "a WebSocket handshake needs GET, HTTP/1.1, Connection: Upgrade and a Sec-WebSocket-Key");
  }
  if (request.header(Header::kSecWebSocketVersion) != "13") {
    Response refusal = bad_request("the only supported WebSocket version is 13", 426);
    refusal.add_header("Sec-WebSocket-Version", "13");
    return refusal;
  }
  const std::string challenge = std::string(key) + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
  std::array<unsigned char, SHA_DIGEST_LENGTH> digest{};
  SHA1(reinterpret_cast<const unsigned char*>(challenge.data()), challenge.size(), digest.data());
  Response response("", "", 101);
  response.add_header("Upgrade", "websocket");
  response.add_header("Sec-WebSocket-Accept", to_base64(std::string(digest.begin(), digest.end())));
  return response;
}

void append_text_frame(std::string& out, std::string_view text, Fragment fragment) {
  append_frame(
      out, (fragment.first ? kTextFrame : kContinuationFrame) | (fragment.last ? kFinalFrame : 0),
      text);
}

void append_close_frame(std::string& out, CloseCode code) {
  std::string payload;
  append_big_endian(payload, static_cast<std::uint16_t>(code), 2);
  append_frame(out, kFinalFrame | kCloseFrame, payload);
}

FramesRead answer_frames(std::string_view input, std::string& out) {
  const auto close = [&](CloseCode code) {
    append_close_frame(out, code);
    return FramesRead{.bytes = input.size(), .closed = true};
  };
  std::string_view rest = input;
  while (rest.size() >= 2) {
    const unsigned first = static_cast<unsigned char>(rest[0]);
    const unsigned second = static_cast<unsigned char>(rest[1]);
    const unsigned opcode = first & ~kFinalFrame;
    const std::size_t length = second & ~kMasked;
    if (opcode == kTextFrame || opcode == kBinaryFrame) return close(CloseCode::kUnsupportedData);
    if (opcode < kCloseFrame || opcode > kPongFrame || (first & kFinalFrame) == 0 ||
        (second & kMasked) == 0 || length > kShortLengthMax) {
      return close(CloseCode::kProtocolError);
    }
    if (rest.size() < 2 + kMaskBytes + length) break;
    if (opcode == kCloseFrame) return close(CloseCode::kNormal);
    if (opcode == kPingFrame) {
      std::string payload(rest.substr(2 + kMaskBytes, length));
      for (std::size_t i = 0; i < length; ++i) payload[i] ^= rest[2 + i % kMaskBytes];
      append_frame(out, kFinalFrame | kPongFrame, payload);
    }
    rest.remove_prefix(2 + kMaskBytes + length);
  }
  return {.bytes = input.size() - rest.size()};
}

}  // namespace coord::service::http
