// The unit of log writes.
#pragma once

#include <array>
#include <cstddef>

namespace coord::raft {

inline constexpr std::size_t kBlockBytes = 4096;

struct alignas(kBlockBytes) Block {
  std::array<std::byte, kBlockBytes> bytes;
};

}  // namespace coord::raft
