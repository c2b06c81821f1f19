#include "service/tls/tls_on_demand.h"

#include <kj/debug.h>

#include <string>
#include <utility>

#include "raft/transport/transport.h"
#include "schema/limits.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/net/text_network.h"
#include "schema/rpc/task.h"

namespace coord::service {

namespace {

struct OnDemandTarget {
  kj::Network& secure;
  kj::Timer& timer;
  std::string address;
};

rpc::Task<bool> demands_tls(kj::NetworkAddress& plain, kj::Timer& timer) {
  auto stream = co_await plain.connect();
  rpc::ConnectionOptions options;
  options.messages.message_bytes_max = 64 * limits::kKiB;  // the other side is unknown
  auto connection = rpc::Connection::client(kj::mv(stream), timer, options);
  std::string refusal;
  try {
    co_await raft::identify(*connection).promise().ignoreResult();
  } catch (const kj::Exception& exception) {
    refusal = exception.getDescription().cStr();
  }
  co_return refusal.contains(kAcceptsOnlyTls);
}

rpc::Task<kj::Own<kj::AsyncIoStream>> connect_on_demand(kj::Own<kj::NetworkAddress> address,
                                                        OnDemandTarget target) {
  const bool demanded = co_await demands_tls(*address, target.timer);
  if (demanded) address = co_await target.secure.parseAddress(target.address.c_str());
  co_return co_await address->connect();
}

class OnDemandNetwork final : public rpc::TextNetwork {
 public:
  OnDemandNetwork(kj::Network& plain, kj::Own<kj::Network> secure, kj::Timer& timer)
      : plain_(plain), secure_(kj::mv(secure)), timer_(timer) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr text,
                                                        kj::uint port_hint) override {
    return plain_.parseAddress(text, port_hint)
        .then([target = OnDemandTarget{*secure_, timer_, text.cStr()}](
                  kj::Own<kj::NetworkAddress> address) {
          auto connect = [to = address->clone(), target]() mutable {
            return connect_on_demand(to->clone(), target).promise();
          };
          return address_of({address->toString().cStr(), kj::mv(connect)});
        });
  }

 private:
  kj::Network& plain_;
  kj::Own<kj::Network> secure_;
  kj::Timer& timer_;
};

}  // namespace

kj::Own<kj::Network> tls_on_demand(kj::Network& plain, kj::Own<kj::Network> secure,
                                   kj::Timer& timer) {
  return kj::heap<OnDemandNetwork>(plain, kj::mv(secure), timer);
}

}  // namespace coord::service
