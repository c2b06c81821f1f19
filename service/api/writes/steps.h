// The steps of a write call, which serve.cc puts together. Arguments must outlive the tasks.
//
// Loop thread.
#pragma once

#include <capnp/message.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "service/api/calls.h"
#include "service/api/writes/traits.h"

namespace coord::service {

// A write call across its attempts. Cap'n Proto's traversal limit also counts repeated reads of a
// message, so every attempt after the first reads a copy.
class WriteRequest {
 public:
  WriteRequest(WriteCall call, schema::Origin::Reader origin, RequestTimer& timer)
      : call_(call), origin_(origin), timer_(timer) {}

  WriteCall& call() { return call_; }
  schema::Origin::Reader origin() const { return origin_; }
  std::string_view sender() const { return view(origin_.getAuthor()); }
  RequestTimer& timer() { return timer_; }
  // Call once per attempt. Throws on malformed pointers, like any read of the message.
  schema::Kv::WriteParams::Reader params() {
    if (!std::exchange(tried_, true)) return call_.getParams();
    reads_little = false;
    if (!copy_) {
      copy_ = std::make_unique<capnp::MallocMessageBuilder>();
      copy_->setRoot(call_.getParams());
    }
    return copy_->getRoot<schema::Kv::WriteParams>().asReader();
  }

  // As in Kv.write. The tag is set only on the leader, for a forwarded call.
  bool is_bulk = false;
  std::uint64_t tag = 0;
  // This member has just found that it reads few records, so it need not estimate them again.
  bool reads_little = false;

 private:
  WriteCall call_;
  schema::Origin::Reader origin_;
  RequestTimer& timer_;
  bool tried_ = false;
  std::unique_ptr<capnp::MallocMessageBuilder> copy_;
};

// The writes of a call, split into the valid and the rejected.
struct ValidatedWrites {
  std::vector<schema::Write::Reader> valid;
  struct Refused {
    unsigned position;
    Error error;
  };
  std::vector<Refused> refused;  // in order of position
  std::size_t bytes = 0;
  std::vector<PrefixQuotas::Reservation> reservations;
  // A write to the tree must be sent again. The later ones wait too, or the state would refuse it.
  Status postponed;
  bool may_free_nodes = false;  // one of the valid writes may make room in a quota on the tree
};

// --- enter.cc ------------------------------------------------------------------------------------

// What can be said of a client's call without the state.
struct CallSize {
  std::size_t bytes = 0;
  bool reads = false;  // stored data
};
// Must precede any other walk of the call: it refuses lists that are longer than their bytes.
Result<CallSize> measure_call(const Context& api, WriteCall& call);

// A client's call in this member's write window.
struct Entered {
  std::optional<WriteWindow::Permit> permit;
  // Holds back the connection's later calls: until this one has begun, or else until it has ended.
  rpc::FifoMutex::Guard until_begun;
  rpc::FifoMutex::Guard until_ended;
};
// Waits until the request and its result fit. Sets `request.is_bulk`.
rpc::Task<Status> enter_window(Context& api, Flow& flow, WriteRequest& request, CallSize size,
                               Instant deadline, Entered& entered);

// --- admit.cc ------------------------------------------------------------------------------------

// Whether validate_writes() reads the keys of the writes. If so, fetch them first, in slices, and
// hold Context::validating meanwhile: later calls must not overtake.
bool validation_reads_keys(const Context& api);
rpc::Task<void> fetch_for_validation(Context& api, WriteRequest& request);

// Checks each write's form, rights, quotas and disk space. On the leader.
Result<ValidatedWrites> validate_writes(Context& api, WriteRequest& request);

// --- commit.cc -----------------------------------------------------------------------------------

// As Committer::commit(), with one result for each valid write. They are proposed in order, and
// before the later writes of `flow`. That is null for a forwarded call: those come from many
// clients, and the forwarding member preserves each client's order.
kj::Promise<Result<CommandResults>> commit_writes(Context& api, Flow* flow, WriteRequest& request,
                                                  const ValidatedWrites& validated,
                                                  Instant deadline);
// Proposes the remaining parts of a large delete, one at a time, until it has a result.
rpc::Task<Status> finish_delete(Context& api, WriteRequest& request, schema::Write::Reader write,
                                WriteResult& result, Instant deadline);

// --- answer.cc -----------------------------------------------------------------------------------

// Limit on all results in one response. Connections accept only slightly larger messages.
constexpr std::size_t kAnswerBytesMax = 2 * limits::kConfigurableRequestBytesMax;

// Replaces the results beyond that limit by errors. `bytes` is the running total of their call.
void trim_results(std::span<WriteResult> results, std::size_t& bytes);

// Builds the response, and the records for the audit log.
void answer_writes(Context& api, WriteRequest& request, const ValidatedWrites& validated,
                   std::span<const WriteResult> applied);

// --- forward.cc ----------------------------------------------------------------------------------

// Sends a client's call to the leader, and copies the response.
rpc::Task<Status> forward_write(Context& api, Flow& flow, WriteRequest& request,
                                const CallerPtr& caller, Instant deadline);

}  // namespace coord::service
