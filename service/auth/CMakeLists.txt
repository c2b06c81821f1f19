coord_library(service_auth DEPS service_state PkgConfig::ARGON2 OpenSSL::Crypto)
