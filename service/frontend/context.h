// What all connections of one front end share. Loop thread.
#pragma once

#include <kj/async.h>

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <optional>
#include <utility>

#include "service/api/endpoint.h"

namespace coord::frontend {

// Must be destroyed before the endpoint's service.
class Context : private kj::TaskSet::ErrorHandler {
 public:
  Context(service::Endpoint& provided, service::RequestLimits allowed)
      : endpoint(provided),
        request_limits(std::move(allowed)),
        tasks_(std::in_place, static_cast<ErrorHandler&>(*this)) {}
  virtual ~Context() noexcept {}

  kj::Timer& timer() const { return endpoint.clock().timer; }
  Instant now() const { return endpoint.clock().now(); }
  // A deadline as the services' calls take it. Without one it is 0, which selects their default.
  std::uint32_t deadline_ms(std::optional<Instant> deadline) const {
    if (!deadline) return 0;
    const auto left = std::chrono::ceil<milliseconds>(*deadline - now());
    return static_cast<std::uint32_t>(std::clamp<std::int64_t>(left.count(), 1, UINT32_MAX));
  }
  // For work that must go on after its request has been cancelled. Its failure is ignored.
  void detach(kj::Promise<void> task) { tasks_->add(kj::mv(task)); }

  service::Endpoint& endpoint;
  service::RequestLimits request_limits;  // may change between two turns of the loop
  // The newest revision of a batch that this member acknowledged but may not have applied yet, or
  // 0. A local read must wait for it to see the client's own writes.
  std::uint64_t unapplied_revision = 0;

 protected:
  // For the destructor of a derived class whose members the detached tasks use.
  void cancel_detached() { tasks_.reset(); }

 private:
  void taskFailed(kj::Exception&&) override {}

  std::optional<kj::TaskSet> tasks_;
};

}  // namespace coord::frontend
