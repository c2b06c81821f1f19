// The door: plans a write call, and admits a client's to the write window of the member that it
// called.
#include <algorithm>
#include <utility>

#include "service/api/writes/steps.h"
#include "service/api/writes/stored_reads.h"

namespace coord::service {

namespace {

// An update that compares a value, and otherwise returns it, reads a few times its own size. The
// window bounds that as well as it bounds the request.
constexpr std::size_t kReadBytesPerRequestByte = 4;
// A value may grow before the write is applied. This bounds how many writes that can affect.
constexpr std::size_t kResultBytesMin = 2 * limits::kKiB;
// The results of bulk calls cross no link, but take memory: their queue holds two of the largest.
constexpr std::size_t kBulkResultDivisor = 2 * kAnswerBytesMax / WriteWindow::kBytesMin;

// Returns about how many bytes of stored data the results will have.
rpc::Task<Result<std::size_t>> estimate_results(Context& api, WriteRequest& request,
                                                Instant deadline) {
  const std::size_t cost_max =
      kBulkRecords + kReadBytesPerRequestByte * request.bytes() / kCopiedBytesPerRecord;
  StoredReads reads(api.deps.state, {.cost_max = cost_max});
  std::size_t with_values = 0;
  reads.add(request.plan(), request.plan().writes());
  for (const WritePlan& write : request.plan().writes()) {
    if (write.form.ok() && write.reads_values) ++with_values;
  }
  const Status estimated = co_await api.scheduler.estimate(request.sender(), deadline, [&] {
    Scheduler::Slice slice = reads.advance(api.scheduler.timer());
    slice.bytes = 0;  // the window paces those
    return slice;
  });
  if (!estimated.ok()) co_return estimated.error();
  request.is_bulk = reads.cost() >= cost_max;
  if (reads.cost() < DeleteFinisher::kManyKeys) request.small_at = api.deps.node.applied();
  if (!request.is_bulk) co_return std::max(reads.bytes(), with_values * kResultBytesMin);
  co_return std::min(with_values * limits::kResponseBytesMax, kAnswerBytesMax);
}

}  // namespace

Status WriteRequest::decode(const Context& api) {
  if (plan_) return Status::success();
  return read_message([&] {
    const auto params =
        copy_ ? copy_->getRoot<schema::Kv::WriteParams>().asReader() : call_.getParams();
    const RequestValidator& limits = validator(api);
    writes_ = params.getWrites();
    // Only the leader limits the bytes.
    if (Status count = limits.check_call_size(writes_.size(), 0); !count.ok()) return count;
    size_ = params.totalSize();
    return plan_.emplace(writes_.size()).add_call(writes_, size_.wordCount, limits);
  });
}

Status WriteRequest::begin_attempt(const Context& api) {
  if (!std::exchange(tried_, true)) return decode(api);
  plan_.reset();
  return read_message([&] {
    if (!copy_) {
      copy_ = std::make_unique<capnp::MallocMessageBuilder>();
      copy_->setRoot(call_.getParams());
    }
    return decode(api);
  });
}

rpc::Task<Status> enter_window(Context& api, Flow& flow, WriteRequest& request, Instant deadline,
                               Entered& entered) {
  std::size_t result_bytes = 0;
  if (!request.plan().reads().empty() ||
      std::ranges::any_of(request.plan().writes(), &WritePlan::may_be_bulk)) {
    const auto estimated = co_await estimate_results(api, request, deadline);
    if (!estimated) co_return estimated.error();
    result_bytes = *estimated;
  }
  if (result_bytes > Scheduler::kSmallBytes) {
    const Status room = co_await api.scheduler.await_room(flow, deadline);
    if (!room.ok()) co_return room;
  }
  if (request.is_bulk && result_bytes > 0) {
    entered.until_ended = entered.until_begun;
    result_bytes /= kBulkResultDivisor;
  }
  // Not their sum: an update that otherwise returns the value would count twice.
  entered.permit.emplace(api.scheduler.window(),
                         WriteWindow::Call{.bytes = std::max(request.bytes(), result_bytes),
                                           .is_bulk = request.is_bulk,
                                           .sender = request.sender()});
  if (entered.permit->granted()) co_return Status::success();
  co_return co_await api.scheduler.await_grant(*entered.permit, deadline);
}

}  // namespace coord::service
