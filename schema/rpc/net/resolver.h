// Asynchronous name resolution.
//
// getaddrinfo(3) may take half a minute and cannot be interrupted, so it runs on detached threads.
// Dropping a promise, destroying a Loop or exiting the process does not wait for them; each thread
// owns everything that it touches. A slow name does not block others, and concurrent requests for
// one name share a lookup.
//
// Any thread may use a Resolver; each promise belongs to the loop that it was created for.
#pragma once

#include <kj/async.h>

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/socket_address.h"

namespace coord::rpc {

class Resolver {
 public:
  struct Answer {
    std::vector<SocketAddress> addresses;  // the preferred one first; without a port
    std::string failure;                   // why there are none
  };
  // Blocks; several threads call it at once.
  using LookUp = std::function<Answer(const std::string& host)>;

  // At most `threads_max` names are resolved at a time; others are queued.
  explicit Resolver(LookUp look_up, std::size_t threads_max = 32);

  // The system resolver. Shared by all loops, which also bounds the number of abandoned threads.
  static Resolver& of_process();

  // Yields at least one address, or a DISCONNECTED exception that names the host and the cause.
  kj::Promise<std::vector<SocketAddress>> resolve(Loop::Impl& loop, const HostAndPort& where);

 private:
  class Shared;
  class Waiter;

  std::shared_ptr<Shared> shared_;
};

}  // namespace coord::rpc
