#include "service/tls/member_tls.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>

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

TEST_F(MemberTlsTest, Expiry_OfAnIntermediate_IsReported_FromEitherFile) {
  using std::chrono::hours;
  test::TestAuthority issuing(authority_,
                              {.name = "issuing", .from = hours(-999), .until = hours(9)});
  config_.listen_peer = "127.0.0.1:1";
  for (const bool in_ca_file : {false, true}) {
    rpc::TlsFiles files = issuing.issue();
    files.ca = authority_.ca();
    const auto& file = in_ca_file ? files.ca : files.certificate;
    test::join_files(file, {file, issuing.ca()});
    config_.client_tls = {TlsMode::kRequired, files};
    EXPECT_THAT(load()->warnings(false),
                ElementsAre(HasSubstr("'issuing' in " + file.string() + " expires on")));
    const MemberTls::InUse chain = load()->certificates().at(1);
    EXPECT_EQ(chain.use + " " + chain.certificate.common_name, "client-chain issuing");
  }
}

class TlsRenewalTest : public MemberTlsTest {
 protected:
  TlsRenewalTest() {
    test::join_files(files_.ca, {authority_.ca()});
    config_.advertise_client = "localhost:1";
    config_.client_tls = config_.peer_tls = {TlsMode::kRequired, files_};
  }
  ~TlsRenewalTest() noexcept override {}

  // Installs the pair. Returns why it is rejected, or "taken".
  std::string renew(const rpc::TlsFiles& next) {
    if (tls_ == nullptr) tls_ = load();
    tls_->refresh(self_);
    test::join_files(files_.certificate, {next.certificate});
    test::join_files(files_.key, {next.key});
    return verdict();
  }
  std::string verdict() {
    tls_->refresh(self_);
    return tls_->rejections().empty() ? "taken" : tls_->rejections().front();
  }

  const rpc::TlsFiles first_ = authority_.issue();
  const rpc::TlsFiles files_{first_.ca.string() + "s", first_.certificate, first_.key};
  ClaimedMember self_{.name = "n1", .peer_address = "127.0.0.1:2", .other_names = {"n2"}};
  std::unique_ptr<MemberTls> tls_;
};

TEST_F(TlsRenewalTest, CertificateThatOthersWouldRefuse_IsNotTaken) {
  EXPECT_THAT(renew(authority_.issue({.usage = "serverAuth"})), HasSubstr("lacks clientAuth"));
  EXPECT_THAT(renew(authority_.issue({.usage = "clientAuth"})), HasSubstr("lacks serverAuth"));
  EXPECT_THAT(renew(authority_.issue({.hosts = "DNS:localhost"})), HasSubstr("members that dial"));
  EXPECT_THAT(renew(authority_.issue({.hosts = "IP:127.0.0.1"})), HasSubstr("clients that dial"));
  EXPECT_THAT(renew(authority_.issue({.name = "n2"})), HasSubstr("belongs to another member"));
  test::TestAuthority expired(authority_, {.name = "old", .until = std::chrono::hours(0)});
  const rpc::TlsFiles next = expired.issue();
  EXPECT_THAT(renew(next), HasSubstr("fails verification"));
  test::join_files(next.certificate, {next.certificate, expired.ca()});
  EXPECT_THAT(renew(next), HasSubstr("depends on the authority 'old', which expired"));
  EXPECT_EQ(tls_->peer_reloads(), 0u);
  EXPECT_EQ(renew(authority_.issue()), "taken");
}

TEST_F(TlsRenewalTest, Authority_ChangesOnlyInAnOrderThatWorks) {
  test::TestAuthority next("next CA");
  EXPECT_THAT(renew(next.issue()), HasSubstr("fails verification"));
  test::join_files(files_.ca, {authority_.ca(), next.ca()});
  EXPECT_EQ(verdict(), "taken");
  test::join_files(files_.ca, {authority_.ca()});
  EXPECT_THAT(verdict(), HasSubstr("fails verification"));
  test::join_files(files_.ca, {next.ca()});
  EXPECT_EQ(verdict(), "taken");
}

TEST_F(TlsRenewalTest, ClientAuth_IsNeededOnlyWhileThereArePeers) {
  EXPECT_THAT(renew(authority_.issue({.usage = "serverAuth"})), HasSubstr("lacks clientAuth"));
  self_.other_names.clear();
  EXPECT_EQ(verdict(), "taken");
}

TEST_F(TlsRenewalTest, OneFlawOfTheCurrentCertificate_ExcusesNoOther) {
  config_.advertise_client = "elsewhere:1";
  EXPECT_THAT(renew(authority_.issue({.usage = "serverAuth"})), HasSubstr("lacks clientAuth"));
  EXPECT_EQ(renew(authority_.issue()), "taken");
}

}  // namespace
}  // namespace coord::service
