// What the RPC layer knows of other protocols' wire formats: enough to share a port with them, and
// to explain a connection that reached the wrong server.
#pragma once

#include <fmt/format.h>
#include <kj/exception.h>

#include <cstddef>
#include <span>
#include <string>
#include <string_view>

namespace coord::rpc {

// ALPN lists: each name follows its length. The first decrypted bytes select the protocol, so
// clients without ALPN work too. HTTP/2 serves only gRPC, whose clients offer nothing else, so
// browsers and curl must get HTTP/1.1.
inline constexpr std::string_view kProtocolsOffered = "\011coord-rpc";
inline constexpr std::string_view kProtocolsAccepted =
    "\011coord-rpc\010http/1.1\002h2\010http/1.0";
inline constexpr char kNoProtocolAccepted[] =
    "the client offers none of http/1.1, h2 and coord-rpc in ALPN";

// The refusal of a connection on which only one side uses TLS. Browsers and curl display the
// sentence, and clients go by the header.
inline std::string text_refusal(std::string_view sentence) {
  return fmt::format(
      "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain\r\nContent-Length: {}\r\n"
      "Coord-Refusal: tls\r\nConnection: close\r\n\r\n{}\n",
      sentence.size() + 1, sentence);
}

// `bytes` are at least a word, and no segment table.
inline const char* describe_foreign(std::span<const std::byte> bytes) {
  const std::string_view text(reinterpret_cast<const char*>(bytes.data()), bytes.size());
  if (text.starts_with("HTTP/") || text.starts_with('<')) return "it answers in HTTP";
  // A server begins with a short SETTINGS frame (RFC 9113, 3.4).
  if (text[0] == 0 && text[1] == 0 && text[3] == 4) return "it answers in HTTP/2";
  if (text[0] == 0x15 && text[1] == 3) return "it answers with a TLS alert";
  return "it does not speak Coord's protocol";
}

// The DISCONNECTED exception for another side that is no member of Coord. `symptom` is a clause.
inline kj::Exception foreign_protocol(const char* symptom) {
  return kj::Exception(kj::Exception::Type::DISCONNECTED, __FILE__, __LINE__,
                       kj::str(symptom,
                               " (an HTTP proxy, or etcd?): use a member's own address, or a proxy "
                               "that passes TCP through"));
}

}  // namespace coord::rpc
