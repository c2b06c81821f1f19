// etcd's API on HTTP/1.1: the JSON gateway under /v3, /version and /health. Loop thread.
#pragma once

#include <functional>
#include <memory>
#include <vector>

#include "schema/coord.capnp.h"
#include "service/api/endpoint.h"
#include "service/etcd/shared.h"
#include "service/http/server.h"

namespace coord::service::etcd {

// The alarms that this member knows. /health needs no login, so it cannot ask the services.
using RaisedAlarms = std::function<std::vector<schema::Alarm::Kind>()>;

// For one connection: see http::Dependencies::extension. It must be destroyed before `shared`.
std::unique_ptr<http::Extension> make_gateway(Shared& shared, ClientPeer peer, RaisedAlarms alarms);

}  // namespace coord::service::etcd
