#include "raft/base/hash.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

namespace coord {

std::uint64_t hash64_avx2(const void* bytes, std::size_t size, std::uint64_t seed);

std::uint64_t hash64(std::span<const std::byte> bytes, std::uint64_t seed) {
#ifdef __x86_64__
  if (__builtin_cpu_supports("avx2")) return hash64_avx2(bytes.data(), bytes.size(), seed);
#endif
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

struct Hasher64::Impl {
  XXH3_state_t state;
};

Hasher64::Hasher64() : impl_(std::make_unique<Impl>()) {
  XXH3_64bits_reset(&impl_->state);
}
Hasher64::~Hasher64() = default;

void Hasher64::update(std::span<const std::byte> bytes) {
  XXH3_64bits_update(&impl_->state, bytes.data(), bytes.size());
}

std::uint64_t Hasher64::value() const {
  return XXH3_64bits_digest(&impl_->state);
}

}  // namespace coord
