// The bytes of one HTTP/2 connection after its preface, through gRPC to a real member.
#include <kj/async-io.h>

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "schema/rpc/task.h"
#include "tests/fuzz/etcd_member.h"
#include "tests/fuzz/targets.h"

namespace coord::fuzz {

namespace {

// The client port hands a connection to this server only if it starts with these bytes.
constexpr std::string_view kPreface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
// The member works between pieces, so that frames also meet calls that are in progress or over.
constexpr std::size_t kPieceBytes = 96;
constexpr std::size_t kPiecesMax = 16;

rpc::Task<void> discard(kj::AsyncIoStream& stream) {
  char buffer[4096];
  for (;;) {
    const std::size_t bytes = co_await stream.tryRead(buffer, 1, sizeof(buffer));
    if (bytes == 0) break;
  }
}

// Returns the number of methods that succeeded.
std::size_t send_frames(std::string_view input) {
  EtcdMember member;
  {
    auto stream = member.connect();
    const auto ignore = [](kj::Exception&&) {};
    const auto reading = discard(*stream).promise().eagerlyEvaluate(ignore);
    const auto write = [&](std::string_view bytes) {
      auto writing = stream->write(bytes.data(), bytes.size()).eagerlyEvaluate(ignore);
      member.settle();
      return writing.poll(member.cluster().scope());
    };
    bool taken = write(kPreface);
    for (std::size_t count = 1; taken && !input.empty(); ++count) {
      const std::string_view piece = count < kPiecesMax ? input.substr(0, kPieceBytes) : input;
      input.remove_prefix(piece.size());
      taken = write(piece);
    }
  }
  const std::size_t succeeded = member.succeeded().size();
  member.check_health();
  return succeeded;
}

// RFC 9113, section 6.
enum FrameType : char {
  kData,
  kHeaders,
  kPriority,
  kReset,
  kSettings,
  kPing = 6,
  kGoAway,
  kWindowUpdate,
  kContinuation
};
enum FrameFlag : char { kEndStream = 1, kAck = 1, kEndHeaders = 4, kPadded = 8 };

std::string big_endian(std::size_t value, int bytes) {
  std::string text;
  while (bytes-- > 0) text += static_cast<char>(value >> 8 * bytes);
  return text;
}

std::string frame(FrameType type, int flags, std::size_t stream, const std::string& payload = "") {
  return big_endian(payload.size(), 3) + static_cast<char>(type) + static_cast<char>(flags) +
         big_endian(stream, 4) + payload;
}

// In HPACK, as a literal that is added to the dynamic table (RFC 7541, section 6.2.1).
std::string header(const std::string& name, const std::string& value) {
  return '\x40' + big_endian(name.size(), 1) + name + big_endian(value.size(), 1) + value;
}

std::string request_headers(const std::string& method) {
  // The first two are ":method: POST" and ":scheme: http" of the static table.
  return "\x83\x86" + header(":path", "/etcdserverpb." + method) + header(":authority", "x") +
         header("content-type", "application/grpc");
}

std::vector<std::string> http2_seeds() {
  const std::string start = frame(kSettings, 0, 0) + frame(kSettings, kAck, 0);
  const std::string put = framed(wire<pb::PutRequest>("key: 'a' value: 'b'"));
  const auto call = [](std::size_t stream, const std::string& method, const std::string& body,
                       int flags) {
    return frame(kHeaders, kEndHeaders, stream, request_headers(method)) +
           frame(kData, flags, stream, body);
  };
  const std::string range = framed(wire<pb::RangeRequest>("key: 'a'"));
  const std::string watch = framed(wire<pb::WatchRequest>("create_request { key: 'a' }"));
  const std::string tiny_window = big_endian(4, 2) + big_endian(7, 4);

  const std::vector<std::string> seeds = {
      // The second call takes its headers from the dynamic table.
      start + call(1, "KV/Put", put, kEndStream) +
          frame(kHeaders, kEndHeaders, 3, "\x83\x86\xc0\xbf\xbe") +
          frame(kData, kEndStream, 3, put) + call(5, "KV/Range", range, kEndStream) +
          frame(kPing, 0, 0, "12345678"),
      start + frame(kHeaders, 0, 1, request_headers("KV/Put")) +
          frame(kContinuation, kEndHeaders, 1, header("grpc-timeout", "5S")) +
          frame(kPriority, 0, 1, big_endian(0, 5)) + frame(kData, 0, 1, put.substr(0, 3)) +
          frame(kData, kPadded, 1, '\2' + put.substr(3) + "..") + frame(kData, kEndStream, 1) +
          frame(kGoAway, 0, 0, big_endian(0, 8)),
      frame(kSettings, 0, 0, tiny_window) + call(1, "Watch/Watch", watch, 0) +
          call(3, "KV/Put", put, kEndStream) + frame(kWindowUpdate, 0, 3, big_endian(1000, 4)) +
          frame(kWindowUpdate, 0, 1, big_endian(40, 4)) + call(5, "KV/Range", range, 0) +
          frame(kReset, 0, 1, big_endian(8, 4)) + frame(kWindowUpdate, 0, 0, big_endian(1, 4)),
  };
  for (const std::string& seed : seeds) CHECK_GT(send_frames(seed), 0u);
  return seeds;
}

}  // namespace

const Target http2_target{[](std::string_view input) { send_frames(input); }, http2_seeds};

}  // namespace coord::fuzz
