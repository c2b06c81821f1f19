#include "service/api/writes/merger.h"

#include <capnp/any.h>

#include <algorithm>
#include <chrono>
#include <optional>
#include <utility>
#include <vector>

#include "schema/rpc/net/socket_address.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/api/writes/steps.h"

namespace coord::service {

namespace {

// Limits on a merged call. They are below any that the leader can have.
constexpr std::size_t kMergedWritesMax = 128;
constexpr std::size_t kMergedBytesMax = limits::kConfigurableRequestBytesMin / 4;
// The leader's checks of deadlines are no finer.
constexpr Duration kMergedDeadlineSpread = DeadlineSweeper::kInterval / 2;

bool returns_no_stored_value(schema::Write::Reader write) {
  if (write.isPut()) return !write.getPut().getWantPrevious();
  return write.isLockAcquire() || write.isLockRelease();
}

// The validator skips unknown fields. A list of empty elements there takes no bytes, but can
// exhaust the traversal limit of any message that it is copied from.
bool has_only_byte_lists(capnp::AnyStruct::Reader fields) {
  for (const auto field : fields.getPointerSection()) {
    if (field.isNull()) continue;
    if (field.isStruct()
            ? !has_only_byte_lists(field.getAs<capnp::AnyStruct>())
            : field.getAs<capnp::AnyList>().getElementSize() != capnp::ElementSize::BYTE) {
      return false;
    }
  }
  return true;
}

// Also counts the requests for locks, because only some results of a call say what blocks them.
bool may_merge(const Context& api, const WriteMerger::Writes& writes, std::size_t& acquires) {
  // The audit log needs each client's address.
  if (!api.gate.is_certainly_off() || writes.caller->origin->getTree()) return false;
  if (!writes.outgoing.may_share || writes.list.size() >= kMergedWritesMax ||
      writes.outgoing.bytes >= kMergedBytesMax) {
    return false;
  }
  // One malformed write would fail the whole call.
  try {
    for (const auto write : writes.list) {
      if (!returns_no_stored_value(write) || !api.validator.check(write).ok()) return false;
      if (!has_only_byte_lists(write)) return false;
      if (write.isLockAcquire()) ++acquires;
    }
    return true;
  } catch (const kj::Exception&) {
    return false;
  }
}

// `add_writes` completes the parameters.
rpc::Task<Status> relay_writes(Context& api, schema::Forward::Client leader, WriteCall call,
                               const WriteMerger::Writes& writes, const auto& add_writes) {
  const auto fill = [&](schema::Kv::WriteParams::Builder params) {
    params.setOrigin(*writes.caller->origin);
    params.setDeadlineMs(api.remaining_ms(writes.outgoing.deadline));
    params.setTag(writes.tag);
    params.setBulk(writes.is_bulk);
    add_writes(params);
  };
  return api.write_relay.forward(kj::mv(leader), call, writes.outgoing, std::cref(fill));
}

}  // namespace

class WriteMerger::Batch final {
 public:
  Batch(Context& api, schema::Forward::Client leader, const Writes& first)
      : api_(api),
        leader_(kj::mv(leader)),
        leader_id_(api.deps.node.leader()),
        first_deadline_(first.outgoing.deadline),
        all_{.caller = first.caller,
             .outgoing = {.deadline = first_deadline_, .flow = first.outgoing.flow}} {}
  ~Batch() noexcept {}

  bool accepts(const Writes& writes, std::size_t acquires) const {
    const Caller& caller = *writes.caller;
    return writes_ + writes.list.size() <= kMergedWritesMax &&
           all_.outgoing.bytes + writes.outgoing.bytes <= kMergedBytesMax &&
           acquires_ + acquires <= kBlockedResultsMax &&
           std::chrono::abs(writes.outgoing.deadline - first_deadline_) <= kMergedDeadlineSpread &&
           leader_id_ == api_.deps.node.leader() && caller.author == all_.caller->author &&
           caller.user == all_.caller->user && caller.token_hash == all_.caller->token_hash &&
           caller.origin->getEtcd() == all_.caller->origin->getEtcd();
  }

  // Uses `writes` only until it first suspends.
  static rpc::Task<Status> join(std::shared_ptr<Batch> batch, WriteCall call, const Writes& writes,
                                std::size_t acquires) {
    WriteRelay::Outgoing& outgoing = batch->all_.outgoing;
    outgoing.bytes += writes.outgoing.bytes;
    outgoing.deadline = std::max(outgoing.deadline, writes.outgoing.deadline);
    if (outgoing.flow != writes.outgoing.flow) outgoing.flow = nullptr;
    const unsigned count = writes.list.size();
    batch->writes_ += count;
    batch->acquires_ += acquires;
    auto pair = kj::newPromiseAndFulfiller<Result<unsigned>>();
    batch->parts_.push_back({writes.list, kj::mv(pair.fulfiller)});

    const Result<unsigned> first = co_await kj::mv(pair.promise);
    if (!first) co_return first.error();
    const auto merged = batch->merged_.results();
    auto out = call.getResults(answer_size(count));
    out.setHeader(merged.getHeader());
    auto results = out.initResults(count);
    for (unsigned i = 0; i < count; ++i) results.setWithCaveats(i, merged.getResults()[*first + i]);
    co_return Status::success();
  }

  void send() { sending_.emplace(send_and_answer()); }

 private:
  struct Part {
    capnp::List<schema::Write>::Reader writes;
    kj::Own<kj::PromiseFulfiller<Result<unsigned>>> first_result;
  };

  rpc::Task<void> send_and_answer() {
    // The writes of a cancelled call are gone.
    std::erase_if(parts_, [](Part& part) { return !part.first_result->isWaiting(); });
    writes_ = 0;
    for (const Part& part : parts_) writes_ += part.writes.size();
    const auto add_writes = [this](schema::Kv::WriteParams::Builder params) {
      // As they are: the leader may know more of their fields.
      if (parts_.size() == 1) return params.setWrites(parts_.front().writes);
      auto list = params.initWrites(writes_);
      unsigned next = 0;
      for (const Part& part : parts_) {
        for (const auto write : part.writes) list.setWithCaveats(next++, write);
      }
    };
    Status status;
    try {
      auto sent = relay_writes(api_, kj::mv(leader_), WriteCall(merged_), all_, add_writes);
      status = co_await std::move(sent);
    } catch (const kj::Exception& exception) {
      status = malformed(exception);
    }
    if (status.ok() && merged_.results().getResults().size() != writes_) {
      status = rpc_failure(KJ_EXCEPTION(FAILED, "not one result for each write"));
    }
    unsigned first = 0;
    for (Part& part : parts_) {
      part.first_result->fulfill(status.ok() ? Result<unsigned>(first) : status.error());
      first += part.writes.size();
    }
  }

  Context& api_;
  schema::Forward::Client leader_;
  const MemberId leader_id_;
  const Instant first_deadline_;
  Writes all_;  // with the first call's caller and the latest deadline, but without the list
  std::vector<Part> parts_;
  unsigned writes_ = 0;
  std::size_t acquires_ = 0;
  DirectWrite merged_{0};  // for the results
  std::optional<rpc::Task<void>> sending_;
};

rpc::Task<Status> WriteMerger::forward(schema::Forward::Client leader, WriteCall call,
                                       const Writes& writes) {
  std::size_t acquires = 0;
  const bool merges = may_merge(api_, writes, acquires);
  const std::string_view host = rpc::split_port(writes.caller->address).host;
  if (const auto found = unsent_.find(host); found != unsent_.end()) {
    const std::shared_ptr<Batch> batch = found->second.lock();
    if (batch && merges && batch->accepts(writes, acquires)) {
      return Batch::join(batch, call, writes, acquires);
    }
    unsent_.erase(found);
    if (batch) batch->send();
  }
  if (!merges) {
    // As they are: only the leader has limits for them, and may know more of their fields.
    return relay_writes(api_, kj::mv(leader), call, writes,
                        [&writes](auto params) { params.setWrites(writes.list); });
  }
  auto batch = std::make_shared<Batch>(api_, kj::mv(leader), writes);
  unsent_.emplace(host, batch);
  return Batch::join(std::move(batch), call, writes, acquires);
}

void WriteMerger::flush() {
  for (const auto& [host, unsent] : std::exchange(unsent_, {})) {
    if (const auto batch = unsent.lock()) batch->send();
  }
}

}  // namespace coord::service
