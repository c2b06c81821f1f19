coord_library(
  service_auth
  SOURCES audit_log.cc gate.cc issuers.cc jwt.cc login_throttle.cc passwords.cc secrets.cc
          stored_issuer.cc
  COLD sasl/digest_md5.cc sasl/jaas.cc sasl/sasl.cc
  DEPS service_state service_admission service_store PkgConfig::ARGON2
       PkgConfig::CJOSE PkgConfig::XCRYPT OpenSSL::Crypto)

# A program with the property COORD_STATIC gets no Kerberos. The cross build is only for such programs.
coord_library(service_no_kerberos SOURCES sasl/no_kerberos.cc DEPS raft_base)
if(CMAKE_CROSSCOMPILING)
  target_link_libraries(service_auth INTERFACE service_no_kerberos)
else()
  find_library(GSSAPI_LIBRARY gssapi_krb5 REQUIRED)
  find_library(KRB5_LIBRARY krb5 REQUIRED)
  pkg_check_modules(RE2 REQUIRED re2) # without its flag -pthread, which the precompiled headers lack
  coord_library(
    service_kerberos
    SOURCES sasl/auth_to_local.cc sasl/kerberos.cc
    DEPS raft_base ${RE2_LINK_LIBRARIES} ${GSSAPI_LIBRARY} ${KRB5_LIBRARY})
  coord_optimize_little(service_kerberos)
  target_link_libraries(service_auth INTERFACE
                        $<IF:$<BOOL:$<TARGET_PROPERTY:COORD_STATIC>>,service_no_kerberos,service_kerberos>)
endif()
