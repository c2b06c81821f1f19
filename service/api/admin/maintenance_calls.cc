// The Maintenance service: compaction on request, alarms, snapshots for backups, the log level and
// draining. Settings, activity and the entries for archives have their own files.
#include <fmt/format.h>

#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/limits.h"
#include "service/api/ask_members.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/api/service.h"
#include "service/replica/commands.h"
#include "service/upkeep/compactor.h"

namespace coord::service {

namespace {

using CompactCall =
    capnp::CallContext<schema::Maintenance::CompactParams, schema::Maintenance::CompactResults>;
using SnapshotCall =
    capnp::CallContext<schema::Maintenance::SnapshotParams, schema::Maintenance::SnapshotResults>;
using RecordBackupCall = capnp::CallContext<schema::Maintenance::RecordBackupParams,
                                            schema::Maintenance::RecordBackupResults>;
using LogLevelCall =
    capnp::CallContext<schema::Maintenance::LogLevelParams, schema::Maintenance::LogLevelResults>;
using AlarmsCall =
    capnp::CallContext<schema::Maintenance::AlarmsParams, schema::Maintenance::AlarmsResults>;
using DrainCall =
    capnp::CallContext<schema::Maintenance::DrainParams, schema::Maintenance::DrainResults>;

rpc::Task<Status> compact_locally(Context& api, CompactCall call, Instant deadline) {
  const Revision compact_to(call.getParams().getRevision());
  const Status status = co_await api.compactor.compact(compact_to, deadline);
  if (!status.ok()) co_return status;
  auto out = respond(api, call);
  out.setCompactRevision(api.deps.state.compacted().value());
  co_return Status::success();
}

// Adds an alarm for each full disk. Those are not replicated, and end when the disk has room.
void answer_alarms(const Context& api, AlarmsCall& call, const std::vector<Alarm>& before,
                   const std::vector<Alarm>& after) {
  const auto list = [full = api.space.full_members()](const std::vector<Alarm>& raised, auto init) {
    std::set<Alarm> all(raised.begin(), raised.end());
    for (const MemberId member : full) all.insert({member, Alarm::Kind::kNoSpace});
    auto items = init(list_size(all.size()));
    unsigned next = 0;
    for (const Alarm& alarm : all) {
      auto item = items[next++];
      item.setMember(alarm.member.value());
      item.setKind(encode(alarm.kind));
    }
  };
  auto out = respond(api, call);
  list(before, [&](unsigned size) { return out.initBefore(size); });
  list(after, [&](unsigned size) { return out.initAfter(size); });
}

const char* alarm_name(const Alarm& alarm) {
  return alarm.kind == Alarm::Kind::kNoSpace ? "NOSPACE" : "CORRUPT";
}

// Announces the alarms that are in `alarms` but not in `others`.
void announce_alarms(Context& api, const std::vector<Alarm>& alarms,
                     const std::vector<Alarm>& others, std::string_view change) {
  for (const Alarm& alarm : alarms) {
    if (std::ranges::contains(others, alarm)) continue;
    const std::string name = api.name_of(alarm.member);
    api.events.announce(
        {.kind = event_kind::kAlarm,
         .member = name,
         .text = fmt::format("the alarm {} was {} for {}", alarm_name(alarm), change, name),
         .warning = change == "raised"});
  }
}

rpc::Task<Status> alarms_locally(Context& api, AlarmsCall call, Instant deadline) {
  // A new leader may not have applied the alarms yet.
  const Status status = co_await api.barrier.wait(deadline);
  if (!status.ok()) co_return status;
  const auto raise = call.getParams().getRaise();
  const auto clear = call.getParams().getClear();
  if (raise.size() == 0 && clear.size() == 0) {
    answer_alarms(api, call, api.deps.state.alarms(), api.deps.state.alarms());
    co_return Status::success();
  }
  Bytes command = encode_alarms(raise, clear, api.deps.applier.stamp());
  const auto applied = co_await api.deps.applier.commit(std::move(command), deadline);
  if (!applied) co_return applied.error();
  if (applied->failure) co_return *applied->failure;
  announce_alarms(api, applied->alarms_after, applied->alarms_before, "raised");
  announce_alarms(api, applied->alarms_before, applied->alarms_after, "cleared");
  answer_alarms(api, call, applied->alarms_before, applied->alarms_after);
  co_return Status::success();
}

rpc::Task<Status> record_backup_locally(Context& api, RecordBackupCall, Instant deadline) {
  const auto applied =
      co_await api.deps.applier.commit(encode_record_backup(api.deps.applier.stamp()), deadline);
  co_return applied ? Status::success() : Status(applied.error());
}

// Each snapshot holds a read transaction, and reads the whole state from the disk.
constexpr std::size_t kReadersMax = 2;
constexpr kj::Duration kIdleMax = 60 * kj::SECONDS;
// While the snapshot is being opened, a read returns empty after this long.
constexpr kj::Duration kAnswerAfter = 500 * kj::MILLISECONDS;
constexpr milliseconds kRetryAfter{1000};

// A snapshot that a client reads at its own pace, for a backup.
class SnapshotDownload final : public schema::SnapshotReader::Server {
 public:
  SnapshotDownload(Context& api, CallerPtr caller, SnapshotFormat format)
      : api_(api),
        caller_(std::move(caller)),
        taking_(api.deps.disk.take_snapshot(format)
                    .then([this](Opened snapshot) {
                      if (!released_) snapshot_ = std::move(snapshot);
                    })
                    .fork()),
        idle_(kj::READY_NOW) {
    ++api_.snapshots;
    reset_idle_timer();
  }
  ~SnapshotDownload() noexcept { release(); }

  kj::Promise<void> read(ReadContext call) override { return serve(call); }

 private:
  using Opened = Result<std::shared_ptr<raft::Snapshot>>;

  rpc::Task<void> serve(ReadContext call) {
    const Status allowed =
        api_.gate.record(*caller_, "SnapshotReader.read", api_.gate.may_back_up(*caller_));
    if (!allowed.ok()) co_return fail(call, allowed.error());
    reset_idle_timer();
    if (!snapshot_) {
      co_await taking_.addBranch().exclusiveJoin(api_.deps.clock.timer.afterDelay(kAnswerAfter));
    }
    if (!snapshot_) co_return;
    if (!snapshot_->ok()) co_return fail(call, snapshot_->error());
    const std::shared_ptr<raft::Snapshot> snapshot = **snapshot_;
    const std::uint64_t offset = call.getParams().getOffset();
    call.getResults().setSize(snapshot->size());
    if (offset >= snapshot->size()) co_return;
    const Result<Bytes> data = co_await piece(*snapshot, offset);
    if (!data.ok()) co_return fail(call, data.error());
    call.getResults().setData(to_data(data->view()));
  }

  static kj::Promise<Result<Bytes>> piece(raft::Snapshot& snapshot, std::uint64_t offset) {
    auto read = kj::newPromiseAndFulfiller<Result<Bytes>>();
    // Copyable, as the callback must be.
    const auto fulfiller =
        std::make_shared<kj::Own<kj::PromiseFulfiller<Result<Bytes>>>>(kj::mv(read.fulfiller));
    snapshot.read(offset, limits::kSnapshotChunkBytes,
                  [fulfiller](Result<Bytes> data) { (*fulfiller)->fulfill(std::move(data)); });
    return kj::mv(read.promise);
  }

  void fail(ReadContext& call, const Error& error) const {
    api_.fail(error, call.getResults().initFailure());
  }

  // Restarts the idle timeout.
  void reset_idle_timer() {
    if (released_) return;
    idle_ = api_.deps.clock.timer.afterDelay(kIdleMax)
                .then([this] {
                  snapshot_ =
                      make_error(ErrorCode::kCancelled,
                                 "the snapshot was discarded: it was not read for a minute");
                  release();
                })
                .eagerlyEvaluate(nullptr);
  }
  void release() {
    if (!std::exchange(released_, true)) --api_.snapshots;
  }

  Context& api_;
  const CallerPtr caller_;
  std::optional<Opened> snapshot_;
  bool released_ = false;
  kj::ForkedPromise<void> taking_;
  kj::Promise<void> idle_;
};

rpc::Task<void> serve_alarms(Context& api, Flow&, AlarmsCall call, CallerPtr caller) {
  const auto asked = call.getParams();
  const Status status =
      api.validator.check_call_size(asked.getRaise().size() + asked.getClear().size(),
                                    asked.totalSize().wordCount * sizeof(capnp::word));
  if (!status.ok()) co_return refuse(api, call, status.error());
  co_await serve_on_leader(api, call, *caller, alarms_locally, [](auto& leader, auto params) {
    auto request = leader.alarmsRequest();
    request.setRaise(params.getRaise());
    request.setClear(params.getClear());
    return request;
  });
}

void serve_log_level(Context& api, Flow&, LogLevelCall call, CallerPtr) {
  const auto wanted = call.getParams().getLevel();
  const Result<std::string> level = api.deps.process.log_level({wanted.cStr(), wanted.size()});
  if (!level) return refuse(api, call, level.error());
  auto out = respond(api, call);
  out.setLevel(to_text(*level));
}

rpc::Task<void> serve_compact(Context& api, Flow&, CompactCall call, CallerPtr caller) {
  if (call.getParams().getRevision() == 0) {
    const Error error = make_error(ErrorCode::kInvalidArgument, "there is no revision 0");
    co_return refuse(api, call, error);
  }
  co_await serve_on_leader(api, call, *caller, compact_locally, [](auto& leader, auto params) {
    auto request = leader.compactRequest();
    request.setRevision(params.getRevision());
    return request;
  });
}

rpc::Task<void> serve_snapshot(Context& api, SnapshotCall call, CallerPtr caller,
                               SnapshotFormat format) {
  const bool is_local = call.getParams().getLocal();
  Status status = is_local ? check_joined(api) : Status::success();
  if (status.ok() && (!is_local || api.gate.is_catching_up())) {
    status = co_await api.barrier.wait(api.deadline(call.getParams().getDeadlineMs()));
  }
  if (!status.ok()) co_return refuse(api, call, status.error());
  if (api.snapshots >= kReadersMax) {
    co_return refuse(api, call,
                     make_overload(ErrorCause::kAdministration, kRetryAfter,
                                   "{} snapshots are being read from {} already", api.snapshots,
                                   api.name_of(api.options.self)));
  }
  auto out = respond(api, call);
  out.setSnapshot(kj::heap<SnapshotDownload>(api, caller, format));
}

rpc::Task<void> serve_record_backup(Context& api, Flow&, RecordBackupCall call, CallerPtr caller) {
  co_await serve_on_leader(api, call, *caller, record_backup_locally,
                           [](auto& leader, auto) { return leader.recordBackupRequest(); });
  api.fill(call.getResults().getHeader());
}

rpc::Task<void> serve_drain(Context& api, Flow&, DrainCall call, CallerPtr) {
  const MemberId member(call.getParams().getMember());
  if (member != api.options.self) {
    const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
    const bool is_sent = api.deps.peers.service_of(member) != nullptr;
    const auto answer = co_await ask_member<schema::Maintenance::DrainResults>(
        api, member, deadline, [&](auto& peer) {
          auto request = peer.drainRequest();
          request.setMember(member.value());
          request.setUndo(call.getParams().getUndo());
          return request;
        });
    if (answer.response == nullptr) co_return refuse(api, call, in_doubt(answer.error, is_sent));
    call.setResults(*answer.response);
    co_return;
  }
  if (call.getParams().getUndo()) {
    api.drain.undo();
  } else {
    co_await api.drain.begin(Drain::Until::kUndone);
  }
  api.fill(call.getResults().initHeader());
  call.getResults().setLeads(api.leader.is_local());
}

class MaintenanceService final : public Service<schema::Maintenance> {
 public:
  using Service::Service;
  kj::Promise<void> compact(CompactContext call) override {
    return pass(call, admin_rule("Maintenance.compact"), serve_compact, {.audited = true});
  }
  kj::Promise<void> snapshot(SnapshotContext call) override {
    const auto barrier = call.getParams().getLocal() ? local_barrier() : RuleBarrier::kAlways;
    const auto serve = [this](Context& context, Flow&, SnapshotCall admitted, CallerPtr caller) {
      return serve_snapshot(context, admitted, std::move(caller),
                            connection_->peer.profile.snapshot_format);
    };
    return pass(call, backup_rule("Maintenance.snapshot", barrier), serve,
                {.audited = true, .for_peers = false});
  }
  kj::Promise<void> recordBackup(RecordBackupContext call) override {
    return pass(call, backup_rule("Maintenance.recordBackup", RuleBarrier::kAlways),
                serve_record_backup);
  }
  // An archive calls several times a second, so only a login's first call is audited.
  kj::Promise<void> readLog(ReadLogContext call) override {
    const bool is_first = std::exchange(log_reader_, connection_->caller) != connection_->caller;
    return pass(call, backup_rule("Maintenance.readLog", RuleBarrier::kNone), serve_read_log,
                {.audited = is_first, .for_peers = false});
  }
  kj::Promise<void> logLevel(LogLevelContext call) override {
    return pass(call, admin_rule("Maintenance.logLevel", local_barrier()), serve_log_level,
                {.audited = true, .for_peers = false});
  }
  kj::Promise<void> alarms(AlarmsContext call) override {
    if (call.getParams().getRaise().size() == 0 && call.getParams().getClear().size() == 0) {
      return pass(call, user_rule("Maintenance.alarms", 1, RuleBarrier::kAlways), serve_alarms);
    }
    return pass(call, admin_rule("Maintenance.alarms"), serve_alarms, {.audited = true});
  }
  kj::Promise<void> drain(DrainContext call) override {
    CallRule rule = admin_rule("Maintenance.drain", local_barrier());
    rule.delays_drain = false;
    return pass(call, rule, serve_drain, {.audited = true});
  }
  // An operator may share a host, and so a rate limit, with the client that floods.
  kj::Promise<void> activity(ActivityContext call) override {
    const std::size_t operations = api().gate.restricts(*connection_->caller) ? 1 : kFree;
    const auto rule = user_rule("Maintenance.activity", operations, RuleBarrier::kIfPossible);
    return pass(call, rule, serve_activity);
  }
  kj::Promise<void> close(CloseContext call) override {
    CallRule rule = admin_rule("Maintenance.close", local_barrier());
    rule.operations = api().gate.restricts(*connection_->caller) ? 1 : kFree;
    return pass(call, rule, serve_close, {.audited = true});
  }
  kj::Promise<void> logins(LoginsContext call) override {
    return pass(call, admin_rule("Maintenance.logins", local_barrier()), serve_logins,
                {.audited = call.getParams().getReconnect()});
  }
  // Both are free, so that no rate keeps an administrator from lifting it.
  kj::Promise<void> changeSetting(ChangeSettingContext call) override {
    CallRule rule = admin_rule("Maintenance.changeSetting");
    rule.operations = kFree;
    return pass(call, rule, serve_change_setting);
  }
  kj::Promise<void> settings(SettingsContext call) override {
    return pass(call, user_rule("Maintenance.settings", kFree), serve_settings);
  }
  kj::Promise<void> upgrade(UpgradeContext call) override {
    return pass(call, admin_rule("Maintenance.upgrade"), serve_upgrade);
  }

 private:
  // These calls work without a quorum, unless that could admit a revoked administrator.
  RuleBarrier local_barrier() const {
    return api().gate.enabled() ? RuleBarrier::kAlways : RuleBarrier::kIfPossible;
  }

  CallerPtr log_reader_;
};

}  // namespace

kj::Own<schema::Maintenance::Server> maintenance_service(
    std::shared_ptr<ApiConnection> connection) {
  return kj::heap<MaintenanceService>(std::move(connection));
}

std::string describe_alarms(const Context& api) {
  const Alarm& alarm = api.deps.state.alarms().front();
  return fmt::format(
      "new data is refused while the alarm {} is raised for {}; clear it with `etcdctl alarm "
      "disarm`",
      alarm_name(alarm), api.name_of(alarm.member));
}

}  // namespace coord::service
