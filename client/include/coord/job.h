// Jobs: work that many hosts call and one performs. The rules are in client/docs/jobs.md.
//
//   auto ran = client.run_once("billing", [&](const coord::JobAttempt& attempt) {
//     return bill(attempt.key(), attempt.stop_token());
//   }, {.id = "2027-01"});
#pragma once

#include <cstdint>
#include <optional>
#include <stop_token>
#include <string>

#include "coord/lock.h"

namespace coord {

namespace op {
struct FinishAttempt;
}

struct JobOptions {
  // Exactly one of these names the run. With a window, the call belongs to the latest run if it
  // arrives within that time of the run's first attempt.
  std::string id = {};
  milliseconds window{0};
  // The job is overdue if no run is done for this long. Zero: never. Unset: as before.
  std::optional<milliseconds> expect_every = {};
  // False: the run gets no second attempt. After a failed one, its callers get kRunFailed.
  bool retry = true;
  // The rest is as in LockOptions.
  std::optional<milliseconds> wait = {};
  std::stop_token stop = {};
  milliseconds delay{0};
  WaitCallback on_wait = {};
  // After this time the attempt's stop token is triggered, but the lock stays held until finish().
  // That then records the attempt as failed, with kDeadlineExceeded. Unset: no limit.
  std::optional<milliseconds> max_time = {};
  bool unguarded = false;  // as in LockOptions
};

// One attempt at a run, which holds the lock with the job's name. If it is released or destroyed
// without finish(), the attempt counts as lost.
class [[nodiscard]] JobAttempt final : public Lock {
 public:
  JobAttempt() = default;

  const std::string& run_id() const { return run_.id; }
  // The same for all attempts of the run: an idempotency key for other systems.
  const std::string& key() const { return run_.key; }
  // From 1.
  std::uint32_t number() const { return run_.attempts; }

  // Records the run as done if `outcome` is ok, and else the attempt as failed, and releases the
  // lock. Succeeds only if that was committed. A done run is reported through outages, until
  // JobOptions::stop, or for the longer of JobOptions::wait and the TTL. A refusal of the
  // report, as after the end of a login, is kLockNotHeld.
  Status finish(Status outcome);
  template <class Token>
  auto async_finish(Status outcome, Token&& token);

 private:
  friend struct internal::Access;
  op::FinishAttempt finishing(Status outcome) const;

  JobRun run_;
  JobOptions options_;
};

}  // namespace coord
