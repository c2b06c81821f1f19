// etcd's Maintenance service, and gRPC's standard health check.
#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <string>

#include "service/api/codec.h"
#include "service/etcd/convert.h"
#include "service/etcd/handlers.h"

namespace coord::service::etcd {

namespace {

// --- Status --------------------------------------------------------------------------------------

// The state has no size before its first checkpoint, and clients take 0 for a broken member.
constexpr std::uint64_t kDatabaseBytesMin = 4096;

rpc::Task<CallStatus> report_status(Call& call, const pb::Empty&, pb::StatusResponse& response) {
  const auto reply = co_await call.services().getCluster().statusRequest().send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  const auto status = reply.getStatus();
  convert(reply.getHeader(), *response.mutable_header());
  response.set_version(std::string(kEtcdVersion));
  response.set_dbsize(
      static_cast<std::int64_t>(std::max(status.getStateBytes(), kDatabaseBytesMin)));
  response.set_dbsizeinuse(response.dbsize());
  response.set_leader(status.getLeader());
  response.set_raftindex(status.getCommitIndex());
  response.set_raftterm(status.getTerm());
  response.set_raftappliedindex(status.getAppliedIndex());
  response.set_islearner(status.getInfo().getLearner());
  if (status.getLeader() == 0) response.add_errors(std::string(kNoLeader.text));
  co_return CallStatus();
}

// --- Health --------------------------------------------------------------------------------------
// As in etcd, this reports that the process serves, with or without a quorum: liveness probes use
// it, and restarting the remaining members would not bring a quorum back.

rpc::Task<CallStatus> check_health(Call&, const pb::HealthRequest& request,
                                   pb::HealthResponse& response) {
  if (!request.service().empty()) co_return KnownError{Code::kNotFound, "unknown service"};
  response.set_status(pb::HealthResponse::SERVING);
  co_return CallStatus();
}

// The stream stays open, and ends with the connection.
rpc::Task<CallStatus> watch_health(Call& call) {
  pb::HealthRequest request;
  const bool received = co_await call.receive(request);
  if (!received) co_return kNoRequest;
  pb::HealthResponse response;
  response.set_status(request.service().empty() ? pb::HealthResponse::SERVING
                                                : pb::HealthResponse::SERVICE_UNKNOWN);
  call.send(response);
  co_await kj::Promise<void>(kj::NEVER_DONE);
  co_return CallStatus();
}

}  // namespace

std::span<const Method> maintenance_methods() {
  using enum Method::Kind;
  static constexpr std::array kMethods = {
      Method{"/etcdserverpb.Maintenance/Status", "/maintenance/status", unary<report_status>,
             kCluster},
      Method{"/grpc.health.v1.Health/Check", "", unary<check_health>, kOpen},
      Method{"/grpc.health.v1.Health/Watch", "", watch_health, kOpen, Method::Shape::kServerStream},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
