// The alarms that an administrator has raised. The state only records them. The leader
// rejects new data while there is one, as it does for a full disk.
#pragma once

#include <vector>

#include "raft/base/result.h"
#include "schema/log.capnp.h"
#include "service/state/digest.h"
#include "service/state/results.h"

namespace coord::service {

class Alarms {
 public:
  explicit Alarms(TableWriter& writer);

  // All or nothing. Raising an alarm twice, or clearing one that is not raised, has no effect.
  // Errors: kUnsupported, kTooManyOperations.
  Status change(schema::AlarmChange::Reader change);

  const std::vector<Alarm>& raised() const { return raised_; }

 private:
  TableWriter& writer_;
  std::vector<Alarm> raised_;  // in order; also stored in the tables
};

}  // namespace coord::service
