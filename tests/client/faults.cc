#include "tests/client/faults.h"

#include <utility>

#include "schema/codec.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/sync.h"

namespace coord::scripted {
namespace {

Fault take_fault(Script& own, Script& shared) {
  for (Script* script : {&own, &shared}) {
    if (script->next.empty() && !script->always.has_value()) continue;
    if (script->next.empty()) return *script->always;
    Fault fault = std::move(script->next.front());
    script->next.pop_front();
    return fault;
  }
  return kServe;
}

}  // namespace

Fault refuse(Error error) {
  return {.deliver = false, .edit_response = [error = std::move(error)](Reader, Builder response) {
            schema::encode(error, response.init("failure").as<schema::Failure>());
          }};
}

Fault refuse(ErrorCode code) {
  return refuse(make_error(code, "refused"));
}

Fault apply_then_unknown(ErrorCode code, std::string message) {
  Fault fault = refuse({.code = code, .message = std::move(message), .outcome = Outcome::kUnknown});
  fault.deliver = true;
  return fault;
}

class Port::Proxy final : public capnp::DynamicCapability::Server {
 public:
  using Call = capnp::CallContext<capnp::DynamicStruct, capnp::DynamicStruct>;
  using Target = capnp::DynamicCapability::Client;

  Proxy(Port& port, Target target)
      : Server(target.getSchema()), port_(port), target_(kj::mv(target)) {}

  kj::Promise<void> call(capnp::InterfaceSchema::Method method, Call context) override {
    if (port_.stopped) return port_.calls_.wrap(kj::Promise<void>(kj::NEVER_DONE));
    const Method id = method.getParamType().getProto().getId();
    Script& own = port_.own_[id];
    Script& shared = port_.shared_[id];
    ++own.calls;
    ++shared.calls;
    const Fault fault = take_fault(own, shared);
    auto delivered = after(fault.request_delay).then([this, method, context, fault]() mutable {
      return deliver(method, context, fault);
    });
    return port_.calls_.wrap(delivered.then([this, context, fault, &own, &shared]() mutable {
      if (fault.edit_response) fault.edit_response(context.getParams(), context.getResults());
      own.observe(context.getParams(), context.getResults().asReader());
      shared.observe(context.getParams(), context.getResults().asReader());
      return respond(fault);
    }));
  }

 private:
  kj::Promise<void> after(milliseconds delay) {
    if (delay.count() == 0) return kj::READY_NOW;
    return port_.timer_.afterDelay(to_kj(delay));
  }

  kj::Promise<void> deliver(capnp::InterfaceSchema::Method method, Call context,
                            const Fault& fault) {
    if (!fault.deliver) return kj::READY_NOW;
    auto request = target_.newRequest(method);
    copy(context.getParams(), request);
    if (fault.edit_request) fault.edit_request(request);
    return request.send().then(
        [this, context](capnp::Response<capnp::DynamicStruct>&& response) mutable {
          copy(response, context.getResults());
        });
  }

  kj::Promise<void> respond(const Fault& fault) {
    if (fault.response == Fault::Response::kSend) return after(fault.response_delay);
    if (fault.response == Fault::Response::kDisconnect) {
      port_.tasks_.add(kj::evalLater([&port = port_] { port.cut(); }));
    }
    return kj::NEVER_DONE;
  }

  // Puts each capability behind a proxy.
  void copy(Reader from, Builder to) {
    for (const auto field : from.getSchema().getFields()) {
      if (!from.has(field)) continue;
      const auto value = from.get(field);
      if (field.getType().isInterface()) {
        to.set(field, Target(kj::heap<Proxy>(port_, value.as<capnp::DynamicCapability>())));
      } else if (field.getType().isStruct() &&
                 value.as<capnp::DynamicStruct>().totalSize().capCount > 0) {
        copy(value.as<capnp::DynamicStruct>(), to.init(field).as<capnp::DynamicStruct>());
      } else {
        to.set(field, value);
      }
    }
  }

  Port& port_;
  Target target_;
};

void Port::serve(kj::Own<kj::AsyncIoStream> stream, schema::Coord::Client service) {
  ++connections;
  if (mute) {
    tasks_.add(connections_.wrap(kj::Promise<void>(kj::NEVER_DONE).attach(kj::mv(stream))));
    return;
  }
  auto connection = rpc::Connection::server(kj::mv(stream), timer_,
                                            Proxy::Target(kj::heap<Proxy>(*this, kj::mv(service))));
  auto closed = connection->on_disconnect();
  tasks_.add(connections_.wrap(closed.attach(kj::mv(connection))));
}

void Port::cut() {
  connections_.cancel("cut");
}

void Port::close() {
  up = false;
  cut();
  calls_.cancel("closed");
}

}  // namespace coord::scripted
