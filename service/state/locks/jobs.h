// Jobs: the memory of the runs that a lock's holders attempt. JobWrite in schema/coord.capnp has
// the rules.
//
// A caller is an ordinary claim on the lock, with the id of its run. Locks reports each grant and
// each end of such a hold. No caller joins a settled run, and Locks grants nothing while a settled
// run has waiters. So no attempt starts after its run is done.
//
// Jobs are in memory; their runs are only in the table. A job lists its latest runs, and keeps the
// outcomes of earlier ones (older_ids.h). An Error means that nothing changed, except as in Locks.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "schema/coord.capnp.h"
#include "service/state/keys/keyspace.h"
#include "service/state/locks/job_records.h"
#include "service/state/locks/older_ids.h"

namespace coord::service {

class Locks;

// Checks what does not depend on the state or on settings.
Status validate_job_write(schema::JobWrite::Reader write);

class Jobs final {
 public:
  using ByName = std::map<std::string, JobRecord, std::less<>>;
  static constexpr std::size_t kRecentRuns = 20;

  // `origin` is kept up to date by its owner.
  Jobs(TableWriter& writer, const Keyspace& keys, const LeaseTable& leases, const Origin& origin);

  Result<decltype(WriteResult::value)> write(schema::Write::Reader write, Locks& locks);

  // For Locks. The second returns whether the run is settled.
  void on_granted(std::string_view name, std::string_view id, const LockHolder& holder);
  bool on_hold_ended(std::string_view name, std::string_view id);

  // Command.advanceLocks, and whether it has work here.
  void advance() { older_ids_.sweep(); }
  bool is_due() const { return older_ids_.has_dropped(); }

  const ByName& all() const { return jobs_; }
  const JobRecord* find(std::string_view name) const;
  // The first finds only the listed runs, and the second also the older ones.
  std::optional<RunRecord> find_run(std::string_view name, std::string_view id) const;
  std::optional<RunRecord> recall_run(std::string_view name, std::string_view id) const;
  // The runs from which the state of an existing job follows, newest first.
  std::vector<RunRecord> recent_runs(std::string_view name) const;
  // The existing run that a call would belong to, with the call's `noRetry`.
  std::optional<RunRecord> run_of_call(schema::JobWrite::Reader write, JobTime now) const;

 private:
  Result<JobCallResult> call(schema::Write::Reader write, Locks& locks);
  Status finish(schema::JobWrite::Reader write, Locks& locks);
  Status forget(schema::JobWrite::Reader write, const Locks& locks);

  Result<std::string> id_to_add(schema::JobWrite::Reader write, const Locks& locks) const;
  void add_run(const std::string& name, RunRecord run, const Locks& locks);
  void remove_run(std::string_view name, const RunRecord& run);
  void end_attempt(std::string_view name, RunRecord& run, JobRun::Outcome outcome);
  void change_salt(std::string_view name);

  JobTime now() const { return {.wall_ms = origin_.stamp_ms, .clock_ms = origin_.clock_ms}; }
  JobRecord& job(std::string_view name) { return jobs_.find(name)->second; }
  void store(std::string_view name, const RunRecord& run);
  void save(std::string_view name);
  void summarize(std::string_view name);

  TableWriter& writer_;
  const Keyspace& keys_;
  const LeaseTable& leases_;
  const Origin& origin_;
  ByName jobs_;
  OlderIds older_ids_{writer_};
  std::string buffer_;
};

}  // namespace coord::service
