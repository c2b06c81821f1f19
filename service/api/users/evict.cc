// Lease.evict: ends all that one user holds. The member that is called searches its state in
// slices, and sends ordinary writes as the caller. So they are paced like any others, and need no
// feature level.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "schema/rpc/sync.h"
#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/state/access/access_control.h"
#include "service/state/groups/groups.h"

namespace coord::service {

namespace {

constexpr std::size_t kEvictedPerWrite = 128;
// Leaves a call time to answer before its deadline.
constexpr int kEvictingShareOfDeadline = 4;

// Leases come first, because the end of a worker starts the wait of its shards.
struct EvictionSearch {
  Context& api;
  std::string user;
  bool skips_delay;
  LeaseId after;
  std::string after_group = {};
  bool done = false;
  std::vector<LeaseId> leases = {};
  std::vector<std::uint32_t> shards = {};  // of `group_name`
  std::string group_name = {};

  bool has_room() const { return leases.size() + shards.size() < kEvictedPerWrite; }

  Scheduler::Slice run() {
    leases.clear();
    shards.clear();
    const bool in_leases = after != LeaseId::max();
    std::size_t records = 1;
    while ((in_leases ? next_lease() : next_group()) && has_room() &&
           ++records < api.options.limits.scan_keys_per_slice && !api.scheduler.timer().is_over()) {
    }
    return {.records = records};
  }

  bool next_lease() {
    const auto at = api.deps.state.tables().seek(Table::kLeases, number_key(after.value() + 1));
    // Also those that an earlier eviction has killed.
    const auto awaited = skips_delay ? api.deps.state.next_awaited(after.next()) : std::nullopt;
    after = at->valid() ? LeaseId(number_of_key(at->key())) : LeaseId::max();
    if (awaited && awaited->lease < after) {
      after = awaited->lease;
      if (awaited->user == hash_user(user)) leases.push_back(after);
    } else if (at->valid() && charge_of(Table::kLeases, at->key(), at->value()).name == user) {
      leases.push_back(after);
    }
    return after != LeaseId::max();
  }

  bool next_group() {
    const auto next = api.deps.state.groups().list({}, after_group, 1);
    done = next.empty();
    if (done) return false;
    const GroupRecord& group = *next.front();
    for (std::uint32_t number = 0; number < group.shard_count && has_room(); ++number) {
      const ShardRecord& shard = group.slots[number];
      if (shard.is_waiting() && is_evicted(group.shares.at(shard.share))) shards.push_back(number);
    }
    group_name = group.name;
    if (has_room()) after_group = group.name;
    return shards.empty();
  }

  // A share does not store its user's name. No removed user can return, so all their waits end.
  bool is_evicted(const ShareRecord& share) {
    if (share.user_added_at.is_zero()) return false;
    const auto [verdict, is_new] = verdicts.try_emplace(share.user_added_at);
    if (is_new) {
      const UserRecord* owner = api.deps.state.access().user_added_at(share.user_added_at);
      verdict->second = owner == nullptr || owner->name == user;
    }
    return verdict->second;
  }
  std::map<Index, bool> verdicts = {};

  void fill(capnp::List<schema::Write>::Builder writes) const {
    for (unsigned i = 0; i < leases.size(); ++i) {
      writes[i].setLeaseRevoke(leases[i].value());
      writes[i].setEnding(skips_delay ? schema::LeaseEnding::KILL_AT_ONCE
                                      : schema::LeaseEnding::KILL);
    }
    for (unsigned i = 0; i < shards.size(); ++i) {
      writes[i].initGroup().setName(to_data(group_name));
      auto request = writes[i].getGroup().initBreakShard();
      request.setNumber(shards[i]);
      // Before the upgrade is finished, only skipDelay ends the wait for a worker's id.
      request.setSkipDelay(skips_delay || !api.levels.is_finished());
    }
  }
};

// Returns how many of the writes had an effect. The others came too late.
Result<std::uint64_t> count_evicted(schema::Kv::WriteResults::Reader reply) {
  if (reply.hasFailure()) return decode(reply.getFailure());
  std::uint64_t ended = 0;
  for (const auto result : reply.getResults()) {
    if (!result.isFailure()) {
      ++ended;
    } else if (Error error = decode(result.getFailure()); error.code != ErrorCode::kLeaseNotFound &&
                                                          error.code != ErrorCode::kLockNotFound &&
                                                          error.code != ErrorCode::kStaleToken) {
      return error;
    }
  }
  return ended;
}

}  // namespace

rpc::Task<void> serve_evict(Context& api, Flow& flow, EvictCall call, schema::Kv::Client kv) {
  const auto params = call.getParams();
  const Instant deadline = api.deadline(params.getDeadlineMs());
  const Instant began = api.deps.clock.now();
  const Instant pause = began + (deadline - began) / kEvictingShareOfDeadline;
  EvictionSearch search{.api = api,
                        .user = std::string(view(params.getUser())),
                        .skips_delay = params.getSkipDelay(),
                        .after = LeaseId(params.getCursor().getLease()),
                        .after_group = std::string(view(params.getCursor().getGroup()))};
  Status status = validate_user_name(search.user);
  if (!status.ok()) co_return refuse(api, call, status.error());
  std::uint64_t leases = 0;
  std::uint64_t shards = 0;
  do {
    const LeaseId from = search.after;
    const std::string from_group = search.after_group;
    status = co_await read_linearizably(api, flow, deadline, Lane::kListings,
                                        [&search] { return search.run(); });
    if (!status.ok()) co_return refuse(api, call, status.error());
    if (search.leases.empty() && search.shards.empty()) continue;
    auto request = kv.writeRequest();
    request.setDeadlineMs(api.remaining_ms(deadline));
    search.fill(request.initWrites(list_size(search.leases.size() + search.shards.size())));
    const auto reply = co_await request.send();
    const Result<std::uint64_t> ended = count_evicted(reply);
    if (ended) {
      (search.shards.empty() ? leases : shards) += *ended;
      continue;
    }
    // Waits out the caller's rate, because a refusal would say that nothing has ended.
    const Duration wait = std::max(ended.error().retry_after, milliseconds(10));
    if (ended.error().code != ErrorCode::kOverloaded ||
        (leases + shards == 0 && api.deps.clock.now() + 2 * wait > pause)) {
      co_return refuse(api, call, ended.error());
    }
    search.after = from;
    search.after_group = from_group;
    co_await api.deps.clock.timer.afterDelay(to_kj(std::min<Duration>(wait, 2 * (pause - began))));
  } while (!search.done && api.deps.clock.now() < pause);
  auto out = respond(api, call);
  out.setLeases(leases);
  out.setShards(shards);
  if (search.done) co_return;
  out.initCursor().setLease(search.after.value());
  out.getCursor().setGroup(to_data(search.after_group));
}

}  // namespace coord::service
