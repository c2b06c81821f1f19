// A simulated member's durable log: the real one (raft/storage) on the fake file system, in virtual
// time. Like LogWriter, it serves requests in order, and group-commits what was submitted during a
// sync.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <variant>
#include <vector>

#include "raft/node/node.h"
#include "raft/storage/log.h"
#include "tests/raft/storage/fault_file_system.h"
#include "tests/sim/checker.h"
#include "tests/sim/stage.h"

namespace coord::sim {

class SimLog final : public raft::DurableLog {
 public:
  struct Surroundings {
    Stage& stage;
    Checker& checker;
    raft::testing::FaultFileSystem& files;
  };
  // `first`: where the log begins, as the node knows.
  SimLog(Surroundings around, MemberId member, Life life, std::unique_ptr<raft::Log> log,
         Index first)
      : around_(around), member_(member), life_(life), log_(std::move(log)), known_first_(first) {}

  void submit(raft::Durable batch) override;
  void load(raft::Load request) override;
  void cut(Index through) override;

  // Finishes the current request when its DiskDone fires, and starts the next. The caller runs the
  // completion once the process is running; an error stops the process.
  using Completion = std::function<void(raft::Node&)>;
  Result<Completion> done();
  bool busy() const { return static_cast<bool>(completion_); }

 private:
  struct Cut {
    Index through;
  };
  using Request = std::variant<raft::Durable, raft::Load, Cut>;

  void add(Request request);
  void work();
  void write(std::vector<raft::Durable> group);
  void serve(const raft::Load& load);
  void serve(const Cut& cut);
  void take(Duration time);
  Duration sync_time();

  const Surroundings around_;
  const MemberId member_;
  const Life life_;
  std::unique_ptr<raft::Log> log_;
  Index known_first_;  // the node knows that the log begins there, or later
  std::deque<Request> queue_;
  std::vector<raft::Durable> group_;  // being written
  std::optional<Error> error_;        // of the current request
  Completion completion_;
};

}  // namespace coord::sim
