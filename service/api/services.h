// The capabilities that the API hands out. Each method passes admission control first.
#pragma once

#include <functional>
#include <string>

#include "schema/coord.capnp.h"
#include "schema/peer.capnp.h"
#include "service/api/context.h"

namespace coord::service {

// What the server knows about one client's connection.
struct ClientPeer {
  std::string address = {};                 // HOST:PORT
  std::function<void()> logged_in = [] {};  // called at each login
  Flow::Backlog backlog = {};
};

// The bootstrap capabilities of one connection. The context must outlive them.
schema::Coord::Client make_client_door(Context& api, ClientPeer peer);
schema::Forward::Client make_member_door(Context& api);

}  // namespace coord::service
