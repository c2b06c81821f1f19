// The steps of a write call, which serve.cc puts together. Arguments must outlive the tasks.
//
// Loop thread.
#pragma once

#include <capnp/message.h>

#include <cstddef>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "service/api/calls.h"

namespace coord::service {

// A write call across its attempts. Cap'n Proto's traversal limit also counts repeated reads of a
// message, so every attempt after the first reads a copy.
class WriteRequest {
 public:
  WriteRequest(WriteCall call, schema::Origin::Reader origin, RequestTimer& timer)
      : call_(call), origin_(origin), timer_(timer) {}

  WriteCall& call() { return call_; }
  schema::Origin::Reader origin() const { return origin_; }
  RequestTimer& timer() { return timer_; }
  // Call once per attempt. Throws on malformed pointers, like any read of the message.
  schema::Kv::WriteParams::Reader params() {
    if (!std::exchange(tried_, true)) return call_.getParams();
    if (!copy_) {
      copy_ = std::make_unique<capnp::MallocMessageBuilder>();
      copy_->setRoot(call_.getParams());
    }
    return copy_->getRoot<schema::Kv::WriteParams>().asReader();
  }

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
  // Set if a write is refused only for lack of a level that rises on request, or may have risen.
  std::optional<LevelRequest> wanted_level;
};

// --- admit.cc ------------------------------------------------------------------------------------

// Checks each write's form, feature level, rights, quotas and disk space. On the leader. `raised`
// is the result of the request for an earlier validation's `wanted_level`.
Result<ValidatedWrites> validate_writes(Context& api, WriteRequest& request,
                                        const Status& raised = {});
bool only_deletes(schema::Write::Reader write);

// --- commit.cc -----------------------------------------------------------------------------------

// As Committer::commit(), with one result for each valid write. They are proposed in order, and
// before the later writes of `flow`. That is null for a forwarded call: those come from many
// clients, and the forwarding member preserves each client's order.
kj::Promise<Result<CommandResults>> commit_writes(Context& api, Flow* flow, WriteRequest& request,
                                                  const ValidatedWrites& validated,
                                                  Instant deadline);
// Proposes the remaining parts of a large delete, one at a time, until it has a result.
rpc::Task<Status> finish_delete(Context& api, const WriteRequest& request,
                                schema::Write::Reader write, WriteResult& result, Instant deadline);

// --- answer.cc -----------------------------------------------------------------------------------

// Limit on the results of one call that say what blocks them.
constexpr std::size_t kBlockedResultsMax = 16;

// The approximate response size. A larger response takes another segment.
inline capnp::MessageSize answer_size(std::size_t writes) {
  return {writes * 16 + 24, 0};
}

// Builds the response, and the records for the audit log.
void answer_writes(Context& api, WriteRequest& request, const ValidatedWrites& validated,
                   std::span<const WriteResult> applied);

// --- forward.cc ----------------------------------------------------------------------------------

// Sends a client's call to the leader, and copies the response.
rpc::Task<Status> forward_write(Context& api, Flow& flow, WriteRequest& request,
                                const CallerPtr& caller, schema::Forward::Client leader,
                                Instant deadline);

}  // namespace coord::service
