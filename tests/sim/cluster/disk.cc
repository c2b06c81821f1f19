#include "tests/sim/cluster/disk.h"

#include <utility>

namespace coord::sim::cluster {

Disk::Disk(Simulation& simulation) : simulation_(simulation) {
  files.background_writes = false;
}

void Disk::run(Work job) {
  jobs_.push_back(std::move(job));
  if (std::exchange(busy_, true)) return;
  // The job must not run inside this call.
  simulation_.after(Duration(0), [this, generation = generation_] {
    if (generation == generation_) work();
  });
}

void Disk::work() {
  const Work job = std::move(jobs_.front());
  jobs_.pop_front();
  const std::uint64_t before = files.operations();
  files.begin(raft::testing::FaultFileSystem::Work::kOther);
  in_job_ = true;
  job();
  in_job_ = false;
  const bool idle = files.operations() == before;
  const Duration added = !idle && ++jobs_done_ % 4 == 0 ? extra + stutter : extra;
  simulation_.after(idle ? Duration(0) : added + exponential(simulation_.disk_rng, mean),
                    [this, idle, generation = generation_] {
                      if (generation != generation_) return;
                      overdue_ = stalled_ && !idle;
                      if (!overdue_) done();
                    });
}

void Disk::set_stalled(bool stalled) {
  stalled_ = stalled;
  if (stalled || !std::exchange(overdue_, false)) return;
  simulation_.after(Duration(0), [this, generation = generation_] {
    if (generation == generation_) done();
  });
}

void Disk::done() {
  files.finish();
  const std::uint64_t generation = generation_;
  for (const Work& work : std::exchange(posted_, {})) {
    if (generation == generation_) work();
  }
  if (generation != generation_) return;
  busy_ = !jobs_.empty();
  if (busy_) work();
}

bool Disk::post(Work& work) {
  if (in_job_) posted_.push_back(std::move(work));
  return in_job_;
}

void Disk::end(End end) {
  ++generation_;
  busy_ = overdue_ = false;
  jobs_.clear();
  posted_.clear();
  const std::uint64_t seed = simulation_.disk_rng.next();
  if (end == End::kPowerCut) {
    files.power_cut(seed);
  } else {
    files.kill(seed);
  }
}

}  // namespace coord::sim::cluster
