// Addresses that only this machine reaches. Debian's installer gives the machine's own name one of
// them (127.0.1.1, in /etc/hosts), so that a member which listens on its name is alone there.
#pragma once

#include <kj/async-io.h>

#include <string>
#include <vector>

#include "schema/rpc/task.h"

namespace coord::service {

// Returns the numeric address that `receiver` is bound to, such as "127.0.1.1:4702".
std::string bound_address(kj::ConnectionReceiver& receiver);

// Returns a warning if `bound` is a loopback address and one of `others` resolves to another
// machine; otherwise an empty string. `listen` is the configured address. Debian's installer maps
// the host name to 127.0.1.1 in /etc/hosts, so a member that listens on its own name is
// unreachable.
rpc::Task<std::string> check_loopback_listener(kj::Network& network, std::string listen,
                                               std::string bound, std::vector<std::string> others);

}  // namespace coord::service
