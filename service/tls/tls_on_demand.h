// A network for peer-tls-mode on-demand: dials peer ports in plain text, except those that refuse
// it. So a wrong or expired certificate cannot part members that do not require TLS. Loop thread.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <string_view>

namespace coord::service {

// Part of a peer port's refusal of plain text, in every release. Peer.identify has no error code.
inline constexpr std::string_view kAcceptsOnlyTls = "accepts only TLS";

// Each connect() first asks the port on a connection of its own. `plain` and `timer` must outlive
// the result, and the result its addresses.
kj::Own<kj::Network> tls_on_demand(kj::Network& plain, kj::Own<kj::Network> secure,
                                   kj::Timer& timer);

}  // namespace coord::service
