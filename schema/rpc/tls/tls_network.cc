// tls_network() of tls.h: the connecting side of TLS.
#include <kj/debug.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>

#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/net/stream.h"
#include "schema/rpc/net/text_network.h"
#include "schema/rpc/task.h"
#include "schema/rpc/tls/tls.h"
#include "schema/rpc/tls/tls_session.h"

namespace coord::rpc {

namespace {

struct TlsTarget {
  std::shared_ptr<TlsContext> context;
  WithoutTls without_tls = WithoutTls::kFail;
  std::string host = {};
};

Task<void> handshake_as_client(Stream& stream) {
  while (true) {
    stream.handshake_step()();
    if (stream.finish_step()) co_return;
    const bool open = co_await stream.fill();
    if (open) continue;
    // Not a TLS failure: a server that is full or stopping does this too, so a retry may succeed.
    kj::throwFatalException(kj::Exception(
        kj::Exception::Type::DISCONNECTED, __FILE__, __LINE__,
        kj::str("the connection was closed during the TLS handshake (does the port use TLS?)")));
  }
}

Task<kj::Own<kj::AsyncIoStream>> connect_with_tls(kj::Own<kj::NetworkAddress> address,
                                                  TlsTarget target) {
  auto connected = co_await address->connect();
  auto* stream = dynamic_cast<Stream*>(connected.get());
  KJ_REQUIRE(stream != nullptr, "TLS needs the network of a Loop");
  stream->start_tls(*target.context, {.host = target.host});
  try {
    co_await handshake_as_client(*stream);
    co_return kj::mv(connected);
  } catch (const kj::Exception&) {
    if (target.without_tls == WithoutTls::kFail || stream->tls()->peer_speaks_tls()) throw;
  }
  connected = nullptr;
  co_return co_await address->connect();
}

class TlsNetwork final : public TextNetwork {
 public:
  TlsNetwork(kj::Network& network, TlsTarget target)
      : network_(network), target_(std::move(target)) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr text,
                                                        kj::uint port_hint) override {
    // If this fails, so does the wrapped network, with the reason.
    const auto where = parse_host_and_port(std::string_view(text.begin(), text.size()),
                                           static_cast<std::uint16_t>(port_hint));
    TlsTarget target = target_;
    if (where.ok()) target.host = where->host.empty() ? "localhost" : where->host;
    return network_.parseAddress(text, port_hint)
        .then([target = std::move(target)](kj::Own<kj::NetworkAddress> address) {
          auto connect = [to = address->clone(), target]() mutable {
            return connect_with_tls(to->clone(), target).promise();
          };
          return address_of({address->toString().cStr(), kj::mv(connect)});
        });
  }

 private:
  kj::Network& network_;
  TlsTarget target_;
};

}  // namespace

kj::Own<kj::Network> tls_network(kj::Network& network, std::shared_ptr<TlsContext> context,
                                 WithoutTls without_tls) {
  return kj::heap<TlsNetwork>(network, TlsTarget{std::move(context), without_tls});
}

}  // namespace coord::rpc
