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
#include "service/api/codec.h"
#include "service/api/writes/plan.h"

namespace coord::service {

// Runs a step that reads a call's message, where it may meet malformed pointers. Even a planned one
// can fail, because Cap'n Proto's traversal limit also counts repeated reads.
template <class Read>
Status read_message(Read read) {
  try {
    return read();
  } catch (const kj::Exception& exception) {
    return malformed(exception);
  }
}

// A write call across its attempts.
class WriteRequest {
 public:
  WriteRequest(WriteCall call, schema::Origin::Reader origin, RequestTimer& timer)
      : call_(call), origin_(origin), timer_(timer) {}

  WriteCall& call() { return call_; }
  schema::Origin::Reader origin() const { return origin_; }
  std::string_view sender() const { return view(origin_.getAuthor()); }
  RequestTimer& timer() { return timer_; }
  const RequestValidator& validator(const Context& api) const {
    return origin_.getTree()   ? api.tree_validator
           : origin_.getEtcd() ? api.etcd_validator
                               : api.validator;
  }

  // Makes the plan, unless there is one. In enter.cc.
  Status decode(const Context& api);
  // Every attempt after the first plans a copy, which has no traversal limit.
  Status begin_attempt(const Context& api);
  // These need a successful decode().
  const CallPlan& plan() const { return *plan_; }
  capnp::List<schema::Write>::Reader writes() const { return writes_; }
  capnp::MessageSize size() const { return size_; }
  std::size_t bytes() const { return size_.wordCount * sizeof(capnp::word); }

  // As in Kv.write. The tag is set only on the leader, for a forwarded call.
  bool is_bulk = false;
  std::uint64_t tag = 0;
  // The applied index at which this member found that it reads few records. No new estimate is
  // needed until the state changes.
  std::optional<Index> small_at;

 private:
  WriteCall call_;
  schema::Origin::Reader origin_;
  RequestTimer& timer_;
  bool tried_ = false;
  std::unique_ptr<capnp::MallocMessageBuilder> copy_;
  capnp::List<schema::Write>::Reader writes_;
  capnp::MessageSize size_ = {0, 0};
  std::optional<CallPlan> plan_;
};

// The writes of a call, split into the valid and the rejected.
struct ValidatedWrites {
  std::pmr::vector<const WritePlan*> valid;
  struct Refused {
    unsigned position;
    Error error;
  };
  std::vector<Refused> refused = {};  // in order of position
  std::vector<PrefixQuotas::Reservation> reservations = {};
  // A write to the tree must be sent again. The later ones wait too, or the state would refuse it.
  Status postponed = {};
  bool may_free_nodes = false;  // one of the valid writes may make room in a quota on the tree
};

// --- enter.cc ------------------------------------------------------------------------------------

// A client's call in this member's write window.
struct Entered {
  std::optional<WriteWindow::Permit> permit;
  // Flow::entering. Holds back the connection's later calls until this one has begun, or ended.
  rpc::FifoMutex::Guard until_begun;
  rpc::FifoMutex::Guard until_ended;
};
// Waits until the request and its result fit. Needs `until_begun`, and sets `request.is_bulk`.
rpc::Task<Status> enter_window(Context& api, Flow& flow, WriteRequest& request, Instant deadline,
                               Entered& entered);

// --- admit.cc ------------------------------------------------------------------------------------

// Whether validate_writes() reads the keys of the writes. If so, fetch them first, in slices, and
// hold Context::validating meanwhile: later calls must not overtake.
bool validation_reads_keys(const Context& api);
rpc::Task<void> fetch_for_validation(Context& api, const CallPlan& plan);

// Refuses writes for their form, rights, quotas and disk space. On the leader.
Result<ValidatedWrites> validate_writes(Context& api, WriteRequest& request);

// --- commit.cc -----------------------------------------------------------------------------------

// As Committer::commit(), with one result for each valid write. They are proposed in order, and
// before the later writes of `flow`. That is null for a forwarded call: those come from many
// clients, and the forwarding member preserves each client's order.
kj::Promise<Result<CommandResults>> commit_writes(Context& api, Flow* flow, WriteRequest& request,
                                                  const ValidatedWrites& validated,
                                                  Instant deadline);
// Proposes the remaining parts of a large delete, one at a time, until it has a result.
rpc::Task<Status> finish_delete(Context& api, WriteRequest& request, const WritePlan& write,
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
