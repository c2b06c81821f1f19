// Blocks an I/O thread for as long as this object exists.
#pragma once

#include <latch>
#include <memory>

#include "schema/rpc/threads/io_threads.h"

namespace coord::test {

class FrozenThread final {
 public:
  explicit FrozenThread(rpc::IoThread& thread) {
    thread.loop().post([latches = latches_] {
      latches->entered.count_down();
      latches->released.wait();
    });
    latches_->entered.wait();
  }
  ~FrozenThread() { latches_->released.count_down(); }
  FrozenThread(const FrozenThread&) = delete;

 private:
  struct Latches {
    std::latch entered{1};
    std::latch released{1};
  };
  const std::shared_ptr<Latches> latches_ = std::make_shared<Latches>();
};

}  // namespace coord::test
