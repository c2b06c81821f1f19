# The commands in the log, which the state machine applies. Every later version must apply them with
# the same meaning, for as long as a log may contain them.
@0xf5b6119b63bdfbea;

using Cxx = import "/capnp/c++.capnp";
$Cxx.namespace("coord::schema");
using Api = import "coord.capnp";
using Nodes = import "tree.capnp";

struct Command {
  version @0 :UInt16;         # the feature level that the command needs; a member that does not
                              # support it stops, because it would diverge
  stampMs @1 :UInt64;         # the proposing leader's wall clock, since 1970; informational
  union {
    writes @2 :List(Api.Write);
    renew @3 :List(UInt64);   # a batch of lease renewals
    expire @4 :List(Expiry);  # proposed by the leader only
    publishMember @5 :Api.MemberInfo;
    compact @6 :UInt64;       # history before this revision may be discarded; 0: none
    raiseLevel @7 :UInt16;    # the new feature level, which all members support; `version` must be
                              # this level too
    goOn @10 :UInt64;         # the next part of a delete that is too large for one entry
    auth @13 :AuthCommand;    # from level 3 on
    alarms @14 :AlarmChange;  # from level 3 on
    advanceLocks @16 :Void;   # from level 4 on: ends the delays that are over by `clockMs`, and
                              # makes the grants that did not fit in an earlier entry; from level 5
                              # on also in groups; from level 7 on also deletes keys that are due
    recordBackup @17 :Void;   # from level 4 on: a backup was completed at `stampMs`
    setting @18 :SettingChange;  # from level 4 on
    sweepNodes @19 :Void;     # from level 4 on: deletes a batch of the containers and nodes with a
                              # TTL that are due at `stampMs`
  }
  # From level 2 on:
  clockMs @8 :UInt64;         # total time for which the cluster has had a leader: the newest
                              # clockMs applied when this leader took office, plus its monotonic
                              # time since. The age of history is measured by it.
  author @9 :Text;            # who requested it; empty: unknown
  # From level 3 on, for `writes` and `auth`: as in Api.Origin.
  user @11 :Text;
  tokenHash @12 :Data;
  # From level 4 on: on a nearly full disk, a lower limit on the bytes that this command may copy to
  # the history. 0: the state's own limits.
  deleteBytesMax @15 :UInt32;
  # From level 4 on, for `writes`: as in Api.Origin.
  ids @20 :List(Nodes.AclId);
  tag @21 :UInt64;            # for `writes`: as in Api.Kv.write. The state ignores it
  # From level 10 on, for the `raiseLevel` that founds a cluster: if the state is empty, its numbers
  # start from `stampMs`, like those of a restored one.
  startsFromClock @22 :Bool;
  certificate @23 :Data;      # from level 10 on, for `writes` and `auth`: as in Api.Origin
}

struct AuthCommand {
  union {
    change @0 :Api.AuthChange;
    addToken @1 :NewToken;
    renewToken @2 :UInt64;    # the command's token expires this many ms after its stamp
    removeToken @3 :Void;     # the command's token
    firstAdmin @4 :Api.AuthChange.Account;
    # From level 4 on: makes this user an administrator with this password, and enables access
    # control. Fails with userExists if access control is or was on.
  }
  struct NewToken {
    # Creates the command's token for the command's user.
    ttlMs @0 :UInt64;
    passwordHash @1 :Data;    # the one that the login matched; fails if it has changed since
    # From level 4 on, if that hash is an imported one:
    newPasswordHash @2 :Data; # of the same password; replaces it, and ends no token
    passwordSetAt @3 :UInt64; # the entry that set the password. It is compared instead of the hash,
                              # which a concurrent login may have replaced.
    # From level 7 on, for a login by a signed token, instead of the three above:
    identityAddedAt @4 :UInt64;  # the entry that gave the user the identity
    endsMs @5 :UInt64;        # since 1970; no renewal extends the token beyond it
    signer @6 :UInt64;        # identifies the issuer's key; the state only stores it
  }
}

struct SettingChange {
  # The state stores the text, and does not interpret it.
  name @0 :Text;
  value @1 :Text;
  unset @2 :Bool;
}

struct AlarmChange {
  raise @0 :List(Api.Alarm);
  clear @1 :List(Api.Alarm);  # applied first
}

struct Expiry {
  lease @0 :UInt64;
  renewedAt @1 :UInt64;       # the entry that had last granted or renewed the lease when the leader
                              # decided. A lease that was renewed since, or a new one with the same
                              # id, is not expired.
}
