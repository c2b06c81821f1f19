// The account of a measured stream, for tests.
#pragma once

#include <cstddef>
#include <memory>

#include "schema/rpc/net/meter.h"

namespace coord::test {

// Allows everything.
class BoundlessAccount final : public rpc::Meter::Account {
 public:
  // `bytes`, unless it is null, receives each report.
  explicit BoundlessAccount(std::size_t* bytes = nullptr) : bytes_(bytes) {}

  void report(const rpc::Meter::Usage& usage) override {
    if (bytes_ != nullptr) *bytes_ = usage.bytes;
  }
  bool may_read_ahead() const override { return true; }
  bool needs_turn(std::size_t) const override { return false; }
  bool admit(std::size_t, std::size_t) override { return true; }
  kj::Promise<void> when_admitted() override { return kj::READY_NOW; }
  std::shared_ptr<void> finish() override { return nullptr; }

 private:
  std::size_t* const bytes_;
};

}  // namespace coord::test
