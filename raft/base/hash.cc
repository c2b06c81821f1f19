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

}  // namespace coord
