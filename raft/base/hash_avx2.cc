// hash64() for x86 processors with AVX2, on which a long input takes half the instructions.
// xxHash has such a dispatch of its own, but Debian's static library lacks it.
//
// Only this file is compiled for them. It must use no inline function that other files share, or
// the linker could give them this version.
#include <cstddef>
#include <cstdint>

#define XXH_INLINE_ALL
#include <xxhash.h>

namespace coord {

std::uint64_t hash64_avx2(const void* bytes, std::size_t size, std::uint64_t seed) {
  return XXH3_64bits_withSeed(bytes, size, seed);
}

}  // namespace coord
