// The records that HTTP and coordctl print alike. They are part of libcoord's public interface.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "schema/jobs.h"

namespace coord {

struct Activity {
  std::string id = {};  // of a connection or a watch, for closing it
  std::string member = {};
  std::string connection = {};
  std::string user = {};
  std::string host = {};
  std::string address = {};
  std::string name = {};  // of the program
  std::uint32_t pid = 0;
  std::string protocol = {};
  std::string kind = {};  // "key", "prefix", "range", "lock", "election" or "group"
  std::string key = {};   // cut to 256 bytes
  std::uint32_t key_bytes = 0;
  std::string end = {};
  std::uint32_t ranges = 0;
  milliseconds age{0};
  milliseconds idle{0};
  std::uint64_t watches = 0;
  std::uint64_t lag = 0;  // in revisions
  // Per second, over the last 5 to 10 s.
  struct Rates {
    float requests = 0;  // includes the next three
    float reads = 0;
    float writes = 0;
    float refused = 0;
    float events = 0;
    float read_bytes = 0;
    float written_bytes = 0;
  } rates = {};
};

struct UserInfo {
  std::string name = {};
  std::vector<std::string> roles = {};
  bool has_password = false;  // otherwise only a certificate or an identity can log in
  std::vector<std::string> identities = {};  // sorted
};

// A member that a result for the whole cluster does not cover.
struct MissingMember {
  MemberId id = {};
  std::string name = {};
  Error error = {};  // kUnreachable, or its own
};

// A client's certificate. Times are since 1970.
struct LoginCertificate {
  std::string fingerprint = {};  // the first 32 hex digits of its SHA-256
  std::uint64_t issued_ms = 0;   // if Coord did not issue it: its notBefore
  std::uint64_t expires_ms = 0;
  std::string issuer = {};
};

struct ConnectedLogin {
  std::string user = {};
  std::string identity = {};  // empty: the common name logs in
  LoginCertificate certificate = {};
  bool kept = false;  // a revocation has spared it
  std::uint64_t connections = 0;
  std::vector<std::string> hosts = {};  // at most 32
};

struct UserLogins {
  std::vector<ConnectedLogin> logins = {};  // by user, and then the oldest first
  bool more = false;                        // than the 1,000 that are listed
  std::uint64_t leaving = 0;                // connections that are about to be closed
  std::uint64_t cut_off_ms = 0;  // of the named user: earlier certificates are revoked. 0: none
  std::vector<MissingMember> missing = {};
};

// Kinds and causes are listed in coordd's manual. Later versions may add some.
struct ClusterEvent {
  std::uint64_t time_ms = 0;  // since 1970
  std::string kind = {};
  std::string member = {};  // the name of the member that it is about, if any
  std::string cause = {};   // why a leadership ended
  std::string text = {};    // complete without the other fields
  bool warning = false;
  Term term = {};  // of a new leader
  std::vector<std::string> seen_by = {};
};

// A hold of a lock or an election that has ended. Times are since 1970.
struct PastHold {
  LeaseId session = {};
  LockToken token = {};
  std::uint64_t since_ms = 0;  // 0: before the history begins
  std::uint64_t ended_ms = 0;
  std::string cause = {};  // listed in coordd's manual. Later versions may add some
  std::string by = {};     // who requested the end
  std::string name = {};   // these four describe the holder, if the hold was lost
  std::string host = {};
  std::uint32_t pid = 0;
  std::string user = {};
  std::string value = {};  // of an election's leader
};

struct LockHistory {
  std::vector<PastHold> holds = {};  // the latest end first
  std::uint64_t since_ms = 0;        // earlier ends are compacted; 0: none is
  std::uint64_t unlisted = 0;        // grants and ends beyond the 32 oldest holders, left out
  bool more = false;                 // there may be older ones
};

// A setting that can be set for the whole cluster, with values as coordd takes them.
struct SettingStatus {
  struct AtMember {
    std::string member = {};
    std::string value = {};   // in force; empty: none, or a default that depends on the member
    std::string source = {};  // "cluster", "default", a flag, a variable, or FILE:LINE
    std::string own = {};     // what is in force without the cluster's value
  };
  std::string name = {};
  std::optional<std::string> value = {};  // the cluster's
  std::vector<AtMember> members = {};
  bool differs = false;  // the values in force are not all equal
  bool hidden = false;   // the values are left out, because only administrators may see them
};

}  // namespace coord
