// Range requests of any size: page by page at one revision, within the memory budget.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "schema/item_view.h"
#include "schema/limits.h"
#include "schema/rpc/task.h"
#include "service/etcd/call.h"
#include "service/etcd/handlers/item_parts.h"
#include "service/etcd/handlers/range_pages.h"

namespace coord::service::etcd {

// The handlers of KV.Range and KV.RangeStream.
rpc::Task<CallStatus> serve_range(Call& call);
rpc::Task<CallStatus> serve_range_stream(Call& call);

// Builds the response to a valid request. The items go to `parts`, unless that is null. The caller
// must account for them at once.
rpc::Task<CallStatus> read_whole_range(Call& call, const pb::RangeRequest& request,
                                       pb::RangeResponse& response,
                                       std::vector<std::string>* parts);

// Whether the function that builds a response also sends it, which saves copying a large one.
enum class Delivery { kReturn, kSend };

// Builds the responses to the ranges of one call, and accounts for their memory while it lives.
//
// Large responses grow side by side while the budget has room. Beyond that, only the one that has
// the turn goes on. The others drop what they have read, wait for the turn, and start again.
//
// A response that would be too large fails, unless its request has a limit: such a client expects
// `more`, and gets a shorter page.
class RangeReader final {
 public:
  // With `serializes`, the items go to the parts that release() returns, not to the response.
  struct Options {
    bool serializes;
    std::size_t bytes_max = 256 * limits::kMiB;  // unless half of the budget is less
  };
  RangeReader(Shared& shared, Snapshot& snapshot, Options options)
      : shared_(shared), snapshot_(snapshot), options_(options), share_(shared.memory) {}

  // Sets everything but the header. The request must be valid.
  rpc::Task<CallStatus> read(const pb::RangeRequest& request, pb::RangeResponse& response);
  // Call before reading more. `bytes`: what the caller has come to hold beside the responses.
  CallStatus make_room(std::size_t bytes = 0);
  // Call after a failure, once the responses are freed. True if the caller must start again, as it
  // must after a compaction or a wait for the turn.
  rpc::Task<bool> restart_after(CallStatus& status);
  // Call just before sending, from when on the transport accounts for the memory.
  std::vector<std::string> release();

 private:
  std::size_t bytes_max() const;
  // What a request with a limit may take before its page is cut short; without one, SIZE_MAX.
  std::size_t page_bytes_max(const pb::RangeRequest& request) const;
  CallStatus check_size() const;
  rpc::Task<void> await_turn();
  rpc::Task<CallStatus> read_in_key_order(const pb::RangeRequest& request,
                                          pb::RangeResponse& response);
  rpc::Task<CallStatus> read_selected(const pb::RangeRequest& request, pb::RangeResponse& response);
  void add(const ItemView& item, pb::RangeResponse& response);

  Shared& shared_;
  Snapshot& snapshot_;
  const Options options_;
  RangeParts parts_;
  frontend::MemoryBudget::Share share_;
  rpc::FifoMutex::Guard turn_;
  std::size_t bytes_ = 0;  // of all responses so far
};

}  // namespace coord::service::etcd
