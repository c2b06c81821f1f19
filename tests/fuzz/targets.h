// The fuzz targets: code that parses bytes from strangers. See README.md.
#pragma once

#include <kj/async-io.h>

#include <string>
#include <string_view>
#include <vector>

#include "schema/rpc/loop.h"

namespace coord::fuzz {

struct Target {
  // Aborts if the input causes anything but an orderly answer or refusal.
  void (*run)(std::string_view input);
  // Valid inputs, from which mutations start.
  std::vector<std::string> (*seeds)();
};

extern const Target rpc_target;
extern const Target tls_target;
extern const Target http_target;
extern const Target login_target;
extern const Target zookeeper_target;
extern const Target http2_target;
extern const Target grpc_target;
extern const Target messages_target;
extern const Target snapshot_target;
extern const Target import_target;
extern const Target native_target;
extern const Target formats_target;
extern const Target jwt_target;
extern const Target sasl_target;
extern const Target settings_target;
extern const Target coordctl_target;

// Sends `input`, closes that direction, and returns what the other side sends until it closes too.
// Throws if that takes ten seconds.
inline std::string exchange(rpc::Loop& loop, kj::AsyncIoStream& stream, std::string_view input) {
  auto answer = stream.write(input.data(), input.size())
                    .then([&stream] {
                      stream.shutdownWrite();
                      return stream.readAllBytes();
                    })
                    .catch_([](kj::Exception&&) { return kj::Array<kj::byte>(); });
  const auto bytes =
      loop.timer().timeoutAfter(10 * kj::SECONDS, kj::mv(answer)).wait(loop.wait_scope());
  return {bytes.begin(), bytes.end()};
}

}  // namespace coord::fuzz
