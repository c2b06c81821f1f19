// Connects the settings first-admin and first-admin-password-file to the API. Loop thread.
#pragma once

#include <kj/async.h>

#include "service/api/context.h"
#include "service/server/config/config.h"

namespace coord::service {

// As create_first_admin(). Call it before the first client is accepted.
kj::Promise<void> start_first_admin(Context& api, const ServerConfig& config);

}  // namespace coord::service
