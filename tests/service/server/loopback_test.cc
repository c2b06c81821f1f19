#include "service/server/loopback.h"

#include <gtest/gtest.h>
#include <kj/debug.h>

#include "schema/rpc/loop.h"
#include "schema/rpc/network.h"

namespace coord::service {
namespace {

// Resolves every name to the same address.
class HostsFile final : public kj::Network {
 public:
  explicit HostsFile(std::string address) : address_(std::move(address)) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr, kj::uint) override {
    return kj::Own<kj::NetworkAddress>(kj::heap<Address>(address_));
  }
  kj::Own<kj::NetworkAddress> getSockaddr(const void*, kj::uint) override { KJ_UNIMPLEMENTED(""); }
  kj::Own<kj::Network> restrictPeers(kj::ArrayPtr<const kj::StringPtr>,
                                     kj::ArrayPtr<const kj::StringPtr>) override {
    KJ_UNIMPLEMENTED("");
  }

 private:
  class Address final : public kj::NetworkAddress {
   public:
    explicit Address(std::string text) : text_(std::move(text)) {}
    kj::Promise<kj::Own<kj::AsyncIoStream>> connect() override { KJ_UNIMPLEMENTED(""); }
    kj::Own<kj::ConnectionReceiver> listen() override { KJ_UNIMPLEMENTED(""); }
    kj::Own<kj::NetworkAddress> clone() override { return kj::heap<Address>(text_); }
    kj::String toString() override { return kj::str(text_.c_str()); }

   private:
    std::string text_;
  };

  std::string address_;
};

TEST(LoopbackAddresses, GiveAWarning_WhenAPeerIsOnAnotherMachine) {
  rpc::Loop loop;
  const auto check = [&loop](const std::string& other, const std::string& bound) {
    HostsFile names(other);
    return check_loopback_listener(names, "h1:4702", bound, {"h2:4702"})
        .promise()
        .wait(loop.wait_scope());
  };
  const std::string warning = check("10.0.0.2:4702", "127.0.1.1:4702");
  EXPECT_NE(warning.find("127.0.1.1:4702"), std::string::npos) << warning;
  EXPECT_NE(warning.find("h1:4702 resolves to it"), std::string::npos) << warning;
  EXPECT_NE(check("10.0.0.2:4702,127.0.0.1:4702", "[::1]:4702"), "");
  EXPECT_EQ(check("127.0.0.1:4703", "127.0.1.1:4702"), "") << "all on one machine";
  EXPECT_EQ(check("10.0.0.2:4702", "10.0.0.1:4702"), "");
}

TEST(LoopbackAddresses, BoundAddress_IsNumeric_WhenListeningOnAName) {
  rpc::Loop loop;
  auto listener = rpc::listen(loop, "localhost:0");
  ASSERT_TRUE(listener.ok());
  EXPECT_EQ(bound_address(*listener->receiver), "127.0.0.1:" + std::to_string(listener->port));
}

}  // namespace
}  // namespace coord::service
