coord_library(
  service_auth
  SOURCES audit_log.cc gate.cc issuers.cc jwt.cc login_throttle.cc passwords.cc secrets.cc
          stored_issuer.cc
  DEPS service_state service_admission service_store PkgConfig::ARGON2
       PkgConfig::CJOSE PkgConfig::XCRYPT OpenSSL::Crypto)
