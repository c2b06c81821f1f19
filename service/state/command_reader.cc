#include "service/state/command_reader.h"

#include <cstring>
#include <limits>

namespace coord::service {

namespace {

// The bytes come from our own log, and their size and depth were limited when they were proposed.
// Cap'n Proto's default limits would be redundant, and could differ between its versions.
capnp::ReaderOptions reader_options() {
  capnp::ReaderOptions options;
  options.traversalLimitInWords = std::numeric_limits<std::uint64_t>::max();
  options.nestingLimit = 1024;
  return options;
}

bool is_aligned(const Bytes& payload) {
  return reinterpret_cast<std::uintptr_t>(payload.data()) % alignof(capnp::word) == 0;
}

kj::Array<capnp::word> aligned_copy(const Bytes& payload) {
  if (is_aligned(payload)) return nullptr;
  auto words = kj::heapArray<capnp::word>(payload.size() / sizeof(capnp::word));
  std::memcpy(words.begin(), payload.data(), words.size() * sizeof(capnp::word));
  return words;
}

kj::ArrayPtr<const capnp::word> words_of(const Bytes& payload, const kj::Array<capnp::word>& copy) {
  if (!is_aligned(payload)) return copy;
  return kj::arrayPtr(reinterpret_cast<const capnp::word*>(payload.data()),
                      payload.size() / sizeof(capnp::word));
}

}  // namespace

CommandReader::CommandReader(const Bytes& payload)
    : copy_(aligned_copy(payload)), message_(words_of(payload, copy_), reader_options()) {}

}  // namespace coord::service
