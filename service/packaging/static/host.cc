// Adapts Debian's static glibc and OpenSSL to a host of any distribution.
//
// A static program must not load the host's modules, which are built for another C library.
#include <nss.h>
#include <openssl/crypto.h>
#include <unistd.h>

#include <array>

namespace {

[[gnu::constructor]] void use_only_built_in_modules() {
  // Overrides nsswitch.conf, which may name modules such as myhostname, resolve or sss.
  ::__nss_configure_lookup("hosts", "files dns");
  // openssl.cnf may name providers and engines, or have settings of another version.
  OPENSSL_init_crypto(OPENSSL_INIT_NO_LOAD_CONFIG, nullptr);
}

}  // namespace

// The system's CAs, unless SSL_CERT_FILE is set. The linker's --wrap sends OpenSSL's calls here.
// NOLINTNEXTLINE(bugprone-reserved-identifier,readability-identifier-naming)
extern "C" const char* __wrap_X509_get_default_cert_file() {
  constexpr std::array kBundles = {
      "/etc/ssl/certs/ca-certificates.crt",                 // Debian, Ubuntu, Alpine, Arch
      "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // RHEL, Fedora, Amazon Linux
      "/etc/ssl/ca-bundle.pem",                             // SUSE
  };
  for (const char* bundle : kBundles) {
    if (::access(bundle, R_OK) == 0) return bundle;
  }
  return kBundles.front();
}
