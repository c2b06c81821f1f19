// The mechanism GSSAPI (RFC 4752), with MIT's Kerberos library. It uses neither the KDC nor DNS.
//
// Any thread, one at a time. Every call may block on files.
#pragma once

#include <memory>
#include <string>

#include "raft/base/result.h"
#include "service/auth/sasl/mechanism.h"

namespace coord::service {

// A copy of a keytab in memory. If the file has keys of the service "zookeeper", only those are
// copied, so that tickets for the host's other services cannot log in.
class Keytab {
 public:
  virtual ~Keytab() = default;
  // The keytab must exist during the first step. `replay_cache` is the path of a file.
  virtual std::unique_ptr<SaslMechanism> start(const std::string& replay_cache) const = 0;
  // The default realm of krb5.conf, if no key belongs to it. Otherwise empty.
  virtual std::string foreign_default_realm() const = 0;
};

// Always fails in the programs that link no_kerberos.cc.
Result<std::unique_ptr<Keytab>> read_keytab(const std::string& path);

}  // namespace coord::service
