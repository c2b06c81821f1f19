// What all connections of one ZooKeeper server share. Loop thread.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "service/frontend/context.h"
#include "service/frontend/memory_budget.h"
#include "service/zookeeper/server.h"

namespace coord::service::zookeeper {

class Shared final : public frontend::Context {
 public:
  Shared(RequestLimits allowed, Dependencies given, frontend::MemoryBudget& budget)
      : Context(given.endpoint, std::move(allowed)),
        dependencies(std::move(given)),
        memory(budget) {}
  ~Shared() noexcept override {}

  // The protocol cannot tell a client why its connection closes, so the log must.
  void warn_of_closing(std::string_view address, std::string_view why) {
    if (now() < quiet_until_) return;
    quiet_until_ = now() + seconds(10);
    dependencies.warn(
        fmt::format("closed the connection of ZooKeeper client {}: {}", address, why));
  }

  const Dependencies dependencies;
  frontend::MemoryBudget& memory;
  Traffic traffic;  // without `outstanding`

 private:
  Instant quiet_until_ = Instant::min();
};

}  // namespace coord::service::zookeeper
