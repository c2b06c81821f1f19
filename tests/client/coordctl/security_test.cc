// Certificates, logins, users and roles, against a real member.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <cstdlib>
#include <ctime>
#include <memory>
#include <string>
#include <vector>

#include "coord/client.h"
#include "tests/client/coordctl/shell.h"
#include "tests/client/coordctl/terminal.h"

namespace coord::test {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

class Cert : public ShellTest {
 protected:
  Cert() {
    out("umask 0; coordctl cert init pki; coordctl cert issue pki --member n1=10.0.0.1:4702,"
        "n2=[::1]:4702 --member n3 --host n3.example.org --user root");
  }

  // OpenSSL's strict verdict on NAME.crt: "ok", or why not.
  std::string verify(const std::string& name, int purpose, const char* host = nullptr,
                     std::time_t days_ahead = 0) const {
    const std::unique_ptr<BIO, decltype(&BIO_free)> file(
        BIO_new_file(path("pki/" + name + ".crt").c_str(), "r"), BIO_free);
    const std::unique_ptr<X509, decltype(&X509_free)> certificate(
        PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr), X509_free);
    const std::unique_ptr<X509_STORE, decltype(&X509_STORE_free)> store(X509_STORE_new(),
                                                                        X509_STORE_free);
    X509_STORE_load_file(store.get(), path("pki/ca.crt").c_str());
    X509_VERIFY_PARAM* const rules = X509_STORE_get0_param(store.get());
    X509_VERIFY_PARAM_set_flags(rules, X509_V_FLAG_X509_STRICT);
    X509_VERIFY_PARAM_set_purpose(rules, purpose);
    if (host != nullptr && X509_VERIFY_PARAM_set1_ip_asc(rules, host) != 1) {
      X509_VERIFY_PARAM_set1_host(rules, host, 0);
    }
    const std::unique_ptr<X509_STORE_CTX, decltype(&X509_STORE_CTX_free)> context(
        X509_STORE_CTX_new(), X509_STORE_CTX_free);
    X509_STORE_CTX_init(context.get(), store.get(), certificate.get(), nullptr);
    X509_STORE_CTX_set_time(context.get(), 0, std::time(nullptr) + days_ahead * 86400);
    if (X509_verify_cert(context.get()) == 1) return "ok";
    return X509_verify_cert_error_string(X509_STORE_CTX_get_error(context.get()));
  }
};

TEST_F(Cert, Certificates_PassStrictVerification_OnlyForTheirPurposeAndHosts) {
  EXPECT_EQ(verify("n1", X509_PURPOSE_SSL_SERVER, "10.0.0.1"), "ok");
  EXPECT_EQ(verify("n1", X509_PURPOSE_SSL_CLIENT, "n1"), "ok");
  EXPECT_EQ(verify("n2", X509_PURPOSE_SSL_SERVER, "::1"), "ok");
  EXPECT_EQ(verify("n3", X509_PURPOSE_SSL_SERVER, "n3.example.org"), "ok");
  EXPECT_THAT(verify("n1", X509_PURPOSE_SSL_SERVER, "n3.example.org"), HasSubstr("mismatch"));
  EXPECT_EQ(verify("root", X509_PURPOSE_SSL_CLIENT), "ok");
  EXPECT_THAT(verify("root", X509_PURPOSE_SSL_SERVER), HasSubstr("purpose"));
  EXPECT_EQ(out("stat -c %a pki/*.key | sort -u"), "600\n");
}

// The certificate names only the host, as it may for a restored cluster beside its original.
TEST_F(Cert, NameWithTheAddressesOfTwoClusters_IsRefused_OverTls) {
  // Only "localhost" has two addresses without a resolver, and the second one is ::1.
  if (sh("grep -q '^0*1 ' /proc/net/if_inet6").exit_code != 0) GTEST_SKIP() << "no IPv6";
  out("coordctl cert issue pki --member local --host localhost");
  const std::vector<std::string> tls = {"--tls-ca",   path("pki/ca.crt"),
                                        "--tls-cert", path("pki/local.crt"),
                                        "--tls-key",  path("pki/local.key")};
  Cluster first(lone_member(tls));
  first.start_all();
  const std::string port = first.endpoints().substr(first.endpoints().rfind(':'));
  const std::string put = "coordctl --tls-ca pki/ca.crt --endpoints localhost" + port + " put k v";
  ASSERT_TRUE(eventually([&] { return sh(put).exit_code == 0; })) << sh(put).err;
  std::vector<std::string> command = {program("coordd"), "--name",        "local",
                                      "--data-dir",      path("second"),  "--listen-client",
                                      "[::1]" + port,    "--listen-peer", "[::1]:0"};
  command.insert(command.end(), tls.begin(), tls.end());
  const Process second(command, {.output_file = path("log")});
  EXPECT_TRUE(eventually([&] { return sh(put).err.contains("belong to different clusters"); }))
      << file_text(path("log"));
}

TEST_F(Cert, LoginFile_GivesTheLibraryItsOptions_UnlessVariablesOverrideThem) {
  using Endpoints = std::vector<std::string>;
  out("coordctl init n1=10.0.0.1,n2=10.0.0.2; sed 1s/:4701//g root.pem > portless.pem; "
      "sed 1s/:4701/:x/ root.pem > bad.pem");
  const std::string root = path("root.pem");
  const auto from_code = ClientOptions::from_login(root);
  ASSERT_TRUE(from_code.ok());
  EXPECT_EQ(from_code->endpoints, (Endpoints{"10.0.0.1:4701", "10.0.0.2:4701"}));
  EXPECT_EQ(ClientOptions::from_login(path("portless.pem"))->endpoints, from_code->endpoints);
  const TlsOptions& tls = from_code->tls;
  EXPECT_EQ((Endpoints{tls.ca_file, tls.cert_file, tls.key_file}), Endpoints(3, root));
  EXPECT_THAT(Client(*ClientOptions::from_login(path("n1.pem"))).get("a").error().message,
              HasSubstr("a line endpoints"));
  for (const char* name : {"missing.pem", "ca.crt", "ca.key", "bad.pem"})
    EXPECT_THAT(ClientOptions::from_login(path(name)).error().message, HasSubstr(name));
  EXPECT_FALSE(ClientOptions::from_login("").ok());

  const auto with = [](const std::vector<std::pair<const char*, std::string>>& variables) {
    for (const auto& [name, value] : variables) ::setenv(name, value.c_str(), 1);
    auto options = ClientOptions::from_environment();
    for (const auto& [name, value] : variables) ::unsetenv(name);
    return options;
  };
  EXPECT_EQ(with({{"COORDCTL_LOGIN", root}})->endpoints, from_code->endpoints);
  EXPECT_FALSE(with({{"COORDCTL_LOGIN", ""}})->tls.enabled());
  const auto overridden = with({{"COORDCTL_LOGIN", path("bad.pem")},
                                {"COORDCTL_ENDPOINTS", "a:1"},
                                {"COORDCTL_TLS_CA", "other.crt"}});
  ASSERT_TRUE(overridden.ok());
  EXPECT_EQ(overridden->endpoints, Endpoints{"a:1"});
  EXPECT_EQ(overridden->tls.ca_file, "other.crt");
  EXPECT_EQ(overridden->tls.key_file, path("bad.pem"));
  EXPECT_FALSE(with({{"COORDCTL_LOGIN", root}, {"COORDCTL_TLS_CERT", "other.crt"}}).ok());
}

TEST_F(Cert, Keys_AreNeverOverwrittenUnasked) {
  const std::string before = out("cat pki/*");
  expect_error("coordctl cert init pki", 1, "exists");
  expect_error("coordctl cert issue pki --member n4,n1", 1, "--renew");
  expect_error("coordctl cert issue pki --user n1 --renew", 1, "belongs to a member");
  expect_error("coordctl cert issue pki --user ca --renew --new-key", 2, "taken");
  expect_error("coordctl cert issue pki --user ../x", 2, "name");
  expect_error("coordctl cert issue pki --member n4=10.0.0.256", 2, "neither");
  EXPECT_EQ(out("cat pki/*"), before);
}

TEST_F(Cert, Renewal_KeepsTheKeyAndHosts) {
  const std::string key = out("cat pki/n1.key");
  EXPECT_THAT(verify("n1", X509_PURPOSE_SSL_SERVER, "10.0.0.1", 800), HasSubstr("expired"));
  out("coordctl cert issue pki --renew --member n1 --valid-for 820d");
  EXPECT_EQ(verify("n1", X509_PURPOSE_SSL_SERVER, "10.0.0.1", 800), "ok");
  EXPECT_EQ(out("cat pki/n1.key"), key);
  out("coordctl cert issue pki --renew --new-key --member n1");
  EXPECT_NE(out("cat pki/n1.key"), key);
}

using Credentials = ShellTest;

TEST_F(Credentials, Password_IsRefusedAndNotRepeated_OnTheCommandLine) {
  for (const char* line :
       {"--user ada:hunter2 whoami", "user add ada:hunter2", "user add ada hunter2"}) {
    const RunResult result = sh(std::string("coordctl ") + line);
    EXPECT_EQ(result.exit_code, 2);
    EXPECT_THAT(result.err, HasSubstr("--password-"));
    EXPECT_THAT(result.err, Not(HasSubstr("hunter2")));
  }
  expect_error("coordctl --user ada whoami", 2, "no terminal");
  expect_error("COORDCTL_TLS=maybe coordctl whoami", 2, "COORDCTL_TLS: must be true or false");
  expect_error("COORDCTL_PASSWORD=x coordctl whoami", 2, "no user");
  EXPECT_EQ(sh("COORDCTL_USER=ada COORD_TLS_CA=x coordctl version").err, "");
}

TEST_F(Credentials, Rule_IsRefused_WhenItWouldGrantMoreThanItSeems) {
  expect_error("coordctl role allow r read ''", 2, "--all");
  expect_error("coordctl role allow r read app", 2, "would also cover \"app2\"");
  expect_error("coordctl role deny r read 'app/*'", 2, "* has no meaning");
  expect_error("coordctl role allow r admin app/", 2, "cannot be limited");
  expect_error("coordctl role allow r readwrite app/", 2, "there is no right");
}

TEST_F(Credentials, Prompt_RestoresTheEcho_AfterCtrlC) {
  Terminal terminal(
      script("trap : INT; coordctl --user ada whoami; echo code $?;"
             "stty -a | grep -qw -e -echo || echo restored; read -r _"));
  ASSERT_TRUE(terminal.shows("Password of ada: "));
  terminal.type("hunter\x03");
  EXPECT_TRUE(terminal.shows("code 130"));
  EXPECT_TRUE(terminal.shows("restored"));
}

// TLS and access control are on. `root` is coordctl with an administrator's certificate, and `ada`
// is coordctl with the password of a user who may use app/.
class Secured : public ShellTest {
 protected:
  void SetUp() override {
    out("coordctl cert init pki; coordctl cert issue pki --member n1=127.0.0.1 --user root");
    environment_["COORDCTL_TLS_CA"] = "pki/ca.crt";
    serve({"--tls-ca", path("pki/ca.crt"), "--tls-cert", path("pki/n1.crt"), "--tls-key",
           path("pki/n1.key")});
    out(R"(umask 077; printf 'hunter2\r\n' > password
           coordctl role add app
           coordctl role allow app read,write,lock app/
           coordctl user add ada --role app --password-stdin < password
           coordctl user add root --role admin --no-password
           coordctl auth enable)");
  }

  const std::string root_ = "coordctl --tls-cert pki/root.crt --tls-key pki/root.key ";
  const std::string ada_ = "coordctl --user ada --password-file password ";
};

TEST_F(Secured, Requests_FollowTheRules) {
  EXPECT_EQ(out("coordctl auth status"), "access control is on\n");
  expect_error("coordctl get app/a", 8, "log in with --user");
  expect_error("COORDCTL_PASSWORD=wrong coordctl --user ada get app/a", 8, "password");
  expect_error("coordctl cert init other; coordctl --tls-ca other/ca.crt whoami", 1,
               "check --tls-ca");
  out(ada_ + "put app/a 1");
  EXPECT_THAT(out(root_ + "history app/a | cut -f 3"), HasSubstr("ada"));
  out(root_ + "role deny app write app/a --key");
  expect_error(ada_ + "put app/a 2", 8, "ada");
  EXPECT_THAT(out(root_ + "role list"), HasSubstr("app\tdeny\twrite\tkey \"app/a\"\n"));
  expect_error(root_ + "role unset app write app/a", 3, "has no rule");
  out(root_ + "role unset app write app/a --key;" + ada_ + "put app/a 2");
  expect_error(root_ + "user add bob --role ap --no-password", 3, "did you mean app?");
  out(root_ + "user revoke ada app");
  expect_error(ada_ + "get app/a", 8, "ada");
  EXPECT_EQ(out(root_ + "user list"), "ada\t-\tpassword\nroot\tadmin\tcertificate only\n");
  EXPECT_EQ(out("umask 0;" + root_ + "snapshot save b >&2; stat -c %a b"), "600\n");
  out(root_ + "auth disable; coordctl get app/a");
}

TEST_F(Secured, Token_Works_UntilLogout) {
  environment_["COORDCTL_TOKEN"] = lines(out(ada_ + "login")).at(0);
  EXPECT_EQ(out("coordctl lock app/l -- coordctl whoami; COORDCTL_USER=ada coordctl whoami"),
            "ada\nada\n");
  expect_error("coordctl --user root whoami", 2, "no terminal to ask for the password");
  out("coordctl logout");
  expect_error("coordctl get app/a", 8, "token");
}

TEST_F(Secured, Command_GetsATokenThatEndsWithIt_AndNoPassword) {
  const std::string printed =
      out(R"(COORDCTL_PASSWORD=hunter2 coordctl --user ada lock app/l -- sh -ec '
      env; echo $COORDCTL_TOKEN > token; cd /; coordctl put app/a 1 --guard lock; coordctl session list')");
  EXPECT_THAT(printed, HasSubstr("holds app/l\towner ada"));
  EXPECT_THAT(printed, Not(HasSubstr("hunter2")));
  expect_error("COORDCTL_TOKEN=$(cat token) coordctl get app/a", 8, "token");
  EXPECT_EQ(out(ada_ + "watch app/a --list --until-now -- coordctl whoami"), "ada\n");
  EXPECT_EQ(out(root_ + "elect e -- sh -c 'cd /; coordctl whoami'"), "root\n");
}

TEST_F(Secured, Command_FollowsTheNewLogin_AfterARotation_UnlessItHasAnotherToken) {
  out(ada_ + "lock app/l -- timeout 30 sh -ec 'echo second > password; COORDCTL_TOKEN= " + root_ +
      R"(user passwd ada --new-password-file password
      until coordctl put app/a 1 --guard lock; do sleep 0.5; done
      ! COORDCTL_TOKEN=other coordctl get app/a')");
}

TEST_F(Secured, User_ListsLocksAndElections_UnderItsPrefix) {
  environment_["COORDCTL_USER"] = "ada";
  environment_["COORDCTL_PASSWORD"] = "hunter2";
  const std::string holding = "coordctl lock app/l -- coordctl elect app/e me -- coordctl ";
  EXPECT_THAT(out(holding + "lock --list app/"), HasSubstr("app/l\texclusive"));
  EXPECT_THAT(out(holding + "elect --list app/"), HasSubstr("app/e\tme"));
  EXPECT_EQ(out(holding + "lock --list app/other"), "");
  EXPECT_THAT(out(holding + "session list"), HasSubstr("app/l"));
  expect_error("coordctl lock --list", 8, "coordctl lock --list PREFIX");
  expect_error("coordctl lock --list app/ true", 2, "one prefix");
  expect_error("coordctl elect --list app/ other/", 2, "one prefix");
}

TEST_F(Secured, Password_IsNotSetByACertificateOrALentToken) {
  const std::string passwd = "coordctl user passwd --password-stdin < password";
  expect_error(ada_ + "lock app/l -- " + passwd, 8, "lent token");
  out("coordctl cert issue pki --user bob;" + root_ + "user add bob --no-password");
  expect_error("COORDCTL_TLS_CERT=pki/bob.crt COORDCTL_TLS_KEY=pki/bob.key " + passwd, 8,
               "only an administrator");
  out("COORDCTL_TOKEN=$(" + ada_ + "login) " + passwd);
}

TEST_F(Secured, Variables_MayEndInALineEnd) {
  environment_["COORDCTL_TOKEN"] = out(ada_ + "login");
  EXPECT_EQ(out("coordctl whoami"), "ada\n");
  environment_["COORDCTL_USER"] = "ada\n";
  environment_["COORDCTL_PASSWORD"] = "hunter2\r\n";
  EXPECT_EQ(out("coordctl whoami"), "ada\n");
}

TEST_F(Secured, Mistakes_GetTheNextStep) {
  expect_error("COORDCTL_PASSWORD=wrong coordctl --user ada whoami", 8, "user passwd");
  expect_error("coordctl user add bob --password secret", 2, "--password-stdin");
  expect_error("coordctl user add bob --password-file password", 2, "--password-stdin");
  expect_error(root_ + "user grant ada root", 3, "did you mean admin?");
  expect_error(ada_ + "user list", 8, "user grant NAME admin");
  out("coordctl cert issue pki --user bob");
  expect_error("coordctl --tls-cert pki/bob.crt --tls-key pki/bob.key whoami", 8, "user add");
  expect_error("echo x |" + root_ + "user add bob --password-stdin", 0, "easy to guess");

  out(root_ + "role add limits;" + root_ + "user grant ada limits");
  expect_error(root_ + "role deny limits read app/secret/", 0, "refused as a whole");
  expect_error(ada_ + "ls app", 8, "the prefix \"app/secret/\"; a denial beats every allow");
  expect_error(root_ + "user revoke ada limits --allow-gain", 0, "ada may have gained rights");
  expect_error(root_ + "role remove limits --allow-gain", 0, "its users may have gained rights");
}

TEST_F(Secured, Passwd_AsksOnTheTerminal_WithoutEcho) {
  Terminal terminal(script("coordctl --user ada user passwd; read -r _"));
  ASSERT_TRUE(terminal.shows("Password of ada: "));
  terminal.type("hunter2\n");
  ASSERT_TRUE(terminal.shows("New password of ada: "));
  terminal.type("hunter3\n");
  ASSERT_TRUE(terminal.shows("Repeat it: "));
  terminal.type("hunter3\n");
  ASSERT_TRUE(terminal.shows("changed the password"));
  EXPECT_THAT(terminal.screen(), Not(HasSubstr("hunter")));
  EXPECT_EQ(out("COORDCTL_PASSWORD=hunter3 coordctl --user ada whoami"), "ada\n");
}

}  // namespace
}  // namespace coord::test
