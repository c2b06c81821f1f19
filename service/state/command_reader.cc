#include "service/state/command_reader.h"

#include <cstring>
#include <limits>
#include <string>

#include "service/state/state.h"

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

Result<KeyRange> to_range(schema::KeyRange::Reader range) {
  const auto result = to_unchecked_range(range);
  if (!result) return unsupported("kind of range");
  if (Status status = validate(*result); !status.ok()) return status.error();
  return *result;
}

Result<LockName> to_lock_name(schema::LockName::Reader name) {
  LockName result{name.getElection(), std::string(to_view(name.getName()))};
  if (result.name.empty()) {
    return make_error(ErrorCode::kEmptyKey, "the name of a lock must not be empty");
  }
  return result;
}

Result<LockMode> to_lock_mode(schema::LockAcquire::Mode mode) {
  switch (mode) {
    case schema::LockAcquire::Mode::EXCLUSIVE:
      return LockMode::kExclusive;
    case schema::LockAcquire::Mode::SHARED:
      return LockMode::kShared;
  }
  return unsupported("lock mode");
}

Error unsupported(std::string_view what) {
  return make_error(ErrorCode::kUnsupported, "this version does not support that {}", what);
}

}  // namespace coord::service
