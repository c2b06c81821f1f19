// A follower's part in a write call.
#include <algorithm>
#include <utility>

#include "service/api/forward.h"
#include "service/api/write_costs.h"
#include "service/api/writes/merger.h"
#include "service/api/writes/steps.h"

namespace coord::service {

namespace {

// The other members can commit without this one. Unless its clients' large writes wait for it, it
// falls further and further behind, and ends its watches for want of a read barrier.
constexpr std::size_t kPacedWriteBytes = 64 * limits::kKiB;
constexpr Duration kPacingMax = seconds(1);

// An older leader would ignore the new fields of a write, or not name the cause. A newer one checks
// the level itself.
rpc::Task<Status> check_leader_level(Context& api, NeededLevel needed,
                                     schema::Forward::Client leader, Instant deadline) {
  try {
    auto sent = until<capnp::Response<schema::Forward::ConditionResults>>(
        api, deadline, leader.conditionRequest().send());
    const auto response = co_await kj::mv(sent);
    if (response.getCondition().getLevel() >= needed.level) co_return Status::success();
  } catch (const kj::Exception& exception) {
    // The write has not been sent, so the forwarder may try again.
    if (exception.getType() != kj::Exception::Type::UNIMPLEMENTED) co_return api.not_leader();
  }
  co_return make_error(ErrorCode::kUnsupported,
                       "{} needs feature level {} on all members, and {} runs an older version",
                       needed.what, needed.level, api.name_of(api.deps.node.leader()));
}

}  // namespace

rpc::Task<Status> forward_write(Context& api, Flow& flow, WriteRequest& request,
                                const CallerPtr& caller, schema::Forward::Client leader,
                                Instant deadline) {
  request.timer().enter(Stage::kForwarded);
  KJ_DEFER(request.timer().enter(Stage::kFindingLeader));
  auto ordering = api.scheduler.order_writes(flow, deadline);
  auto in_order = co_await std::move(ordering);
  if (!in_order) co_return in_order.error();
  WriteRelay::Outgoing outgoing{.deadline = deadline, .flow = &flow};
  capnp::List<schema::Write>::Reader writes;
  bool may_queue = false;
  const std::uint16_t level = api.deps.state.level();
  NeededLevel needed;
  try {
    const auto params = request.params();
    const capnp::MessageSize size = params.totalSize() + caller->origin->totalSize();
    outgoing.bytes = size.wordCount * sizeof(capnp::word);
    outgoing.may_share = size.capCount == 0;
    writes = params.getWrites();
    // A few bytes can stand for millions of empty writes.
    if (Status count = api.validator.check_call_size(writes.size(), 0); !count.ok()) {
      co_return count;
    }
    for (const auto write : writes) {
      may_queue = may_queue || may_be_bulk(write);
      // On a short disk, a delete waits for room.
      if (only_deletes(write)) outgoing.may_share = false;
      // An older leader refuses a mark by itself, and the other writes of its call must go on.
      const bool is_mark = write.isGroup() && write.getGroup().isMark();
      may_queue = may_queue || (is_mark && level < kWorkerIdsLevel);
      if (level == kFeatureLevel || is_mark) continue;
      if (const NeededLevel one = needed_level(write); one.level > needed.level) needed = one;
    }
  } catch (const kj::Exception& exception) {
    co_return malformed(exception);
  }
  if (needed.level > level) {
    auto checking = check_leader_level(api, needed, leader, deadline);
    const Status supported = co_await std::move(checking);
    if (!supported.ok()) co_return supported;
    may_queue = may_queue || needed.level > kAutomaticLevel;
  }
  if (may_queue) outgoing.may_share = false;
  const WriteMerger::Writes forwarded{.caller = caller, .list = writes, .outgoing = outgoing};
  try {
    auto sent = api.merger.forward(kj::mv(leader), request.call(), forwarded);
    // Hold the order guard only if the leader may queue this call, where later ones would overtake.
    if (!may_queue) in_order->reset();
    const Status answered = co_await std::move(sent);
    if (!answered.ok()) co_return answered;
  } catch (const kj::Exception& exception) {
    co_return malformed(exception);
  }
  if (outgoing.bytes > kPacedWriteBytes) {
    in_order->reset();
    const Instant now = api.deps.clock.now();
    const Revision revision(request.call().getResults().getHeader().getRevision());
    auto applying =
        api.deps.applier.reached(revision, now + std::min(kPacingMax, (deadline - now) / 2));
    co_await applying.ignoreResult();
  }
  co_return Status::success();
}

}  // namespace coord::service
