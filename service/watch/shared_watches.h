// The watches of a sink that was shared with `oneHandle`, for a front end in this process. Valid
// while it holds the Watch capability that share() returned. Loop thread.
#pragma once

#include <cstdint>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"

namespace coord::service {

class SharedWatches {
 public:
  struct Opened {
    std::uint64_t id = 0;
    Revision start;  // the first revision that will be delivered
  };
  using Requests = capnp::List<schema::WatchRequest>::Reader;

  // Watch.watch for each request, with one read barrier and one header for all. Each is admitted
  // and fails by itself. All must set `awaitStart`. The arguments must outlive the task.
  virtual rpc::Task<std::vector<Result<Opened>>> open(Requests requests,
                                                      schema::Header::Builder header) = 0;
  // WatchHandle.cancel.
  virtual void cancel(std::uint64_t id) = 0;

 protected:
  ~SharedWatches() = default;
};

}  // namespace coord::service
