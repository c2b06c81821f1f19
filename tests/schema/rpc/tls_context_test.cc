// Tests reading and re-reading certificate files, and what is read from a certificate.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <sstream>
#include <string>
#include <vector>

#include "schema/rpc/tls/tls.h"
#include "tests/file_text.h"
#include "tests/schema/rpc/test_authority.h"

namespace coord::rpc {
namespace {

namespace fs = std::filesystem;
using std::chrono::hours;
using testing::ElementsAre;
using testing::HasSubstr;

class TlsContextTest : public testing::Test {
 protected:
  static std::string refusal(const TlsFiles& files) {
    const auto loaded = TlsContext::load(files);
    if (loaded.ok()) return "accepted";
    EXPECT_EQ(loaded.error().code, ErrorCode::kTls);
    return loaded.error().message;
  }
  std::shared_ptr<TlsContext> load(const TlsFiles& files) {
    return *TlsContext::load(files,
                             {.warn = [this](const auto& line) { warnings_.push_back(line); }});
  }

  test::TestAuthority authority_;
  std::vector<std::string> warnings_;
};

TEST_F(TlsContextTest, Load_NamesTheFileAndTheCause_WhenAFileIsUnusable) {
  const TlsFiles good = authority_.issue();
  const auto with_key = [&](const fs::path& key) {
    return refusal({good.ca, good.certificate, key});
  };
  EXPECT_THAT(with_key("missing.key"), HasSubstr("key file missing.key: No such file"));
  EXPECT_THAT(with_key(good.key.parent_path()), HasSubstr("Is a directory"));
  EXPECT_THAT(with_key(good.certificate), HasSubstr("contains no complete private key"));
  EXPECT_THAT(with_key(""), HasSubstr("without its key"));
  EXPECT_THAT(with_key(authority_.issue().key),
              HasSubstr("does not belong to the certificate 'n1' in " + good.certificate.string()));
  EXPECT_THAT(refusal(authority_.issue({.passphrase = "secret"})), HasSubstr("is encrypted"));
  EXPECT_THAT(refusal({.ca = good.key}), HasSubstr(good.key.string() + " contains no certificate"));

  const std::string whole = test::file_text(good.ca);
  std::ofstream(good.ca) << whole << whole.substr(0, whole.size() / 2);
  EXPECT_THAT(refusal(good), HasSubstr("certificate 2 in the CA file"));
}

TEST_F(TlsContextTest, Load_AcceptsCrlfAndByteOrderMarks_InOneJoinedFile) {
  const TlsFiles files = authority_.issue();
  std::string joined;
  for (const fs::path& file : {files.key, files.certificate, files.ca}) {
    joined += "\xEF\xBB\xBF";
    for (const char c : test::file_text(file)) joined += c == '\n' ? "\r\n" : std::string(1, c);
  }
  std::ofstream(files.key) << joined;
  const auto context = load({files.key, files.key, files.key});
  EXPECT_EQ(context->certificate()->common_name, "n1");
  ASSERT_EQ(context->authorities().size(), 1u);
  EXPECT_NE(context->authorities()[0].common_name, "n1");  // it must not vouch for itself
}

TEST_F(TlsContextTest, Load_AcceptsIndentedAndTrustedCertificates) {
  const TlsFiles files = authority_.issue();
  for (const fs::path& file : {files.key, files.certificate, files.ca}) {
    std::istringstream lines(test::file_text(file));
    std::ofstream out(file);
    for (std::string line; std::getline(lines, line);) {
      if (file == files.ca && line.starts_with("-----")) line.insert(line.find(' '), " TRUSTED");
      out << "\t  " << line << '\n';
    }
  }
  ASSERT_EQ(refusal(files), "accepted");
  EXPECT_EQ(load(files)->contents().refusal_as_server, "");
}

TEST_F(TlsContextTest, Load_SaysWhatAFileIs_WhenItIsNotPem) {
  const auto with = [&](const std::string& text) {
    std::ofstream(authority_.ca()) << text;
    return refusal({.ca = authority_.ca()});
  };
  EXPECT_THAT(with("\x30\x82\x01\x7f"), HasSubstr("DER"));
  EXPECT_THAT(with({"\xFF\xFE-\0", 4}), HasSubstr("not UTF-8"));
  EXPECT_THAT(with("LS0tLS1CRUdJTi"), HasSubstr("base64 -d"));
  EXPECT_THAT(with("-----BEGIN CERTIFICATE----- MIIB -----END CERTIFICATE-----\n"),
              HasSubstr("line breaks"));
}

TEST_F(TlsContextTest, Load_FindsTheChain_InAnyOrder_WithOrWithoutACaFile) {
  test::TestAuthority upper(authority_, {.name = "upper"});
  test::TestAuthority lower(upper, {.name = "lower"});
  TlsFiles files = lower.issue();
  test::join_files(files.certificate, {upper.ca(), lower.ca(), files.certificate});
  const auto chain_with = [&](const fs::path& ca) {
    const auto context = load({ca, files.certificate, files.key});
    std::vector<std::string> names = {context->certificate()->common_name};
    for (const Certificate& each : context->contents().issuers) names.push_back(each.common_name);
    return names;
  };
  EXPECT_THAT(chain_with(authority_.ca()), ElementsAre("n1", "lower", "upper", "test CA"));
  EXPECT_THAT(chain_with({}), ElementsAre("n1", "lower", "upper"));
}

TEST_F(TlsContextTest, Chain_UsesTheRenewedAuthority_WhenTheCaFileHasBoth) {
  test::TestAuthority issuing(authority_, {.name = "issuing", .until = hours(2)});
  const TlsFiles files = issuing.issue();
  test::join_files(files.ca, {files.ca, issuing.renew(authority_, {.name = "issuing"})});
  EXPECT_GT(load(files)->contents().issuers.at(0).not_after, certificate_clock() + hours(3));
}

TEST_F(TlsContextTest, Certificate_ExplainsAnAddress_ThatWasEnteredAsAName) {
  EXPECT_EQ(load(authority_.issue({.hosts = "DNS:127.0.0.1"}))->certificate()->describe_hosts(),
            "it has DNS:127.0.0.1, but an address counts only as IP:127.0.0.1");
}

TEST_F(TlsContextTest, Load_Warns_WhenOthersCanReadTheKey) {
  const TlsFiles files = authority_.issue();
  load(files);
  EXPECT_THAT(warnings_, ElementsAre());
  fs::permissions(files.key, fs::perms(0644));
  load(files);
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("chmod 600 " + files.key.string())));
}

TEST_F(TlsContextTest, Refresh_KeepsTheOldPairAndWarnsOnce_WhileHalfReplaced) {
  const TlsFiles files = authority_.issue({.name = "old"});
  const TlsFiles next = authority_.issue({.name = "new"});
  const auto context = load(files);
  fs::rename(next.certificate, files.certificate);
  context->refresh();
  context->refresh();
  EXPECT_EQ(context->certificate()->common_name, "old");
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("does not belong")));
  EXPECT_THAT(context->refresh_error(), HasSubstr("does not belong"));
  fs::rename(next.key, files.key);
  context->refresh();
  EXPECT_EQ(context->certificate()->common_name, "new");
  EXPECT_EQ(context->refresh_error(), "");
}

TEST_F(TlsContextTest, Refresh_KeepsAValidCertificate_WhenTheNewOneIsNot) {
  const TlsFiles files = authority_.issue({.name = "old"});
  const TlsFiles next = authority_.issue({.name = "new", .from = hours(2)});
  const auto context = load(files);
  fs::rename(next.certificate, files.certificate);
  fs::rename(next.key, files.key);
  context->refresh();
  EXPECT_EQ(context->certificate()->common_name, "old");
  EXPECT_THAT(warnings_, ElementsAre(HasSubstr("is not valid before")));
}

// This is how Kubernetes updates a mounted secret.
TEST_F(TlsContextTest, Refresh_FollowsASwappedLinkToADirectory) {
  const test::TemporaryDirectory mount;
  const auto publish = [&](const std::string& name) {
    const TlsFiles files = authority_.issue({.name = name});
    fs::create_directory(mount.path() / name);
    fs::copy(files.certificate, mount.path() / name / "tls.crt");
    fs::copy(files.key, mount.path() / name / "tls.key");
    fs::create_directory_symlink(name, mount.path() / "next");
    fs::rename(mount.path() / "next", mount.path() / "..data");
  };
  publish("old");
  for (const char* file : {"tls.crt", "tls.key"}) {
    fs::create_symlink(fs::path("..data") / file, mount.path() / file);
  }
  const auto context =
      load({.certificate = mount.path() / "tls.crt", .key = mount.path() / "tls.key"});
  publish("new");
  context->refresh();
  EXPECT_EQ(context->certificate()->common_name, "new");
}

TEST_F(TlsContextTest, Certificate_CoversItsHostsOnly) {
  const Certificate certificate =
      *load(authority_.issue({.hosts = "DNS:One.Example,DNS:*.a.example,DNS:*.org,IP:::1,"
                                       "DNS:10.0.0.2,IP:10.0.0.1"}))
           ->certificate();
  for (const char* host : {"one.example", "ONE.example.", "x.a.example", "0:0::1", "10.0.0.1"}) {
    EXPECT_TRUE(certificate.covers(host)) << host;
  }
  for (const char* host :
       {"", "n1", "a.example", ".a.example", "x.y.a.example", "x.org", "10.0.0.2"}) {
    EXPECT_FALSE(certificate.covers(host)) << host;
  }
}

TEST_F(TlsContextTest, Certificate_HasNoCommonName_WhenItHoldsControlCharacters) {
  for (const std::string& name : {std::string("root\0.evil", 10), std::string("root\nforged")}) {
    EXPECT_EQ(load(authority_.issue({.name = name}))->certificate()->common_name, "");
  }
}

}  // namespace
}  // namespace coord::rpc
