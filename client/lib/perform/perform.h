// Operations that are not a single batched read or write. I/O thread.
#pragma once

#include <utility>

#include "client/lib/core.h"
#include "coord/operations.h"
#include "schema/rpc/task.h"

namespace coord::internal {

// clang-format off
#define COORD_UNBATCHED_OPERATIONS(X) \
  X(History) X(RevisionAt) X(ListKeys) X(LeaseRenew) X(LeaseGet) X(LeaseList) X(OpenSession) \
  X(DefaultSession) X(CloseSession) X(AcquireLock) X(Campaign) X(Release) X(Proclaim) X(ShowLock) \
  X(Join) X(OpenView) X(ViewNext) X(OpenGroup) X(ShowGroup) X(ListGroups) X(ShowLockHistory) \
  X(ListLocks) X(Leader) X(ObserverNext) X(Members) X(EndpointStatus) X(Compact) X(RecordBackup) \
  X(ReadSnapshot) X(Health) X(LogLevel) X(GetActivity) X(CloseActivity) X(ListClusterEvents) \
  X(FinishUpgrade) X(EvictUser) X(ReadLog) X(CallJob) X(FinishAttempt) X(ShowJob) X(ListJobs) \
  X(ChangeSetting) X(ListSettings) X(GetAuthStatus) X(Login) X(Logout) X(ChangeAuth) X(ListUsers) \
  X(ListRoles) X(ProbeMember) X(ChangeMembers) X(Progress) X(DrainMember) X(TransferLeadership) \
  X(ListLogins)
// clang-format on

struct NoValue {};
NoValue response_value(const Status&);
template <class T>
T response_value(const Result<T>&);
template <class Op>
using ValueOf = decltype(response_value(std::declval<typename Op::Response>()));

// On success, perform() has stored the value in `result`. The arguments outlive the task, so a
// plain call is no coroutine: it returns Calls::retry() with a function that refers to them.
#define COORD_DECLARE(Op) \
  rpc::Task<Status> perform(Core& core, op::Op& op, ValueOf<op::Op>& result);
COORD_UNBATCHED_OPERATIONS(COORD_DECLARE)
#undef COORD_DECLARE

}  // namespace coord::internal
