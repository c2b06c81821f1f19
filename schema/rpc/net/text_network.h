// The common part of every kj::Network here. Addresses are made only from text, because TLS needs
// the host as it was written.
#pragma once

#include <kj/async-io.h>
#include <kj/debug.h>
#include <kj/function.h>

#include <memory>
#include <string>
#include <utility>

namespace coord::rpc {

// What an address does. Its clones share the functions. The promise from `connect` may outlive
// them, so it must not refer to their captures.
struct Destination {
  std::string text;
  kj::Function<kj::Promise<kj::Own<kj::AsyncIoStream>>()> connect;
  kj::Function<kj::Own<kj::ConnectionReceiver>()> listen = []() -> kj::Own<kj::ConnectionReceiver> {
    KJ_UNIMPLEMENTED("this address is only for dialling");
  };
};

// A subclass implements parseAddress() with address_of().
class TextNetwork : public kj::Network {
 public:
  kj::Own<kj::NetworkAddress> getSockaddr(const void*, kj::uint) final {
    KJ_UNIMPLEMENTED("use parseAddress()");
  }
  kj::Own<kj::Network> restrictPeers(kj::ArrayPtr<const kj::StringPtr>,
                                     kj::ArrayPtr<const kj::StringPtr>) final {
    KJ_UNIMPLEMENTED("restrictPeers() is not supported");
  }

 protected:
  static kj::Own<kj::NetworkAddress> address_of(Destination destination) {
    return kj::heap<Address>(std::make_shared<Destination>(std::move(destination)));
  }

 private:
  struct Address final : kj::NetworkAddress {
    explicit Address(std::shared_ptr<Destination> destination) : to(std::move(destination)) {}
    kj::Promise<kj::Own<kj::AsyncIoStream>> connect() override { return to->connect(); }
    kj::Own<kj::ConnectionReceiver> listen() override { return to->listen(); }
    kj::Own<kj::NetworkAddress> clone() override { return kj::heap<Address>(to); }
    kj::String toString() override { return kj::str(to->text.c_str()); }
    std::shared_ptr<Destination> to;
  };
};

}  // namespace coord::rpc
