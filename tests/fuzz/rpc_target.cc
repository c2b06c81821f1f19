// The bytes of one client's connection, through the framing and Cap'n Proto's RPC system to a
// service that reads every part of each call.
#include <capnp/any.h>
#include <capnp/capability.h>
#include <kj/debug.h>

#include <string>
#include <vector>

#include "schema/rpc/connection.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/server.h"
#include "tests/fuzz/capnp_input.h"
#include "tests/fuzz/targets.h"

namespace coord::fuzz {

namespace {

constexpr std::uint64_t kAnyInterface = 0x8000'0000'0000'0001;
enum Method : std::uint16_t { kEcho, kNewCapability, kWait };

capnp::Capability::Client make_service();

struct AnyInterface {
  class Server;
};

class AnyInterface::Server : public capnp::Capability::Server {
 public:
  DispatchCallResult dispatchCall(
      std::uint64_t, std::uint16_t method,
      capnp::CallContext<capnp::AnyPointer, capnp::AnyPointer> call) override {
    if (method == kEcho) {
      call.getResults().set(call.getParams());
    } else if (method == kNewCapability) {
      call.getResults().setAs<capnp::Capability>(make_service());
    } else if (method == kWait) {
      return {kj::NEVER_DONE, false};
    } else {
      return {KJ_EXCEPTION(UNIMPLEMENTED, "no such method"), false};
    }
    return {kj::READY_NOW, false};
  }
};

capnp::Capability::Client make_service() {
  class Service final : public rpc::CancellableServer<AnyInterface> {};
  return kj::heap<Service>();
}

void run_rpc(std::string_view input) {
  kj::_::Debug::setLogLevel(kj::LogSeverity::FATAL);
  rpc::Loop loop;
  rpc::Server server(loop.timer(), [](const rpc::Server::Peer&) { return make_service(); },
                     {.connection = {.messages = {.hold_reads = true}}});
  auto pipe = rpc::make_pipe(loop);
  rpc::Arrival arrival{.stream = kj::mv(pipe.ends[0])};
  auto serving = server.serve(std::move(arrival)).promise().eagerlyEvaluate([](kj::Exception&&) {});
  exchange(loop, *pipe.ends[1], input);
}

// What a real client sends for one call, and another that is pipelined on its result.
std::string record_calls(Method method, unsigned data_bytes) {
  rpc::Loop loop;
  auto pipe = rpc::make_pipe(loop);
  auto connection = rpc::Connection::client(kj::mv(pipe.ends[0]), loop.timer());
  {
    // A small first segment, so that the larger messages have several.
    auto request =
        make_request(connection->bootstrap(), kAnyInterface, method, capnp::MessageSize{8, 1});
    auto pointers = request.initAsAnyStruct(1, 2).getPointerSection();
    pointers[0].initAs<capnp::Data>(data_bytes);
    pointers[1].setAs<capnp::Capability>(make_service());
    auto first = request.send();
    auto second =
        make_request(capnp::Capability::Client(first.asCap()), kAnyInterface, kEcho).send();
    loop.wait_scope().poll();
  }
  loop.wait_scope().poll();
  connection = nullptr;
  const auto bytes = pipe.ends[1]->readAllBytes().wait(loop.wait_scope());
  return {bytes.begin(), bytes.end()};
}

std::vector<std::string> rpc_seeds() {
  return {record_calls(kEcho, 5), record_calls(kEcho, 1000), record_calls(kNewCapability, 0),
          record_calls(kWait, 0)};
}

}  // namespace

const Target rpc_target{run_rpc, rpc_seeds};

}  // namespace coord::fuzz
