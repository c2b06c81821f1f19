// The Group service: await, show and list. Joining, releasing and leaving are writes (writes/).
// Each call waits for the read barrier, and so sees every write acknowledged before it.
#include <algorithm>
#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "service/api/codec.h"
#include "service/api/service.h"
#include "service/state/encoding.h"
#include "service/state/groups/groups.h"

namespace coord::service {

namespace {

using GroupAwaitCall = capnp::CallContext<schema::Group::AwaitParams, schema::Group::AwaitResults>;
using GroupShowCall = capnp::CallContext<schema::Group::ShowParams, schema::Group::ShowResults>;
using GroupListCall = capnp::CallContext<schema::Group::ListParams, schema::Group::ListResults>;

constexpr std::size_t kGroupsPerPage = 256;
// Shards are in memory. Visiting this many costs the scheduler one record.
constexpr std::size_t kShardsPerRecord = 64;

// A lease's shards in a group. Valid until the state changes.
class OwnedShards {
 public:
  OwnedShards(const State& state, std::string_view name, LeaseId lease)
      : group_(state.groups().find(name)) {
    if (group_ == nullptr) return;
    const auto found = group_->workers.find(lease);
    if (found != group_->workers.end()) worker_ = &found->second;
  }

  // A hash of the content, so all members agree on it and the state need not store it. It is odd
  // for a worker.
  std::uint64_t version() const {
    if (worker_ == nullptr) return 2;
    std::vector<std::uint64_t> words;
    words.reserve(2 * worker_->shards.size());
    for (const std::uint32_t number : worker_->shards) {
      const ShardRecord& shard = group_->shards()[number];
      words.push_back(2 * std::uint64_t{number} + (shard.wanted ? 1 : 0));
      words.push_back(shard.token.value());
    }
    return hash64(std::as_bytes(std::span(words))) | 1;
  }

  void write_to(schema::Assignment::Builder out) const {
    out.setVersion(version());
    if (worker_ == nullptr) return;
    out.setJoined(true);
    auto number = worker_->shards.begin();
    for (auto entry : out.initShards(list_size(worker_->shards.size()))) {
      const ShardRecord& shard = group_->shards()[*number];
      entry.setNumber(*number++);
      entry.setToken(shard.token.value());
      entry.setWanted(shard.wanted);
    }
  }

 private:
  const GroupRecord* group_;
  const WorkerRecord* worker_ = nullptr;  // null: the lease is no worker
};

void encode_group_counts(const GroupRecord& group, const State& state,
                         schema::GroupInfo::Builder out) {
  GroupCounts counts;
  counts.add(group, state.clock_ms());
  out.setName(to_data(group.name));
  out.setShardCount(group.shard_count);
  out.setWorkerCount(list_size(counts.workers));
  out.setMoving(list_size(counts.moving));
  out.setUnowned(list_size(counts.unowned));
  out.setFailing(list_size(counts.failing));
  out.setHung(list_size(counts.hung));
  out.setWaiting(list_size(counts.waiting));
}

// Where a page of Group.show begins. Its cursor holds both numbers.
struct ShowPosition {
  LeaseId after_worker;
  std::uint32_t shard = 0;
};

// These two advance the position, and return whether there are more.
bool encode_workers(const GroupRecord& group, const State& state, std::size_t limit,
                    ShowPosition& position, schema::GroupInfo::Builder out) {
  auto next = group.workers.upper_bound(position.after_worker);
  const auto left = static_cast<std::size_t>(std::distance(next, group.workers.end()));
  for (auto entry : out.initWorkers(list_size(std::min(left, limit)))) {
    const auto& [lease, worker] = *next++;
    encode(lease, state, entry.initHolder());
    entry.getHolder().setDelayMs(worker.delay_ms);
    entry.setValue(to_data(state.groups().value_of(group.name, lease)));
    entry.setLeaving(worker.leaving);
    if (worker.share != 0) entry.setId(to_data(group.id_of(worker.share)));
    entry.setReturnWithinMs(worker.return_within_ms);
    entry.setStandby(worker.standby_since != 0);
    position.after_worker = lease;
  }
  return left > limit;
}

bool encode_shards(const GroupRecord& group, std::uint64_t now_ms, std::size_t limit,
                   ShowPosition& position, schema::GroupInfo::Builder out) {
  position.shard = std::min(position.shard, group.shard_count);
  out.setFirstShard(position.shard);
  const std::size_t left = group.shard_count - position.shard;
  for (auto entry : out.initShards(list_size(std::min(left, limit)))) {
    const ShardRecord& shard = group.shards()[position.shard];
    const TroubledShard troubled = group.trouble(position.shard++, now_ms);
    entry.setLease(shard.owner.value());
    entry.setToken(shard.token.value());
    entry.setWanted(shard.wanted);
    if (shard.wanted) entry.setWantedMs(now_ms - std::min(shard.wanted_at_ms, now_ms));
    entry.setDelayMs(static_cast<std::uint32_t>(shard.until_ms - std::min(shard.until_ms, now_ms)));
    entry.setStopping(shard.stopping().is_awaited(now_ms));
    entry.setTrouble(troubled.trouble);
    entry.setLentBy(shard.setback.lender.value());
    entry.setTroubleMs(troubled.ms);
    if (!troubled.reason.empty()) entry.setReason(to_data(troubled.reason));
    if (shard.share != 0) entry.setWorkerId(to_data(group.id_of(shard.share)));
  }
  return left > limit;
}

// These two return how many records were read.
std::size_t answer_group_show(const Context& api, GroupShowCall& call) {
  const auto params = call.getParams();
  const State& state = api.deps.state;
  const std::string_view name = view(params.getName());
  const GroupRecord* group = state.groups().find(name);
  Decoder cursor(view(params.getCursor()));
  ShowPosition position{LeaseId(cursor.u64()), cursor.u32()};
  if (params.getCursor().size() != 0 && !cursor.complete()) {
    refuse(api, call,
           make_error(ErrorCode::kInvalidArgument, "the cursor is not from an earlier page"));
    return 1;
  }
  if (group == nullptr) {
    refuse(api, call,
           make_error(ErrorCode::kLockNotFound, "the group {} has no workers", printable(name)));
    return 1;
  }
  auto out = respond(api, call);
  auto info = out.initInfo();
  const std::size_t limit = params.getLimit() == 0 ? SIZE_MAX : params.getLimit();
  encode_group_counts(*group, state, info);
  const bool more_workers = encode_workers(*group, state, limit, position, info);
  if (encode_shards(*group, state.clock_ms(), limit, position, info) || more_workers) {
    std::string next;
    Encoder(next).u64(position.after_worker.value()).u32(position.shard);
    out.setCursor(to_data(next));
  }
  return 2 * info.getWorkers().size() + group->shard_count / kShardsPerRecord;
}

std::size_t answer_group_list(const Context& api, GroupListCall& call) {
  const auto params = call.getParams();
  auto groups = api.deps.state.groups().list(view(params.getPrefix()), view(params.getCursor()),
                                             kGroupsPerPage + 1);
  auto out = respond(api, call);
  if (groups.size() > kGroupsPerPage) {
    groups.pop_back();
    out.setMore(true);
    out.setCursor(to_data(groups.back()->name));
  }
  std::size_t records = 1;
  auto list = out.initGroups(list_size(groups.size()));
  for (unsigned i = 0; i < list.size(); ++i) {
    encode_group_counts(*groups[i], api.deps.state, list[i]);
    records += 1 + groups[i]->shard_count / kShardsPerRecord;
  }
  return records;
}

Status may_await_shards(Gate& gate, const Caller& caller, std::string_view name, LeaseId lease) {
  Status status = gate.authenticate(caller);
  if (status.ok()) status = gate.may_join(caller, {.begin = name});
  if (status.ok()) status = gate.may_use(caller, lease);
  return gate.record(caller, "Group.await", std::move(status));
}

rpc::Task<void> serve_group_await(Context& api, Flow& flow, GroupAwaitCall call, CallerPtr caller) {
  const auto params = call.getParams();
  const Instant deadline = api.deadline(params.getDeadlineMs());
  const std::string_view name = view(params.getName());
  const LeaseId lease(params.getLease());
  Status status = api.validator.check_group_name(name);
  if (status.ok() && lease.is_zero()) {
    status = make_error(ErrorCode::kInvalidArgument, "waiting for shards requires a lease");
  }
  if (!status.ok()) co_return refuse(api, call, status.error());
  // Otherwise a lagging member could return an assignment older than one that the worker has seen.
  status = co_await api.barrier.wait(deadline);
  if (status.ok()) status = may_await_shards(api.gate, *caller, name, lease);
  if (!status.ok()) co_return refuse(api, call, status.error());

  auto has_changed = [&] {
    return OwnedShards(api.deps.state, name, lease).version() != params.getVersion();
  };
  status = co_await api.locks.wait_until(std::string(name), lease, std::ref(has_changed), deadline,
                                         caller->holder);
  if (!status.ok()) co_return refuse(api, call, status.error());

  // One entry can wake a thousand workers. The scheduler spreads their answers over turns.
  auto answer = [&](Lane) {
    status = may_await_shards(api.gate, *caller, name, lease);
    if (!status.ok()) return Scheduler::Slice{.records = 1};
    OwnedShards(api.deps.state, name, lease).write_to(respond(api, call).initAssignment());
    return answered(call, 1);
  };
  const Status scheduled =
      co_await api.scheduler.read(flow, Lane::kSmall, api.deadline(0), std::ref(answer));
  if (status.ok()) status = scheduled;
  if (!status.ok()) refuse(api, call, status.error());
}

rpc::Task<void> serve_group_show(Context& api, Flow& flow, GroupShowCall call, CallerPtr caller) {
  const KeyRange name{.begin = view(call.getParams().getName())};
  const Status status = api.validator.check_group_name(name.begin);
  if (!status.ok()) co_return refuse(api, call, status.error());
  co_await read_if_allowed(
      api, flow, call, *caller, "Group.show", api.deadline(0), Lane::kListings,
      [&] { return api.gate.may_join(*caller, name); },
      [&] { return answered(call, answer_group_show(api, call)); });
}

rpc::Task<void> serve_group_list(Context& api, Flow& flow, GroupListCall call, CallerPtr caller) {
  const KeyRange names{.kind = KeyRange::Kind::kPrefix,
                       .begin = view(call.getParams().getPrefix())};
  co_await read_if_allowed(
      api, flow, call, *caller, "Group.list", api.deadline(0), Lane::kListings,
      [&] { return api.gate.may_join(*caller, names); },
      [&] { return answered(call, answer_group_list(api, call)); });
}

class GroupService final : public Service<schema::Group> {
 public:
  using Service::Service;
  kj::Promise<void> await(AwaitContext call) override {
    return pass(call, user_rule("Group.await", kFree), serve_group_await);
  }
  kj::Promise<void> show(ShowContext call) override {
    return pass(call, user_rule("Group.show"), serve_group_show, {.timed_as = Operation::kGroup});
  }
  kj::Promise<void> list(ListContext call) override {
    return pass(call, user_rule("Group.list"), serve_group_list, {.timed_as = Operation::kGroup});
  }
};

}  // namespace

kj::Own<schema::Group::Server> group_service(std::shared_ptr<ApiConnection> connection) {
  return kj::heap<GroupService>(std::move(connection));
}

}  // namespace coord::service
