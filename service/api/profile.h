// How the service treats the clients of one protocol. Each front end defines its profile; the
// default is that of the native protocol.
#pragma once

#include <cstdint>

namespace coord::service {

// The file format of a backup.
enum class SnapshotFormat : std::uint8_t { kNative, kEtcd };

struct ProtocolProfile {
  // Writes are checked against etcd_limits(). The leader reads this from their Origin.
  bool etcd = false;

  // A certificate's name is kept while access control is off, even if no such user exists. The gate
  // looks it up at each call, so connections and watches go on when access control is enabled. For
  // clients that cannot log in again with a certificate.
  bool keeps_certificate_name = false;
  // A password only serves to get a token, so it is not checked when none can be issued: without a
  // quorum, or while access control is off.
  bool password_only_gets_token = false;
  // An invalid token is ignored while access control is off. A sign-on proxy passes on its own, and
  // some clients go on sending one that has ended, or that another server gave them.
  bool ignores_invalid_token = false;

  // As in WatchServiceOptions.
  bool watch_waits_for_leader = false;
  bool serial_watches = false;
  bool direct_watches = false;
  bool resumes_quiet_watches = false;
  bool watch_omits_compacted_previous = false;

  SnapshotFormat snapshot_format = SnapshotFormat::kNative;
};

}  // namespace coord::service
