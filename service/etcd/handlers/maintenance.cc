// etcd's Maintenance service, and gRPC's standard health check.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <string>

#include "raft/base/hash.h"
#include "schema/codec.h"
#include "service/etcd/convert.h"
#include "service/etcd/database_size.h"
#include "service/etcd/handlers/handlers.h"

namespace coord::service::etcd {

namespace {

// Checks that the caller is an administrator, by reading the log level: only they may, and it
// changes nothing.
rpc::Task<CallStatus> require_administrator(Call& call) {
  const auto reply = co_await call.services().getMaintenance().logLevelRequest().send();
  if (!reply.hasFailure()) co_return CallStatus();
  const Error error = decode(reply.getFailure());
  // A member without a log refuses after it has admitted the caller.
  co_return error.code == ErrorCode::kUnsupported ? CallStatus() : to_status(error);
}

// --- Alarms --------------------------------------------------------------------------------------

pb::Alarm to_etcd_alarm(schema::Alarm::Reader alarm) {
  pb::Alarm out;
  out.set_memberid(alarm.getMember());
  out.set_alarm(alarm.getKind() == schema::Alarm::Kind::NO_SPACE ? pb::Alarm::NOSPACE
                                                                 : pb::Alarm::CORRUPT);
  return out;
}

// A listing returns the alarms of a kind, or all. A change returns the alarm that it changed.
rpc::Task<CallStatus> manage_alarms(Call& call, const pb::AlarmRequest& request,
                                    pb::AlarmResponse& response) {
  if (!pb::AlarmRequest::Action_IsValid(request.action()) ||
      !pb::Alarm::Kind_IsValid(request.alarm())) {
    co_return KnownError{Code::kInvalidArgument, "the alarm's action or type is unknown"};
  }
  const bool lists = request.action() == pb::AlarmRequest::GET;
  const bool raises = request.action() == pb::AlarmRequest::ACTIVATE;
  auto alarms = call.services().getMaintenance().alarmsRequest();
  alarms.setDeadlineMs(call.deadline_ms());
  if (!lists && request.alarm() == pb::Alarm::NONE) {
    const CallStatus allowed = co_await require_administrator(call);
    if (!allowed.ok()) co_return allowed;
  } else if (!lists) {
    auto alarm = (raises ? alarms.initRaise(1) : alarms.initClear(1))[0];
    alarm.setMember(request.memberid());
    alarm.setKind(request.alarm() == pb::Alarm::NOSPACE ? schema::Alarm::Kind::NO_SPACE
                                                        : schema::Alarm::Kind::CORRUPT);
  }
  const auto reply = co_await alarms.send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  convert(reply.getHeader(), *response.mutable_header());
  for (const auto listed : raises ? reply.getAfter() : reply.getBefore()) {
    const pb::Alarm alarm = to_etcd_alarm(listed);
    const bool of_kind = alarm.alarm() == request.alarm();
    if (lists ? of_kind || request.alarm() == pb::Alarm::NONE
              : of_kind && alarm.memberid() == request.memberid()) {
      *response.add_alarms() = alarm;
    }
  }
  co_return CallStatus();
}

// --- Status --------------------------------------------------------------------------------------

// The state has no size before its first checkpoint, and clients take 0 for a broken member.
constexpr std::uint64_t kDatabaseBytesMin = 4096;

DatabaseSize database_size(schema::MemberStatus::Reader status) {
  const std::uint64_t bytes = std::max(status.getStateBytes(), kDatabaseBytesMin);
  const std::uint64_t free_bytes = status.getDiskFreeBytes();
  const std::uint64_t room = free_bytes - std::min(free_bytes, status.getDiskReserveBytes());
  DatabaseSize size{.bytes = bytes, .quota_bytes = bytes + room};
  for (const auto quota : status.getQuotas()) {
    size.narrow_to({.name = view(quota.getName()),
                    .prefix = std::string(view(quota.getPrefix())),
                    .limit = quota.getLimit(),
                    .used = quota.getUsed()});
  }
  return size;
}

// Only the leader knows the alarms, and a status must not wait long for one that is gone.
constexpr std::uint32_t kStatusAlarmsTimeoutMs = 250;

rpc::Task<void> add_alarms_as_errors(Call& call, pb::StatusResponse& response) {
  auto alarms = call.services().getMaintenance().alarmsRequest();
  alarms.setDeadlineMs(kStatusAlarmsTimeoutMs);
  const auto reply = co_await alarms.send();
  for (const auto listed : reply.getAfter()) {
    const pb::Alarm alarm = to_etcd_alarm(listed);
    // As Go prints the message: without a field that is zero, and with a space after each.
    const std::string member =
        alarm.memberid() == 0 ? "" : fmt::format("memberID:{} ", alarm.memberid());
    response.add_errors(fmt::format("{}alarm:{} ", member, pb::Alarm::Kind_Name(alarm.alarm())));
  }
}

rpc::Task<CallStatus> report_status(Call& call, const pb::Empty&, pb::StatusResponse& response) {
  if (call.shared.endpoint.has_leader()) co_await add_alarms_as_errors(call, response);
  const auto reply = co_await call.services().getCluster().statusRequest().send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  const auto status = reply.getStatus();
  convert(reply.getHeader(), *response.mutable_header());
  const Version& version = call.shared.options.version;
  response.set_version(std::string(version.server));
  const DatabaseSize size = database_size(status);
  response.set_dbsize(static_cast<std::int64_t>(std::max(size.bytes, kDatabaseBytesMin)));
  response.set_dbsizeinuse(response.dbsize());
  response.set_leader(status.getLeader());
  response.set_raftindex(status.getCommitIndex());
  response.set_raftterm(status.getTerm());
  response.set_raftappliedindex(status.getAppliedIndex());
  response.set_islearner(status.getInfo().getLearner());
  if (status.getLeader() == 0) response.add_errors(std::string(kNoLeader.text));
  if (!version.has_new_fields) co_return CallStatus();
  response.set_storageversion(std::string(version.cluster));
  // Tools divide by the quota.
  response.set_dbsizequota(
      static_cast<std::int64_t>(std::max(size.quota_bytes, kDatabaseBytesMin)));
  response.mutable_downgradeinfo()->set_enabled(false);
  co_return CallStatus();
}

// --- Hashes --------------------------------------------------------------------------------------
// Hashes this member's keys at one revision, including those under `_coord/`. etcd also hashes the
// history, so only the values of Coord's members can be compared with each other.

constexpr std::uint32_t kKeysPerHashPage = 500;

std::uint64_t hash_key(schema::KeyValue::Reader record, std::uint64_t seed) {
  const std::string numbers =
      fmt::format("{} {} {} {}", record.getCreateRevision(), record.getModRevision(),
                  record.getVersion(), record.getLease());
  return hash64(numbers, hash64(view(record.getValue()), hash64(view(record.getKey()), seed)));
}

rpc::Task<CallStatus> hash_keys(Call& call, std::uint64_t revision, std::uint64_t& hash) {
  std::string cursor;
  for (bool more = true; more;) {
    auto request = call.services().getKv().readRequest();
    request.initConsistency().setLocal();
    request.setDeadlineMs(call.deadline_ms());
    auto read = request.initReads(1)[0];
    read.initRange().setToEnd();
    read.setRevision(revision);
    read.setLimit(kKeysPerHashPage);
    if (!cursor.empty()) read.setCursor(to_data(cursor));
    const auto reply = co_await request.send();
    if (reply.hasFailure()) co_return to_status(reply.getFailure());
    const auto result = reply.getResults()[0];
    if (result.isFailure()) co_return to_status(result.getFailure());
    for (const auto record : result.getRange().getItems()) hash = hash_key(record, hash);
    cursor = view(result.getRange().getCursor());
    more = result.getRange().getMore();
  }
  co_return CallStatus();
}

rpc::Task<CallStatus> hash_revision(Call& call, const pb::HashRequest& request,
                                    pb::HashResponse& response) {
  CallStatus status = co_await require_administrator(call);
  if (!status.ok()) co_return status;
  co_await try_to_catch_up(call);
  const auto reply = co_await call.services().getCluster().statusRequest().send();
  if (reply.hasFailure()) co_return to_status(reply.getFailure());
  convert(reply.getHeader(), *response.mutable_header());
  const std::uint64_t newest = reply.getStatus().getRevision();
  const auto compacted = static_cast<std::int64_t>(reply.getStatus().getCompactRevision());
  const std::int64_t wanted = request.revision();
  if (wanted > 0 && wanted < compacted) co_return kCompacted;
  if (wanted > response.header().revision()) co_return kFutureRevision;
  std::uint64_t hash = hash64("keys");
  if (newest > 0) {
    const std::uint64_t revision = wanted > 0 ? static_cast<std::uint64_t>(wanted) : newest;
    status = co_await hash_keys(call, revision, hash);
  }
  response.set_hash(static_cast<std::uint32_t>(hash));
  response.set_compact_revision(compacted == 0 ? -1 : compacted);
  if (call.shared.options.version.has_new_fields) {
    response.set_hash_revision(wanted > 0 ? wanted : response.header().revision());
  }
  co_return status;
}

rpc::Task<CallStatus> hash_newest(Call& call, const pb::Empty&, pb::HashResponse& response) {
  const pb::HashRequest newest;
  const CallStatus status = co_await hash_revision(call, newest, response);
  // This method's response has no such fields.
  response.clear_compact_revision();
  response.clear_hash_revision();
  co_return status;
}

// --- Administration ------------------------------------------------------------------------------

rpc::Task<CallStatus> move_leader(Call& call, const pb::MoveLeaderRequest& request, pb::Empty&) {
  const CallStatus allowed = co_await require_administrator(call);
  if (!allowed.ok()) co_return allowed;
  const auto listed = co_await call.services().getCluster().membersRequest().send();
  if (listed.hasFailure()) co_return to_status(listed.getFailure());
  if (listed.getLeader() != listed.getHeader().getMemberId()) {
    co_return KnownError{Code::kFailedPrecondition, "etcdserver: not leader"};
  }
  bool is_voter = false;
  for (const auto member : listed.getMembers()) {
    if (member.getId() == request.targetid()) is_voter = !member.getLearner();
  }
  if (!is_voter)
    co_return KnownError{Code::kFailedPrecondition, "etcdserver: bad leader transferee"};
  auto transfer = call.services().getMembership().transferRequest();
  transfer.setTarget(request.targetid());
  transfer.setDeadlineMs(call.deadline_ms());
  const auto reply = co_await transfer.send();
  if (reply.hasFailure()) {
    const Error error = decode(reply.getFailure());
    // It is the target that is down, so "no leader" would mislead.
    if (error.code != ErrorCode::kUnreachable) co_return to_status(error);
    co_return CallStatus{Code::kFailedPrecondition, error.message};
  }
  if (reply.getLeader() == request.targetid()) co_return CallStatus();
  co_return KnownError{Code::kUnavailable, "etcdserver: leader changed"};
}

// The store reuses its free pages by itself.
rpc::Task<CallStatus> defragment(Call& call, const pb::Empty&, pb::Empty&) {
  const CallStatus allowed = co_await require_administrator(call);
  if (allowed != CallStatus(kPermissionDenied)) co_return allowed;
  co_return KnownError{Code::kUnknown, "auth: permission denied"};  // etcd's text for this method
}

rpc::Task<CallStatus> refuse_downgrade(Call& call, const pb::Empty&, pb::Empty&) {
  const CallStatus allowed = co_await require_administrator(call);
  if (!allowed.ok()) co_return allowed;
  co_return KnownError{Code::kUnimplemented,
                       "Coord cannot be downgraded in place: take a backup with `coordctl snapshot "
                       "save FILE` before an upgrade"};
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
      Method{"/etcdserverpb.Maintenance/Status", "/maintenance/status", unary<report_status>},
      Method{"/etcdserverpb.Maintenance/Alarm", "/maintenance/alarm", unary<manage_alarms>},
      Method{"/etcdserverpb.Maintenance/Hash", "/maintenance/hash", unary<hash_newest>},
      Method{"/etcdserverpb.Maintenance/HashKV", "/maintenance/hashkv", unary<hash_revision>},
      Method{"/etcdserverpb.Maintenance/MoveLeader", "/maintenance/transfer-leadership",
             unary<move_leader>},
      Method{"/etcdserverpb.Maintenance/Defragment", "/maintenance/defragment", unary<defragment>},
      Method{"/etcdserverpb.Maintenance/Snapshot", "/maintenance/snapshot", save_snapshot, kData,
             Method::Shape::kFiniteStream},
      Method{"/etcdserverpb.Maintenance/Downgrade", "/maintenance/downgrade",
             unary<refuse_downgrade>},
      Method{"/grpc.health.v1.Health/Check", "", unary<check_health>, kOpen},
      Method{"/grpc.health.v1.Health/Watch", "", watch_health, kOpen, Method::Shape::kServerStream},
  };
  return kMethods;
}

}  // namespace coord::service::etcd
