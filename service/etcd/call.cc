#include "service/etcd/call.h"

#include <algorithm>
#include <chrono>
#include <utility>
#include <vector>

#include "service/etcd/handlers.h"

namespace coord::service::etcd {

namespace {

// etcd's empty store is at revision 1, and kube-apiserver refuses to work at 0. Clusters that no
// etcd client has used keep Coord's numbering, in which the first write is revision 1.
rpc::Task<CallStatus> begin_revisions(Call& call) {
  auto request = call.services().getKv().writeRequest();
  request.initWrites(1)[0].setBegin();
  request.setDeadlineMs(call.deadline_ms());
  const auto reply = co_await request.send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  const auto result = reply.getResults()[0];
  if (result.isFailure()) co_return to_status(result.getFailure());
  call.shared.begun = true;
  co_return CallStatus();
}

rpc::Task<CallStatus> log_in_and_serve(const Method& method, Call& call) {
  if (method.kind == Method::Kind::kOpen) call.token.clear();
  call.login = call.logins.find(call.token);
  if (!call.login) {
    auto login = co_await call.logins.log_in(call.token);
    if (!login) co_return to_status(login.error());
    call.login = std::move(*login);
  }
  if (method.kind == Method::Kind::kData && !call.shared.begun) {
    CallStatus status = co_await begin_revisions(call);
    if (!status.ok()) co_return status;
  }
  co_return co_await method.handler(call);
}

}  // namespace

std::uint32_t Call::deadline_ms() const {
  if (!deadline) return 0;
  const auto left = std::chrono::ceil<milliseconds>(*deadline - shared.dependencies.clock.now());
  return static_cast<std::uint32_t>(std::clamp<std::int64_t>(left.count(), 1, UINT32_MAX));
}

std::span<const Method> all_methods() {
  static const std::vector<Method> methods = [] {
    std::vector<Method> all;
    for (const std::span<const Method> table : {
             std::span<const Method>(),
         }) {
      all.insert(all.end(), table.begin(), table.end());
    }
    return all;
  }();
  return methods;
}

const Method* find_method(std::string_view path) {
  const auto methods = all_methods();
  const auto found = std::ranges::find(methods, path, &Method::path);
  return found == methods.end() ? nullptr : &*found;
}

rpc::Task<CallStatus> serve(const Method& method, Call& call) {
  if (call.requires_leader && !call.shared.dependencies.has_leader()) co_return kNoLeader;
  CallStatus status;
  try {
    status = co_await log_in_and_serve(method, call);
  } catch (const kj::Exception& exception) {
    status = {Code::kInternal, exception.getDescription().cStr()};
  }
  if (call.token.empty() && status == CallStatus(kInvalidToken)) status = kNoUser;
  co_return status;
}

}  // namespace coord::service::etcd
