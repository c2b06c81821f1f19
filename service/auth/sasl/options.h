// The settings for SASL logins of ZooKeeper's clients.
#pragma once

#include <string>

namespace coord::service {

struct SaslOptions {
  std::string jaas_file = {};      // empty: no DIGEST-MD5
  std::string keytab = {};         // empty: no Kerberos
  std::string replay_cache = {};   // a file, for Kerberos
  std::string auth_to_local = {};  // as for parse_auth_to_local()
  // Whether ACLs name the principals that have a short name without that part.
  bool remove_host = false;
  bool remove_realm = false;
};

}  // namespace coord::service
