// Limits the size of one write's reply: what it reads, and the previous values that it asks for.
// The first record is allowed whatever its size, since a server may be configured for large values.
// The limit is the same on every member, because exceeding it fails the write.
#pragma once

#include <algorithm>
#include <cstddef>

#include "raft/base/limits.h"
#include "raft/base/result.h"

namespace coord::service {

class ReplyBudget {
 public:
  std::size_t left() const { return left_; }

  // Errors: kRequestTooLarge.
  Status spend(std::size_t bytes) {
    const bool first = left_ == limits::kResponseBytesMax;
    if (bytes > left_ && !first) {
      return make_error(ErrorCode::kRequestTooLarge,
                        "the reply to this write would exceed {} bytes", limits::kResponseBytesMax);
    }
    left_ -= std::min(left_, bytes);
    return Status::success();
  }

 private:
  std::size_t left_ = limits::kResponseBytesMax;
};

}  // namespace coord::service
