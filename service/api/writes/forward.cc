// A follower's part in a write call.
#include <algorithm>
#include <iterator>
#include <optional>
#include <utility>
#include <vector>

#include "service/api/forward.h"
#include "service/api/writes/steps.h"

namespace coord::service {

namespace {

// The other members can commit without this one. Unless its clients' large writes wait for it, it
// falls further and further behind, and ends its watches for want of a read barrier.
constexpr std::size_t kPacedWriteBytes = 64 * limits::kKiB;
constexpr Duration kPacingMax = seconds(1);

// The results of a forwarded call, as this member gets them by applying the call's entries. So the
// leader need not send the large ones.
class OwnResults {
 public:
  explicit OwnResults(Context& api) : api_(api), tag_(api.random.between(1, INT64_MAX)) {
    api_.deps.applier.collect(tag_, [this](CommandResults&& entry) {
      trim_results(entry.writes, bytes_);
      std::ranges::move(entry.writes, std::back_inserter(results_));
    });
  }
  ~OwnResults() { api_.deps.applier.forget(tag_); }
  OwnResults(const OwnResults&) = delete;

  std::uint64_t tag() const { return tag_; }

  // Fills in the results that the leader has omitted.
  rpc::Task<Status> complete(schema::Kv::WriteResults::Builder out, Instant deadline) {
    const auto logged = out.disownLogged();
    const auto positions = logged.getReader().getPositions();
    const Status applied =
        co_await api_.deps.applier.applied(Index(logged.getReader().getIndex()), deadline);
    // Fewer: this member lags, or has installed a snapshot.
    if (results_.size() != positions.size()) {
      out.disownResults();
      Error error =
          make_error(applied.ok() ? ErrorCode::kNotLeader : applied.error().code,
                     "this member is too far behind the leader to know the result of the write");
      error.outcome = Outcome::kUnknown;
      co_return error;
    }
    auto results = out.getResults();
    for (unsigned i = 0; i < positions.size() && positions[i] < results.size(); ++i) {
      auto result = results[positions[i]];
      if (result.isFailure() && !result.hasFailure()) encode(results_[i], result);
    }
    co_return Status::success();
  }

 private:
  Context& api_;
  const std::uint64_t tag_;
  std::vector<WriteResult> results_;
  std::size_t bytes_ = 0;
};

}  // namespace

rpc::Task<Status> forward_write(Context& api, Flow& flow, WriteRequest& request,
                                const CallerPtr& caller, Instant deadline) {
  if (Status planned = request.begin_attempt(api); !planned.ok()) co_return planned;
  schema::Forward::Client leader = bulk_leader(api);
  request.timer().enter(Stage::kForwarded);
  KJ_DEFER(request.timer().enter(Stage::kFindingLeader));
  auto in_order = co_await api.scheduler.lock(flow.writes, ErrorCause::kEarlierWrites, deadline);
  if (!in_order) co_return in_order.error();
  const capnp::MessageSize size = request.size() + caller->origin->totalSize();
  WriteRelay::Outgoing outgoing{.deadline = deadline,
                                .flow = &flow,
                                .bytes = size.wordCount * sizeof(capnp::word),
                                .may_share = size.capCount == 0};
  bool may_queue = request.is_bulk;
  std::optional<OwnResults> own;
  for (const WritePlan& write : request.plan().writes()) {
    may_queue = may_queue || write.may_be_bulk();
    if (!own && write.read_count > 0) own.emplace(api);
    // On a short disk, a delete waits for room.
    if (write.space == WritePlan::kDeletes) outgoing.may_share = false;
  }
  if (may_queue) outgoing.may_share = false;
  const auto fill = [&](schema::Kv::WriteParams::Builder params) {
    params.setOrigin(*caller->origin);
    params.setDeadlineMs(api.remaining_ms(deadline));
    params.setTag(own ? own->tag() : 0);
    params.setBulk(request.is_bulk);
    // As they are: only the leader has limits for them, and may know more of their fields.
    params.setWrites(request.writes());
  };
  std::optional<rpc::Task<Status>> sent;
  Status status = read_message([&] {
    sent.emplace(
        api.write_relay.forward(kj::mv(leader), request.call(), outgoing, std::cref(fill)));
    return Status::success();
  });
  // Hold the order guard only if the leader may queue this call, where later ones would overtake.
  if (!may_queue) in_order->reset();
  if (status.ok()) status = co_await std::move(*sent);
  if (!status.ok()) co_return status;
  sent.reset();
  in_order->reset();
  if (own && request.call().getResults().hasLogged()) {
    co_return co_await own->complete(request.call().getResults(), deadline);
  }
  if (outgoing.bytes > kPacedWriteBytes) {
    const Instant now = api.deps.clock.now();
    const Revision revision(request.call().getResults().getHeader().getRevision());
    auto applying =
        api.deps.applier.reached(revision, now + std::min(kPacingMax, (deadline - now) / 2));
    co_await applying.ignoreResult();
  }
  co_return Status::success();
}

}  // namespace coord::service
