// Range requests of any size: page by page at one revision, within the member's RangeMemory.
#pragma once

#include <cstddef>
#include <string>
#include <vector>

#include "schema/rpc/task.h"
#include "service/etcd/call.h"
#include "service/etcd/handlers/range_pages.h"

namespace coord::service::etcd {

// The handler of KV.Range.
rpc::Task<CallStatus> serve_range(Call& call);

// Who sends a response. A large one counts as memory in use until the client has read it, so
// a handler leaves the sending to the function that built it.
enum class Delivery { kReturn, kSend };

// Builds the responses to the ranges of one call, and accounts for their memory while it lives.
class RangeReader final {
 public:
  // With `parts`, all pages but the last are serialized into it: see Call::send_joined().
  RangeReader(Shared& shared, Snapshot& snapshot, std::vector<std::string>* parts = nullptr)
      : shared_(shared), snapshot_(snapshot), parts_(parts), share_(shared.range_memory) {}

  // Sets everything but the header. The request must be valid.
  rpc::Task<CallStatus> read(const pb::RangeRequest& request, pb::RangeResponse& response);
  // Call before reading more: waits until there is room for what has been read so far.
  rpc::Task<CallStatus> make_room();
  // Whether the responses have taken more than one page.
  bool is_large() const { return !share_.is_empty(); }

 private:
  rpc::Task<CallStatus> read_in_key_order(const pb::RangeRequest& request,
                                          pb::RangeResponse& response);
  rpc::Task<CallStatus> count(const Keys& keys, Pages& pages, pb::RangeResponse& response);
  rpc::Task<CallStatus> read_selected(const pb::RangeRequest& request, pb::RangeResponse& response);
  void append(schema::KeyValue::Reader item, pb::RangeResponse& response);
  void end_part(pb::RangeResponse& response);

  Shared& shared_;
  Snapshot& snapshot_;
  std::vector<std::string>* const parts_;
  RangeMemory::Share share_;
  std::size_t bytes_ = 0;  // of all responses so far
};

}  // namespace coord::service::etcd
