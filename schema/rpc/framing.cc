#include "schema/rpc/framing.h"

#include <kj/debug.h>

#include <algorithm>
#include <bit>
#include <cstdint>
#include <cstring>
#include <utility>

#include "schema/rpc/other_protocols.h"

namespace coord::rpc {

namespace {

constexpr std::size_t kSegmentsMax = 512;  // the library's own bound
constexpr std::size_t kWord = sizeof(capnp::word);
// Reserve at most this multiple of the bytes that arrived earlier, and so passed the caller's
// checks. Reserving ahead avoids repeated reallocation.
constexpr std::size_t kReserveFactor = 4;

static_assert(std::endian::native == std::endian::little, "the table is little-endian");

std::uint32_t table_entry(std::span<const std::byte> bytes, std::size_t index) {
  std::uint32_t value;
  std::memcpy(&value, bytes.data() + index * sizeof(value), sizeof(value));
  return value;
}

struct BytesHolder {
  std::vector<std::byte> bytes;
};

// A base class holds the bytes, so that they are initialized before the reader.
class OwningReader final : private BytesHolder, public capnp::FlatArrayMessageReader {
 public:
  OwningReader(std::vector<std::byte> message, capnp::ReaderOptions options)
      : BytesHolder{std::move(message)},
        capnp::FlatArrayMessageReader(
            kj::arrayPtr(reinterpret_cast<const capnp::word*>(bytes.data()), bytes.size() / kWord),
            options) {}
  ~OwningReader() noexcept override {}
};

}  // namespace

std::optional<std::size_t> framed_size(std::span<const std::byte> bytes, std::size_t bytes_max) {
  if (bytes.size() < kWord) return std::nullopt;
  const std::size_t segments = std::size_t{table_entry(bytes, 0)} + 1;
  if (segments >= kSegmentsMax) kj::throwFatalException(foreign_protocol(describe_foreign(bytes)));
  const std::size_t table_bytes = (segments / 2 + 1) * kWord;
  if (bytes.size() < table_bytes) return std::nullopt;
  std::size_t size = table_bytes;
  for (std::size_t i = 1; i <= segments; ++i) size += table_entry(bytes, i) * kWord;
  KJ_REQUIRE(size <= bytes_max, "a message is too large", size, bytes_max);
  return size;
}

kj::Own<capnp::MessageReader> read_framed(std::span<const std::byte> message,
                                          capnp::ReaderOptions options) {
  return kj::heap<OwningReader>(std::vector(message.begin(), message.end()), options);
}

std::size_t MessageAssembler::take(std::span<const std::byte> source) {
  const std::size_t arrived = bytes_.size();
  std::size_t taken = 0;
  while (!complete() && taken < source.size()) {
    // Take the segment table word by word: the message size is unknown until it is complete.
    const std::size_t wanted =
        size_.has_value() ? *size_ - bytes_.size() : kWord - bytes_.size() % kWord;
    const std::size_t n = std::min(wanted, source.size() - taken);
    if (size_.has_value()) {
      bytes_.reserve(std::max(bytes_.size() + n, std::min(*size_, kReserveFactor * arrived)));
    }
    bytes_.insert(bytes_.end(), source.begin() + static_cast<std::ptrdiff_t>(taken),
                  source.begin() + static_cast<std::ptrdiff_t>(taken + n));
    taken += n;
    if (!size_.has_value()) size_ = framed_size(bytes_, bytes_max_);
  }
  return taken;
}

kj::Own<capnp::MessageReader> MessageAssembler::read(capnp::ReaderOptions options) {
  size_.reset();
  return kj::heap<OwningReader>(std::exchange(bytes_, {}), options);
}

}  // namespace coord::rpc
