// Parses the framing of Cap'n Proto's standard stream encoding from partial input. Pure; used by
// MessageStream.
#pragma once

#include <capnp/serialize.h>
#include <kj/array.h>
#include <kj/exception.h>
#include <kj/memory.h>

#include <cstddef>
#include <optional>
#include <span>
#include <vector>

namespace coord::rpc {

// The size of the message that starts at `bytes`, including its segment table; nullopt while the
// table is incomplete. Throws if the table announces more than `bytes_max` or too many segments.
std::optional<std::size_t> framed_size(std::span<const std::byte> bytes, std::size_t bytes_max);

// Returns a reader over a copy of one complete framed message.
kj::Own<capnp::MessageReader> read_framed(std::span<const std::byte> message,
                                          capnp::ReaderOptions options);

// Reassembles a message that arrives in pieces. Allocates at most four times the bytes received.
class MessageAssembler {
 public:
  explicit MessageAssembler(std::size_t bytes_max) : bytes_max_(bytes_max) {}

  bool empty() const { return bytes_.empty(); }
  std::size_t received() const { return bytes_.size(); }
  // Known once the segment table has arrived.
  std::optional<std::size_t> size() const { return size_; }
  bool complete() const { return size_.has_value() && bytes_.size() == *size_; }
  // Consumes this message's bytes from the front of `source`, and returns their number.
  std::size_t take(std::span<const std::byte> source);
  // Moves the complete message into a reader.
  kj::Own<capnp::MessageReader> read(capnp::ReaderOptions options);

 private:
  std::size_t bytes_max_;
  std::vector<std::byte> bytes_;
  std::optional<std::size_t> size_;
};

}  // namespace coord::rpc
