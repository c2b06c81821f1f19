// The server's side of a WebSocket that only sends (RFC 6455). No I/O.
//
// kj-http's WebSocket cannot send a message in fragments, which a large revision needs, and its
// handshake is available only through its own server.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "service/http/response.h"
#include "service/http/wire/request.h"

namespace coord::service::http {

bool is_websocket(const Request& request);
// Status 101, or the refusal of a malformed handshake.
Response websocket_handshake(const Request& request);

struct Fragment {
  bool first = true;
  bool last = true;
};
void append_text_frame(std::string& out, std::string_view text, Fragment fragment);

enum class CloseCode : std::uint16_t {
  kNormal = 1000,
  kProtocolError = 1002,
  kUnsupportedData = 1003,
  kFailed = 1011,
};
void append_close_frame(std::string& out, CloseCode code);

struct FramesRead {
  std::size_t bytes = 0;  // of whole frames
  bool closed = false;    // a close frame has been appended, and nothing more may be sent
};
// Reads the client's frames, and appends the replies to `out`. Pings are answered. A message closes
// the WebSocket, because a watch takes none.
FramesRead answer_frames(std::string_view input, std::string& out);

}  // namespace coord::service::http
