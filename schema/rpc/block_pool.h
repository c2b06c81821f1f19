// A pool of buffers that streams borrow while data is in flight, so that an idle connection holds
// none. One pool per block size and loop; loop thread only. A block must return to its own pool.
#pragma once

#include <cstddef>
#include <memory>
#include <utility>
#include <vector>

namespace coord::rpc {

class BlockPool {
 public:
  using Block = std::unique_ptr<std::byte[]>;

  // Keeps at most `spare_max` unused blocks, and frees the rest.
  BlockPool(std::size_t block_bytes, std::size_t spare_max)
      : block_bytes_(block_bytes), spare_max_(spare_max) {}

  std::size_t block_bytes() const { return block_bytes_; }

  Block take() {
    if (spare_.empty()) return Block(new std::byte[block_bytes_]);
    Block block = std::move(spare_.back());
    spare_.pop_back();
    return block;
  }
  void give_back(Block block) {
    if (spare_.size() < spare_max_) spare_.push_back(std::move(block));
  }

 private:
  std::size_t block_bytes_;
  std::size_t spare_max_;
  std::vector<Block> spare_;
};

}  // namespace coord::rpc
