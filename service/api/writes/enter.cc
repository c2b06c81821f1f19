// Admits a client's write call to the write window of the member that it called.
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

// Counts the elements of a call's lists. Structs without fields take no bytes, so a tiny message
// can announce millions.
class ElementCounter {
 public:
  explicit ElementCounter(std::size_t max) : left_(max) {}

  bool fits(schema::Write::Reader write) {
    switch (write.which()) {
      case schema::Write::TXN:
        return fits(write.getTxn());
      case schema::Write::LOCK_ACQUIRE_WITH:
        return take(write.getLockAcquireWith().getOthers().size());
      case schema::Write::TREE:
        if (!take(write.getTree().size())) return false;
        for (const auto operation : write.getTree()) {
          if (!take(operation.getAcl().size())) return false;
        }
        return true;
      case schema::Write::PUT:
      case schema::Write::DELETE:
      case schema::Write::COMPARE_AND_SWAP:
      case schema::Write::LEASE_GRANT:
      case schema::Write::LEASE_REVOKE:
      case schema::Write::LOCK_ACQUIRE:
      case schema::Write::LOCK_RELEASE:
      case schema::Write::LOCK_CANCEL:
      case schema::Write::LOCK_BREAK:
      case schema::Write::PROCLAIM:
      case schema::Write::JOB:
      case schema::Write::GROUP:
      case schema::Write::SESSION_ATTACH:
        break;
    }
    return true;
  }

 private:
  bool fits(schema::Txn::Reader txn) {
    for (const auto branch : {txn.getThen(), txn.getElse()}) {
      if (!take(branch.size())) return false;
      for (const auto operation : branch) {
        if (operation.isTxn() && !fits(operation.getTxn())) return false;
      }
    }
    return take(txn.getCompares().size());
  }

  bool take(std::size_t elements) {
    if (elements > left_) return false;
    left_ -= elements;
    return true;
  }

  std::size_t left_;
};

// Returns about how many bytes of stored data the results will have.
rpc::Task<Result<std::size_t>> estimate_results(Context& api, WriteRequest& request, CallSize size,
                                                Instant deadline) {
  const std::size_t cost_max =
      kBulkRecords + kReadBytesPerRequestByte * size.bytes / kCopiedBytesPerRecord;
  StoredReads reads(api.deps.state, {.cost_max = cost_max});
  std::size_t with_values = 0;
  try {
    for (const auto write : request.call().getParams().getWrites()) {
      const ReadShape shape = read_shape(write);
      if (shape.reads == 0 && !shape.may_be_bulk()) continue;
      if (!api.etcd_validator.check(write).ok()) continue;  // the leader refuses it
      reads.add(write);
      if (shape.has_values) ++with_values;
    }
  } catch (const kj::Exception& exception) {
    co_return malformed(exception);
  }
  auto estimating = api.scheduler.estimate(request.sender(), deadline, [&] {
    Scheduler::Slice slice = reads.advance(api.scheduler.timer());
    slice.bytes = 0;  // the window paces those
    return slice;
  });
  const Status estimated = co_await std::move(estimating);
  if (!estimated.ok()) co_return estimated.error();
  request.is_bulk = reads.cost() >= cost_max;
  request.reads_little = reads.cost() < DeleteFinisher::kManyKeys && api.leader.is_local();
  if (!request.is_bulk) co_return std::max(reads.bytes(), with_values * kResultBytesMin);
  co_return std::min(with_values * limits::kResponseBytesMax, kAnswerBytesMax);
}

}  // namespace

Result<CallSize> measure_call(const Context& api, WriteCall& call) {
  try {
    const auto params = call.getParams();
    const auto writes = params.getWrites();
    if (Status count = api.validator.check_call_size(writes.size(), 0); !count.ok())
      return count.error();
    const std::size_t words = params.totalSize().wordCount;
    CallSize size{.bytes = words * sizeof(capnp::word)};
    ElementCounter elements(words);
    for (const auto write : writes) {
      if (!elements.fits(write)) {
        return make_error(ErrorCode::kTooManyOperations,
                          "the request announces more operations than its {} bytes can hold",
                          size.bytes);
      }
      const ReadShape shape = read_shape(write);
      if (shape.reads > 0 || shape.may_be_bulk()) size.reads = true;
    }
    return size;
  } catch (const kj::Exception& exception) {
    return malformed(exception);
  }
}

rpc::Task<Status> enter_window(Context& api, Flow& flow, WriteRequest& request, CallSize size,
                               Instant deadline, Entered& entered) {
  request.timer().enter(Stage::kQueued);
  auto ordering = api.scheduler.lock(flow.entering, ErrorCause::kWrites, deadline);
  auto in_order = co_await std::move(ordering);
  if (!in_order) co_return in_order.error();
  entered.until_begun = std::move(*in_order);
  std::size_t result_bytes = 0;
  if (size.reads) {
    auto estimating = estimate_results(api, request, size, deadline);
    const auto estimated = co_await std::move(estimating);
    if (!estimated) co_return estimated.error();
    result_bytes = *estimated;
  }
  if (result_bytes > Scheduler::kSmallBytes) {
    request.reads_little = false;
    auto waiting = api.scheduler.await_room(flow, deadline);
    const Status room = co_await std::move(waiting);
    if (!room.ok()) co_return room;
  }
  if (request.is_bulk && result_bytes > 0) {
    entered.until_ended = entered.until_begun;
    result_bytes /= kBulkResultDivisor;
  }
  // Not their sum: an update that otherwise returns the value would count twice.
  entered.permit.emplace(api.scheduler.window(),
                         WriteWindow::Call{.bytes = std::max(size.bytes, result_bytes),
                                           .is_bulk = request.is_bulk,
                                           .sender = request.sender()});
  if (entered.permit->granted()) co_return Status::success();
  request.reads_little = false;
  auto waiting = api.scheduler.await_grant(*entered.permit, deadline);
  co_return co_await std::move(waiting);
}

}  // namespace coord::service
