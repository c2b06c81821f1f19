// Replaces kerberos.cc in the static programs, because MIT's library has no static form.
#include "service/auth/sasl/kerberos.h"

namespace coord::service {

Result<std::unique_ptr<Keytab>> read_keytab(const std::string& /*path*/) {
  return make_error(ErrorCode::kUnsupported,
                    "the static programs and the image have no Kerberos: install the Debian "
                    "package coord-server, or build coordd from source with libkrb5-dev");
}

}  // namespace coord::service
