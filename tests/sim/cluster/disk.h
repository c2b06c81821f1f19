// A simulated disk with its worker thread. Jobs run one at a time and take random virtual time;
// what a job posts reaches the event loop when that time has passed.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <vector>

#include "tests/raft/storage/fault_file_system.h"
#include "tests/sim/cluster/simulation.h"

namespace coord::sim::cluster {

class Disk {
 public:
  using Work = std::function<void()>;

  explicit Disk(Simulation& simulation);
  Disk(const Disk&) = delete;
  Disk& operator=(const Disk&) = delete;

  // Implements service::Worker::Run.
  void run(Work job);
  // Defers `work` until the running job completes. Returns false if no job is running.
  bool post(Work& work);

  // The process has died: drops its queued jobs and deferred work.
  enum class End { kKilled, kPowerCut };
  void end(End end);

  // While it is stalled, no job that uses the files completes.
  void set_stalled(bool stalled);

  raft::testing::FaultFileSystem files;
  // Mean duration of a job.
  Duration mean = milliseconds(1);
  Duration extra{0};    // added to each job
  Duration stutter{0};  // added to every fourth job

 private:
  void work();
  void done();

  Simulation& simulation_;
  std::deque<Work> jobs_;
  std::vector<Work> posted_;
  bool busy_ = false;
  bool in_job_ = false;
  bool stalled_ = false;
  bool overdue_ = false;  // only the stall keeps the running job from completing
  std::uint64_t jobs_done_ = 0;
  std::uint64_t generation_ = 0;
};

}  // namespace coord::sim::cluster
