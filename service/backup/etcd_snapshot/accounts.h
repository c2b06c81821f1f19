// Users and roles in etcd's own buckets of a snapshot file (format.h), so that an etcd which is
// restored from a secured cluster demands a login. Nobody gets a right on a key that Coord denied.
//
// Any thread.
#pragma once

#include <functional>
#include <string_view>

#include "raft/base/result.h"
#include "service/backup/etcd_snapshot/page_reader.h"
#include "service/backup/etcd_snapshot/page_writer.h"
#include "service/state/tables.h"

namespace coord::service::etcd {

// Writes the first three buckets, or none if access control is off. Throws DatabaseFailure.
void write_accounts(Tables& state, PageWriter& pages);

// Copies a file that has those buckets, and makes root an administrator with this password in the
// copy. That is a step of its own because Coord may have no such user, or may have removed it to
// revoke its certificate. Errors: kInvalidArgument, kInternal, and those of `file` and `write`.
Status set_root_password(const PageReader& file, std::string_view password,
                         const std::function<Status(std::string_view)>& write);

}  // namespace coord::service::etcd
