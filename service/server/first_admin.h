// Connects the settings first-admin and first-admin-password-file to the API. Loop thread.
#pragma once

#include <kj/async.h>

#include "service/api/context.h"
#include "service/settings/config.h"

namespace coord::service {

// An empty path yields an empty password.
Result<Secret> read_admin_password(const std::filesystem::path& path);

// As create_first_admin(). Call it before the first client is accepted.
kj::Promise<void> start_first_admin(Context& api, const ServerConfig& config);

// Warns if access control is off once the member has caught up and no first-admin is pending.
rpc::Task<void> warn_if_clients_are_shut_out(Context& api);

}  // namespace coord::service
