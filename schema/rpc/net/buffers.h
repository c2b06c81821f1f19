// The memory of a stream's input and output. Loop thread only.
#pragma once

#include <sys/uio.h>

#include <algorithm>
#include <cstddef>
#include <cstring>
#include <memory>
#include <span>
#include <utility>
#include <vector>

#include "raft/base/check.h"

namespace coord::rpc {

// A pool of buffers that streams borrow while data is in flight, so that an idle connection holds
// none. One pool per block size and loop. A block must return to its own pool.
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

// The output buffer of one socket: appended by copying, and sent from the front with as few system
// calls as possible. Holds blocks only while it is not empty. Owned by a Stream.
class WriteQueue {
 public:
  explicit WriteQueue(BlockPool& pool) : pool_(pool) {}
  ~WriteQueue() { clear(); }
  WriteQueue(const WriteQueue&) = delete;

  std::size_t size() const { return size_; }
  bool empty() const { return size_ == 0; }

  void append(const void* data, std::size_t bytes) {
    const auto* source = static_cast<const std::byte*>(data);
    while (bytes > 0) {
      if (blocks_.empty() || tail_ == pool_.block_bytes()) {
        blocks_.push_back(pool_.take());
        tail_ = 0;
      }
      const std::size_t n = std::min(bytes, pool_.block_bytes() - tail_);
      std::memcpy(blocks_.back().get() + tail_, source, n);
      tail_ += n;
      size_ += n;
      source += n;
      bytes -= n;
    }
  }

  // Fills `pieces` with the front of the queue, for one writev; returns how many it filled.
  std::size_t front(std::span<iovec> pieces) const {
    std::size_t count = 0;
    std::size_t begin = head_;
    for (const auto& block : blocks_) {
      if (count == pieces.size()) break;
      const std::size_t end = &block == &blocks_.back() ? tail_ : pool_.block_bytes();
      pieces[count++] = {block.get() + begin, end - begin};
      begin = 0;
    }
    return count;
  }

  void consume(std::size_t bytes) {
    CHECK_LE(bytes, size_);
    size_ -= bytes;
    if (size_ == 0) return clear();
    head_ += bytes;
    auto unsent = blocks_.begin();
    for (; head_ >= pool_.block_bytes(); head_ -= pool_.block_bytes()) {
      pool_.give_back(std::move(*unsent++));
    }
    blocks_.erase(blocks_.begin(), unsent);
  }

  void clear() {
    for (auto& block : blocks_) pool_.give_back(std::move(block));
    blocks_.clear();
    head_ = tail_ = size_ = 0;
  }

 private:
  BlockPool& pool_;
  std::vector<BlockPool::Block> blocks_;
  std::size_t head_ = 0;  // offset of the unsent bytes in the first block
  std::size_t tail_ = 0;  // offset of the free space in the last block
  std::size_t size_ = 0;
};

}  // namespace coord::rpc
