// Scripted faults between a client and a member: a proxy for all capabilities of a connection, in
// both directions. It passes calls on by their schema, and knows nothing of what they mean.
//
// Loop thread.
#pragma once

#include <capnp/dynamic.h>
#include <kj/async-io.h>
#include <kj/timer.h>

#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <string>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "schema/coord.capnp.h"

namespace coord::scripted {

// A method is identified by the type of its parameters.
using Method = std::uint64_t;
inline constexpr Method kLogin = capnp::typeId<schema::Coord::LoginParams>();
inline constexpr Method kWrite = capnp::typeId<schema::Kv::WriteParams>();
inline constexpr Method kRenew = capnp::typeId<schema::Lease::RenewParams>();
inline constexpr Method kWatch = capnp::typeId<schema::Watch::WatchParams>();
inline constexpr Method kMembers = capnp::typeId<schema::Cluster::MembersParams>();
inline constexpr Method kChangeMembers = capnp::typeId<schema::Membership::ChangeParams>();

using Reader = capnp::DynamicStruct::Reader;
using Builder = capnp::DynamicStruct::Builder;

// What happens to one call, in this order.
struct Fault {
  enum class Response { kSend, kDrop, kDisconnect };

  milliseconds request_delay{0};
  std::function<void(Builder request)> edit_request = {};
  bool deliver = true;  // false: the response is empty until it is edited
  std::function<void(Reader request, Builder response)> edit_response = {};
  milliseconds response_delay{0};
  Response response = Response::kSend;
};
inline const Fault kServe;
inline const Fault kServeLate{.response_delay = milliseconds(200)};
inline const Fault kStall{.deliver = false, .response = Fault::Response::kDrop};
inline const Fault kApplyThenStall{.response = Fault::Response::kDrop};
inline const Fault kDropBefore{.deliver = false, .response = Fault::Response::kDisconnect};
inline const Fault kApplyThenDrop{.response = Fault::Response::kDisconnect};
// Fails the call without delivering it.
Fault refuse(Error error);
Fault refuse(ErrorCode code);
// Delivers the call, and then fails it with an unknown outcome.
Fault apply_then_unknown(ErrorCode code, std::string message);

// The faults and the record of one method.
struct Script {
  std::deque<Fault> next = {};       // one for each upcoming call
  std::optional<Fault> always = {};  // once `next` is empty
  std::size_t calls = 0;
  // Sees each response, even one that is then dropped.
  std::function<void(Reader request, Reader response)> observe = [](Reader, Reader) {};
};
using Scripts = std::map<Method, Script>;

// One member's client port.
class Port final : private kj::TaskSet::ErrorHandler {
 public:
  // `shared` counts the calls of all ports, and applies where a port's own script has no fault.
  Port(kj::Timer& timer, Scripts& shared) : timer_(timer), shared_(shared) {}

  Script& on(Method method) { return own_[method]; }
  void serve(kj::Own<kj::AsyncIoStream> stream, schema::Coord::Client service);
  // Closes every connection, as a crash would.
  void cut();
  // Also refuses new connections and cancels the calls in flight, so no script runs any more.
  void close();

  std::string address;
  bool up = true;  // false: refuses connections
  // Accepts connections but drops all calls, like a process under SIGSTOP.
  bool stopped = false;
  // The same for new connections, which do not even get their bootstrap capability.
  bool mute = false;
  std::size_t connections = 0;

 private:
  class Proxy;

  void taskFailed(kj::Exception&&) override {}

  kj::Timer& timer_;
  Scripts& shared_;
  Scripts own_;
  kj::TaskSet tasks_{*this};
  kj::Canceler connections_;
  // Cap'n Proto keeps the calls of a closed connection, which may wait for `timer_`.
  kj::Canceler calls_;
};

}  // namespace coord::scripted
