// The path of a call: a service's method states its rule and names its handler, and pass() takes
// the call through the gate (service/auth/gate.h) to that handler.
//
// A handler takes (Context&, Flow&, its call, CallerPtr), and returns nothing, a task or a promise.
// It checks the keys, locks and leases that the call names, after its read barrier.
//
// Loop thread.
#pragma once

#include <capnp/dynamic.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <type_traits>
#include <utility>

#include "schema/rpc/kj_compat.h"
#include "service/api/calls.h"
#include "service/api/connection.h"

namespace coord::service {

using RuleBarrier = CallRule::Barrier;

// Renewals, lock waits, logins and health checks do not count towards the rate limit, so that a
// client at its limit keeps its locks.
inline constexpr std::size_t kFree = 0;

constexpr CallRule open_rule(std::string_view method) {
  return {.method = method, .needs = CallRule::Needs::kNothing, .operations = kFree};
}
constexpr CallRule user_rule(std::string_view method, std::size_t operations = 1,
                             RuleBarrier barrier = RuleBarrier::kNone) {
  return {.method = method,
          .needs = CallRule::Needs::kLogin,
          .barrier = barrier,
          .operations = operations};
}
constexpr CallRule admin_rule(std::string_view method, RuleBarrier barrier = RuleBarrier::kAlways) {
  return {.method = method, .needs = CallRule::Needs::kAdmin, .barrier = barrier};
}
constexpr CallRule backup_rule(std::string_view method, RuleBarrier barrier) {
  return {.method = method, .needs = CallRule::Needs::kBackup, .barrier = barrier};
}
constexpr CallRule also_for_members(CallRule rule) {
  rule.for_members = true;
  return rule;
}

struct PassOptions {
  std::optional<Operation> timed_as = {};
  bool counted = true;    // false: the handler counts it, with its keys and sizes
  bool audited = false;   // with its parameters
  bool for_peers = true;  // if schema::Forward extends its service
  // The call waits until then before its barrier and its handler.
  std::optional<Instant> not_before = {};
};

// A call and its handler without their types, so that the path is compiled only once.
class AnyCall {
 public:
  virtual ~AnyCall() = default;
  virtual kj::Promise<void> serve(ApiConnection& connection, const CallerPtr& caller) = 0;
  // Fills in the header. Nullopt if the results cannot have a failure.
  virtual std::optional<schema::Failure::Builder> init_failure(const Context& api) = 0;
  virtual std::uint32_t deadline_ms() = 0;
  virtual capnp::DynamicStruct::Reader params() = 0;
  virtual capnp::DynamicStruct::Reader results() = 0;
  virtual std::unique_ptr<AnyCall> copy() = 0;
};

template <class Call, class Handler>
class TypedCall final : public AnyCall {
 public:
  TypedCall(Call call, Handler handler) : call_(call), handler_(std::move(handler)) {}

  kj::Promise<void> serve(ApiConnection& connection, const CallerPtr& caller) override {
    if constexpr (std::is_void_v<decltype(handler_(connection.api, connection.flow, call_,
                                                   caller))>) {
      handler_(connection.api, connection.flow, call_, caller);
      return kj::READY_NOW;
    } else {
      return handler_(connection.api, connection.flow, call_, caller);
    }
  }
  std::optional<schema::Failure::Builder> init_failure(
      [[maybe_unused]] const Context& api) override {
    if constexpr (requires(Call call) { call.getResults().initFailure(); }) {
      return respond(api, call_).initFailure();
    }
    return std::nullopt;
  }
  std::uint32_t deadline_ms() override {
    if constexpr (requires(Call call) { call.getParams().getDeadlineMs(); }) {
      return call_.getParams().getDeadlineMs();
    }
    return 0;
  }
  capnp::DynamicStruct::Reader params() override { return call_.getParams(); }
  capnp::DynamicStruct::Reader results() override { return call_.getResults().asReader(); }
  std::unique_ptr<AnyCall> copy() override {
    return std::unique_ptr<AnyCall>(new TypedCall(call_, handler_));
  }

 private:
  Call call_;
  Handler handler_;
};

// Serves the call if the gate admits it, and otherwise answers it. A promise that goes to
// Cap'n Proto must be wrapped by Context::calls. In services.cc.
kj::Promise<void> pass_gate(ApiConnection& connection, AnyCall& call, const CallRule& rule,
                            PassOptions options);

using RenewCall = CallRef<schema::Lease::RenewParams, schema::Lease::RenewResults>;
kj::Promise<void> admit_renew(ApiConnection& connection, RenewCall call);  // in renewals.cc

template <class Interface>
class Service : public rpc::CancellableServer<Interface> {
 public:
  explicit Service(std::shared_ptr<ApiConnection> connection)
      : connection_(std::move(connection)) {}

 protected:
  template <class Call, class Handler>
  kj::Promise<void> pass(Call call, const CallRule& rule, Handler handler,
                         PassOptions options = {}) {
    TypedCall<Call, Handler> typed(call, std::move(handler));
    return api().calls.wrap(pass_gate(*connection_, typed, rule, options));
  }
  Context& api() const { return connection_->api; }

  const std::shared_ptr<ApiConnection> connection_;
};

kj::Own<schema::Kv::Server> kv_service(std::shared_ptr<ApiConnection> connection);
kj::Own<schema::Lease::Server> lease_service(std::shared_ptr<ApiConnection> connection);
kj::Own<schema::Lock::Server> lock_service(std::shared_ptr<ApiConnection> connection);
kj::Own<schema::Group::Server> group_service(std::shared_ptr<ApiConnection> connection);
kj::Own<schema::Cluster::Server> cluster_service(std::shared_ptr<ApiConnection> connection);
kj::Own<schema::Maintenance::Server> maintenance_service(std::shared_ptr<ApiConnection> connection);
kj::Own<schema::Membership::Server> membership_service(std::shared_ptr<ApiConnection> connection);
kj::Own<schema::Auth::Server> auth_service(std::shared_ptr<ApiConnection> connection);

}  // namespace coord::service
