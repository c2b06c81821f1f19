#include "service/server/member_tls.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <vector>

#include "schema/rpc/loop.h"
#include "tests/schema/rpc/test_authority.h"

namespace coord::service {
namespace {

using testing::ElementsAre;
using testing::HasSubstr;

rpc::Certificate member_certificate(const std::string& name, const std::string& host) {
  return {.common_name = name, .hosts = {host}, .for_servers = true, .for_clients = true};
}

TEST(MemberCertificate, IsAccepted_ByNameOrHost_UnlessItIsAnothersOrAUsers) {
  const ClaimedMember n1{.name = "n1", .peer_address = "a.coord.svc:1", .other_names = {"n2"}};
  EXPECT_TRUE(check_member_certificate(member_certificate("n1", "elsewhere"), n1).ok());
  EXPECT_TRUE(check_member_certificate(member_certificate("any", "*.coord.svc"), n1).ok());
  EXPECT_FALSE(check_member_certificate(member_certificate("n2", "a.coord.svc"), n1).ok());
  EXPECT_FALSE(check_member_certificate(member_certificate("any", "b.coord.svc"), n1).ok());
  rpc::Certificate user = member_certificate("n1", "a.coord.svc");
  user.for_servers = false;
  EXPECT_FALSE(check_member_certificate(user, n1).ok());
  const ClaimedMember unknown{.peer_address = "10.0.0.9:1"};
  EXPECT_TRUE(check_member_certificate(member_certificate("n9", "10.0.0.9"), unknown).ok());
  EXPECT_FALSE(check_member_certificate(member_certificate("", "10.0.0.8"), unknown).ok());
  const ClaimedMember with_leader{.peer_address = "10.0.0.9:1", .may_be_unknown = false};
  EXPECT_FALSE(check_member_certificate(member_certificate("n9", "10.0.0.9"), with_leader).ok());
}

class MemberTlsTest : public testing::Test {
 protected:
  MemberTlsTest() { config_.listen_client = config_.listen_peer = "0.0.0.0:1"; }
  ~MemberTlsTest() noexcept override {}

  std::unique_ptr<MemberTls> load() {
    return *MemberTls::load(config_, loop_.network(), [] { return Instant(); });
  }

  rpc::Loop loop_;
  test::TestAuthority authority_;
  ServerConfig config_;
};

TEST_F(MemberTlsTest, Warnings_NamePlainTextBeyondLoopback) {
  config_.client_tls = {TlsMode::kRequired, authority_.issue()};
  EXPECT_THAT(load()->warnings(true),
              ElementsAre(HasSubstr("plain text beyond loopback, to members on 0.0.0.0:1"),
                          HasSubstr("access control is on")));
  config_.listen_peer = "127.0.0.1:1";
  EXPECT_THAT(load()->warnings(true), ElementsAre());
}

TEST_F(MemberTlsTest, Warnings_NameACertificateOnce_NearTheEndOfItsLife) {
  config_.client_tls = {TlsMode::kRequired, authority_.issue({.from = std::chrono::hours(-999)})};
  config_.peer_tls = config_.client_tls;
  EXPECT_THAT(load()->warnings(true), ElementsAre(HasSubstr("expires on")));
}

TEST_F(MemberTlsTest, ClientPort_SeesAMember_OnlyInCertificatesOfThePeersAuthority) {
  test::TestAuthority of_peers;
  config_.client_tls = {TlsMode::kRequired, authority_.issue()};
  config_.peer_tls = {TlsMode::kRequired, of_peers.issue()};
  const auto issued_by = [](const test::TestAuthority& authority) {
    rpc::Certificate certificate = member_certificate("n1", "a");
    certificate.authority =
        (*rpc::TlsContext::load({.ca = authority.ca()}))->authorities().at(0).fingerprint;
    return certificate;
  };
  EXPECT_TRUE(load()->is_of_a_member(issued_by(of_peers)));
  EXPECT_FALSE(load()->is_of_a_member(issued_by(authority_)));
}

}  // namespace
}  // namespace coord::service
