// Replaces kerberos.cc and auth_to_local.cc in the static programs, because MIT's library has no
// static form.
#include "service/auth/sasl/auth_to_local.h"
#include "service/auth/sasl/kerberos.h"

namespace coord::service {

namespace {

Error no_kerberos() {
  return make_error(ErrorCode::kUnsupported,
                    "the static programs and the image have no Kerberos: install the Debian "
                    "package coord-server, or build coordd from source with libkrb5-dev");
}

}  // namespace

Result<std::unique_ptr<Keytab>> read_keytab(const std::string& /*path*/) {
  return no_kerberos();
}

Result<AuthToLocal> parse_auth_to_local(std::string_view /*text*/) {
  return no_kerberos();
}

}  // namespace coord::service
