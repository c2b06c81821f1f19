# Coord's public API: the protocol between clients and members.
#
# Rules for changing this file: only add fields and enumerants, at the end, and never reuse numbers.
# A server may ignore a field that it does not know only if the field's comment says so.
@0xc4c062f27a29ad87;

using Cxx = import "/capnp/c++.capnp";
$Cxx.namespace("coord::schema");
using Nodes = import "tree.capnp";

# ---------------------------------------------------------------------------------------------
# Common

struct Header {
  # In every response: the member that answered, and its progress.
  clusterId @0 :UInt64;
  memberId @1 :UInt64;
  revision @2 :UInt64;   # newest revision that the answering member had applied
  epoch @3 :UInt64;      # changes when a cluster is restored from a backup; revisions of different
                         # epochs cannot be compared
  term @4 :UInt64;
  members @5 :UInt64;    # increases when the membership changes: fetch the member list again
  draining @6 :Bool;     # that member asks its clients to use others. It still serves them
}

enum Outcome {
  notApplied @0;  # it had no effect and never will
  applied @1;     # it took effect, but its result is no longer available
  unknown @2;     # it may have taken effect, or may still
}

struct Failure {
  code @0 :UInt16;            # ErrorCode of raft/base/error.h, which has the list
  outcome @1 :Outcome;
  message @2 :Text;           # one human-readable sentence
  leader @3 :Text;            # HOST:PORT of the leader's client address, if known
  retryAfterMs @4 :UInt32;    # do not retry sooner than this
  revision @5 :UInt64;        # compacted: the oldest revision kept; futureRevision: the current one
  cause @6 :UInt16;           # ErrorCause of raft/base/error.h; 0: not stated
}

struct KeyValue {
  key @0 :Data;
  value @1 :Data;
  createRevision @2 :UInt64;
  modRevision @3 :UInt64;
  version @4 :UInt64;         # 1 when created, incremented by each put
  lease @5 :UInt64;           # 0: none
  remainingMs @6 :UInt64;     # of the key's own TTL, as of the last log entry; 0: it has none.
                              # Watches leave it out
}

struct KeyRange {
  # Keys are byte strings, ordered bytewise.
  begin @0 :Data;
  union {
    single @1 :Void;          # just `begin`, which must not be empty
    prefix @2 :Void;          # every key that starts with `begin`; empty: every key
    end @3 :Data;             # begin <= key < end; `end` before `begin` is an error
    toEnd @4 :Void;           # begin <= key
  }
}

# ---------------------------------------------------------------------------------------------
# Writes

struct Guard {
  # The write applies only while `token` is the fencing token of a current holder of the lock.
  lock @0 :LockName;
  token @1 :UInt64;
  shard @2 :ShardName;        # from level 5 on, instead of `lock`
}

struct ShardName {
  group @0 :Data;
  number @1 :UInt32;
}

struct LockName {
  name @0 :Data;
  election @1 :Bool;          # elections and locks have separate namespaces
}

struct Write {
  # One write with its own outcome. The writes of a call are applied in order, regardless of whether
  # earlier ones failed.
  session @0 :UInt64;         # 0: none; a retry may then apply twice
  sequence @1 :UInt64;        # number of this request in its session, from 1; a retry reuses it
  firstOutstanding @2 :UInt64;  # all lower sequences are answered: their replies may be dropped
  guard @3 :Guard;            # absent: none
  union {
    put @4 :Put;
    delete @5 :Delete;
    compareAndSwap @6 :CompareAndSwap;
    txn @7 :Txn;
    leaseGrant @8 :LeaseGrant;
    leaseRevoke @9 :UInt64;
    lockAcquire @10 :LockAcquire;
    lockRelease @11 :LockRelease;
    lockCancel @12 :LockCancel;
    proclaim @13 :Proclaim;
    lockBreak @14 :LockBreak;
    lockAcquireWith @15 :LockAcquireWith;  # from level 4 on; its result is `lockAcquire`
    # From level 4 on, and only with Origin.tree:
    tree @16 :List(Nodes.TreeOperation);
    # Atomic, in one revision; operations see the effects of earlier ones. Needs a session, and fails
    # with replyDiscarded if a write of it with a higher sequence has been applied.
    sessionAttach @17 :Nodes.SessionAttach;
    group @18 :GroupWrite;    # from level 5 on
    job @19 :JobWrite;        # from level 7 on
  }
  # Both are ignored below level 10.
  fingerprint @20 :UInt32;    # of what a numbered write requests; 0: none. A retry with another one
                              # fails with invalidArgument, and the cause numberReused
  ending @21 :LeaseEnding;    # for `leaseRevoke`
}

enum LeaseEnding {
  revoke @0;                  # by its holder, whose work has stopped. Its holds end at once. It also
                              # lets go of broken holds, even if it fails with leaseNotFound
  kill @1;                    # by an operator: its holds end as in a break
  killAtOnce @2;              # as in a break with skipDelay, also after a `kill`
}

struct Put {
  key @0 :Data;
  value @1 :Data;
  lease @2 :UInt64;           # lease to attach to; 0: none (a put always replaces the attachment)
  wantPrevious @3 :Bool;
  # From level 3 on. Both fail with keyNotFound if the key does not exist.
  keepValue @4 :Bool;         # `value` is unused
  keepLease @5 :Bool;         # `lease` is unused; also keeps the key's own TTL running
}

struct Delete {
  # Up to 10,000 keys are deleted in one revision, or fewer if they are very long. A larger range is
  # deleted in parts, one revision each; a later write finds its key deleted. With wantPrevious, or
  # in a transaction, a larger range is rejected.
  range @0 :KeyRange;
  wantPrevious @1 :Bool;
}

struct CompareAndSwap {
  key @0 :Data;
  value @1 :Data;
  lease @2 :UInt64;
  union {
    expectAbsent @3 :Void;
    expectValue @4 :Data;
    expectModRevision @5 :UInt64;
  }
}

struct Compare {
  enum Operator { equal @0; notEqual @1; less @2; lessOrEqual @3; greater @4; greaterOrEqual @5; }
  key @0 :Data;
  operator @1 :Operator;
  union {
    # The key's attribute (left operand) and the value to compare it with. A missing key has
    # revisions, version and lease 0, and no value: every comparison of its value fails, except
    # notEqual, which always holds.
    value @2 :Data;
    version @3 :UInt64;
    createRevision @4 :UInt64;
    modRevision @5 :UInt64;
    lease @6 :UInt64;
    exists @7 :Bool;          # operator equal or notEqual
    count @8 :Count;          # number of keys in a range; `key` is unused
  }
  struct Count { range @0 :KeyRange; count @1 :UInt64; }
  # From level 3 on:
  each @9 :KeyRange;          # instead of `key`: every key of this range must satisfy the compare;
                              # an empty range compares like a missing key
  skipReserved @10 :Bool;     # `each` passes over the keys under `_coord/`
  valueNeedsKey @11 :Bool;    # notEqual also fails for the value of a missing key
}

struct Txn {
  # Runs `then` if all compares hold, otherwise `else`. Atomic: if an operation fails, the whole
  # write has no effect. Operations see the effects of earlier ones.
  compares @0 :List(Compare);
  then @1 :List(Operation);
  else @2 :List(Operation);
  comparesFirst @3 :Bool;     # from level 3 on, in the outermost transaction: nested compares,
                              # keepValue and keepLease are decided on the state before it
}

struct Operation {
  union {
    get @0 :Get;
    put @1 :Put;
    delete @2 :Delete;
    increment @3 :Increment;
    sequentialPut @4 :SequentialPut;
    txn @5 :Txn;
    expiring @6 :Expiring;    # from level 7 on; its result is that of its operation
  }
}

struct Expiring {
  # A put or an increment, and when its key is deleted.
  operation @0 :Operation;    # without `lease` and `keepLease`
  ttlMs @1 :UInt64;
  # The key's own TTL, on the cluster clock; it gets no lease. An increment sets it only if the key
  # is missing or overdue, and otherwise keeps the key's lease or TTL.
  keepLease @2 :Bool;         # increments: `ttlMs` may be 0; a missing key is then keyNotFound
}

struct Get {
  range @0 :KeyRange;
  limit @1 :UInt32;           # 0: as many as a response may hold
  keysOnly @2 :Bool;
  countOnly @3 :Bool;
  # From level 3 on:
  revision @4 :UInt64;        # 0: the newest, with the changes of earlier operations
  skipReserved @5 :Bool;      # passes over the keys under `_coord/`
  selection @6 :Selection;    # if present, `count` is of the whole range, and a result that does
                              # not fit in the response fails the transaction instead of being cut
}

struct Selection {
  # Filters and sorts the keys of a range, before the limit applies. Ties are in key order.
  enum Attribute { key @0; version @1; createRevision @2; modRevision @3; value @4; }
  sortBy @0 :Attribute;
  descending @1 :Bool;
  minModRevision @2 :UInt64;  # the bounds are inclusive; 0: none
  maxModRevision @3 :UInt64;
  minCreateRevision @4 :UInt64;
  maxCreateRevision @5 :UInt64;
}

struct Increment {
  # The value is a signed 64-bit decimal integer; a missing key counts as 0.
  key @0 :Data;
  by @1 :Int64;
  lease @2 :UInt64;           # 0: from level 10 on, the key keeps its lease or TTL
}

struct SequentialPut {
  # The key is `prefix` plus a 20-digit number that is greater than every earlier one.
  prefix @0 :Data;
  value @1 :Data;
  lease @2 :UInt64;
}

struct LeaseGrant {
  id @0 :UInt64;              # chosen by the client, at random; 0: the server chooses
  ttlMs @1 :UInt64;
  nonce @2 :UInt64;           # granting an existing id succeeds if the nonce is the same
  session @3 :Bool;           # the lease is a session: its holder numbers its requests
  name @4 :Text;              # human-readable name of the holder
  host @5 :Text;
  pid @6 :UInt32;
  passwordHash @7 :Data;      # from level 4 on, and only with Origin.tree: the SHA-256 of the
                              # password that SessionAttach needs
}

struct LockAcquire {
  enum Mode { exclusive @0; shared @1; }
  lock @0 :LockName;
  lease @1 :UInt64;           # the lock is released with this lease (usually the session); not 0
  mode @2 :Mode;
  wait @3 :Bool;              # false: fail with lockBusy instead of queueing
  value @4 :Data;             # elections: the value that the leader publishes
}
# A lease holds or waits for a given lock at most once. The same request again returns the current
# state; another one (mode, names, permits, take, delay) fails with lockModeMismatch.

struct LockAcquireWith {
  # An acquire with further terms. Without any of these terms, send LockAcquire.
  acquire @0 :LockAcquire;
  others @1 :List(Data);
  # More names of locks, on the same terms; at most 64 names in all, in any order, and a repeated
  # one counts once. They are granted in one step or not at all, with one token that guards each.
  # The request waits in all their queues, so such requests cannot deadlock. It stays one hold: a
  # release, cancel or break that names any of the locks applies to all. Not for elections.
  permits @2 :UInt32;
  # The lock admits holders while they take at most this many permits together; 0 means 1, as for
  # LockAcquire. The number is fixed while the lock has a holder, a waiter or a delay: a request with
  # another one fails with lockModeMismatch. Above 1: not in shared mode, and not for elections.
  take @3 :UInt32;            # how many of the permits; 0 means 1
  delayMs @4 :UInt32;
  # If the lease expires or the hold is broken, the token ends at once, but what was held is granted
  # to nobody for this long, on the cluster clock. Not after a release or a revoke. At most an hour.
}

struct LockRelease {
  lock @0 :LockName;
  lease @1 :UInt64;
  token @2 :UInt64;           # 0: whatever this lease holds
}

struct LockCancel {
  # Leaves the queue. If the lock was granted meanwhile it stays held, and the result says so.
  lock @0 :LockName;
  lease @1 :UInt64;
}

struct LockBreak {
  # For operators: takes the lock away from the holder with that token, which may still be running.
  # From level 10 on, the next holder waits until that one lets go, or for its lease's TTL, at most
  # an hour. It lets go by a release with its token, which still fails, or by the end of its lease.
  # The hold's delay follows. After a release or a revoke, it counts from the break.
  lock @0 :LockName;
  token @1 :UInt64;
  skipDelay @2 :Bool;         # starts neither, or ends both for a former holder with that token
                              # (0: the oldest); may be ignored below level 4, which has no delays
}

struct Proclaim {
  # The leader of an election publishes a new value, without campaigning again.
  election @0 :Data;
  lease @1 :UInt64;
  token @2 :UInt64;
  value @3 :Data;
}

struct GroupWrite {
  name @0 :Data;              # groups have their own namespace
  lease @1 :UInt64;           # the worker, usually a session; unused by `breakShard`
  union {
    join @2 :Join;
    release @3 :List(Shard);  # skips those that the worker does not own with that token, but lets
                              # go of broken ones: see LockBreak
    leave @4 :Void;
    # All of the worker's shards are wanted back, and it is gone once it has released them. Succeeds
    # if the lease is no worker.
    breakShard @5 :Break;
    joinWithId @6 :JoinWithId;  # this and `mark`: from level 6 on
    mark @7 :Mark;
  }
  struct Join {
    # A repetition publishes its value. Fails with lockModeMismatch if the group has another number
    # of shards, or if the worker has other terms or is leaving.
    shards @0 :UInt32;        # at most 4,096
    value @1 :Data;           # what the worker publishes, such as its address; at most 1 KiB
    delayMs @2 :UInt32;       # for each of its shards, as in LockAcquireWith
  }
  struct JoinWithId {
    # The workers with one id have one share. One of them is active; once it leaves or ends, the
    # newest of the others gets its shards. Fails with permissionDenied if another user has the id.
    join @0 :Join;
    id @1 :Data;              # 1 to 256 bytes
    returnWithinMs @2 :UInt32;  # how long each of its shards waits for the id's next worker; <= 1 h
  }
  struct Break {
    # As LockBreak. `skipDelay` also ends a shard's wait for its worker. From level 10 on, token 0
    # without `skipDelay` ends only that wait.
    number @0 :UInt32;
    token @1 :UInt64;
    skipDelay @2 :Bool;
  }
  struct Mark {
    # Lasts until the next mark, or until the hold ends. Skipped like a release. Each `failing`
    # reports one failure. A shard that keeps failing is wanted back for another worker.
    number @0 :UInt32;
    token @1 :UInt64;
    trouble @2 :ShardTrouble; # not `waiting`
    reason @3 :Data;          # at most 256 bytes
  }
}

enum ShardTrouble {
  # Why a shard's work does not run.
  none @0;
  failing @1;                 # as marked by its owner, or its owners keep dying
  hung @2;                    # as marked, or wanted back for 10 s or more
  waiting @3;                 # unowned, and kept for a worker's id
}

struct Shard {
  number @0 :UInt32;          # from 0
  token @1 :UInt64;           # the fencing token; shards that were granted together can share one
  wanted @2 :Bool;            # its owner must stop the work and release it; unused in a release
}

struct JobWrite {
  # A job is the lock of the same name, with a memory of its runs. An attempt is a hold of that lock,
  # so Lock.await, lockCancel, lockBreak and guards apply.
  name @0 :Data;
  lease @1 :UInt64;           # of the caller; unused by the two that forget
  union {
    call @2 :Call;            # its result is `lockAcquire`; that of the others is `lockRelease`
    finish @3 :Finish;
    # For administrators. Errors: lockNotFound, lockBusy (it has an attempt or a waiter).
    forgetRun @4 :Data;       # its id
    forgetJob @5 :Void;
  }
  struct Call {
    # Acquires the lock to attempt a run. The result is `absent` if the run is settled: done, or
    # failed or lost with noRetry. Waiters leave the queue when their run is settled. A repetition
    # returns the current state. Needs exactly one of `id` and `windowMs`.
    id @0 :Data;              # at most 256 bytes
    windowMs @1 :UInt64;      # the latest run, unless its first attempt is at least this old.
                              # Otherwise a new run, whose id is the time
    resume @2 :Data;          # when asking again: JobRun.id of an earlier result. Overrides those
                              # two. Fails with lockNotFound if the run is forgotten
    elapsedMs @3 :UInt64;     # for how long this call has been tried; extends the window
    expectEveryMs @4 :UInt64 = 0xffffffffffffffff;
    # The job is overdue if no run is done for this long. 0: never; the default: as before.
    noRetry @5 :Bool;         # the run gets no second attempt, from any caller
    wait @6 :Bool;            # as in LockAcquire
    delayMs @7 :UInt32;       # as in LockAcquireWith
  }
  struct Finish {
    # Records the outcome and releases the lock. Any other end of the hold makes the attempt lost.
    # A repetition succeeds, also after the lease has ended, until the run's next attempt.
    # Errors: staleToken, lockNotHeld.
    id @0 :Data;              # JobRun.id
    token @1 :UInt64;
    done @2 :Bool;            # false: failed
    reason @3 :Data;          # why it failed; cut to 256 bytes
  }
}

struct JobRun {
  enum Outcome { pending @0; running @1; done @2; failed @3; lost @4; }
  id @0 :Data;
  key @1 :Text;               # 32 hexadecimal digits, the same for all attempts
  outcome @2 :Outcome;
  attempts @3 :UInt32;        # so far, and so the number of a running one
  noRetry @4 :Bool;
  startedMs @5 :UInt64;       # of the first attempt, since 1970; 0: none
  # Of the last attempt:
  endedMs @6 :UInt64;
  host @7 :Data;
  pid @8 :UInt32;
  reason @9 :Data;
}

struct JobInfo {
  name @0 :Data;
  running @1 :Bool;
  failed @2 :Bool;            # an attempt at a run after the newest done one has not succeeded;
                              # while one runs, two
  overdue @3 :Bool;
  expectEveryMs @4 :UInt64;
  doneMs @5 :UInt64;          # when a run was last done, since 1970; 0: never
  runCount @6 :UInt32;        # that it remembers
  runs @7 :List(JobRun);      # newest first; in a list, only the latest
  undone @8 :List(JobRun);    # those of the latest 20 runs that are neither done nor running
  olderIds @9 :UInt64;        # of earlier runs, of which it remembers only the outcome
}

struct WriteResult {
  revision @0 :UInt64;        # of this write if it changed something, else of the state it saw
  union {
    failure @1 :Failure;
    put @2 :PutResult;
    delete @3 :DeleteResult;
    compareAndSwap @4 :CompareAndSwapResult;
    txn @5 :TxnResult;
    leaseGrant @6 :LeaseGrantResult;
    leaseRevoke @7 :Void;
    lockAcquire @8 :LockAcquireResult;
    lockRelease @9 :Void;
    lockCancel @10 :LockAcquireResult;
    proclaim @11 :Void;
    lockBreak @12 :Void;
    tree @14 :Nodes.TreeResult;
    sessionAttach @15 :Nodes.SessionAttachResult;
    group @16 :Void;
  }
  blockedBy @13 :List(LockInfo);
  # For an acquire that is queued or failed with lockBusy: up to 4 of its locks that are in the way,
  # as of the response. Each list in them has its first 5 entries, `waiters` and `waiterCount` cover
  # only those ahead, and `value` is left out. Informational: it is empty after the first 16
  # such results of a call, and if the locks have become free.
}

struct PutResult { previous @0 :KeyValue; }       # absent: not requested, or there was none
struct DeleteResult {
  deleted @0 :UInt64;
  previous @1 :List(KeyValue);
}
struct CompareAndSwapResult {
  succeeded @0 :Bool;
  current @1 :KeyValue;       # on failure: the current key-value; absent if the key does not exist
}
struct TxnResult {
  succeeded @0 :Bool;         # the compares held
  failedCompare @1 :UInt32;   # on failure: the first failed compare; `met` is its key, if it exists
  met @2 :KeyValue;
  metCount @3 :UInt64;        # for a count compare: the count, capped at the operand plus one
  results @4 :List(OperationResult);
}
struct OperationResult {
  union {
    get @0 :RangeResult;
    put @1 :PutResult;
    delete @2 :DeleteResult;
    increment @3 :Int64;
    sequentialPut @4 :Data;   # the key
    txn @5 :TxnResult;
  }
}
struct LeaseGrantResult {
  id @0 :UInt64;
  ttlMs @1 :UInt64;
}
struct LockAcquireResult {
  union {
    granted @0 :UInt64;       # the fencing token
    queued @1 :UInt64;        # number of waiters ahead; with several names, the greatest
    absent @2 :Void;          # lockCancel: neither held nor queued any more
  }
  run @3 :JobRun;             # for JobWrite.call, and Lock.await with `run`
}

# ---------------------------------------------------------------------------------------------
# Reads

struct Read {
  range @0 :KeyRange;
  revision @1 :UInt64;        # 0: the newest
  limit @2 :UInt32;           # 0: as many as a response may hold
  cursor @3 :Data;            # from an earlier result, to continue; absent: from the beginning
  keysOnly @4 :Bool;
  countOnly @5 :Bool;
  skipReserved @6 :Bool;      # passes over the keys under `_coord/`
  selection @7 :Selection;    # `count` is then of the keys that pass its filter
  wholeDeletes @8 :Bool;      # fails with invalidArgument if a large delete had removed only a part
                              # of the range at `revision`. A member may ignore it
}

struct ReadResult {
  union {
    failure @0 :Failure;
    range @1 :RangeResult;
  }
}

struct RangeResult {
  items @0 :List(KeyValue);
  count @1 :UInt64;           # keys in the range; with `more`, only those of this and earlier pages
                              # may have been counted
  more @2 :Bool;
  cursor @3 :Data;            # with `more`: where to continue, at `revision`
  revision @4 :UInt64;        # the revision that was read
  selected @5 :Bool;          # Read.selection was applied
}

struct Consistency {
  union {
    linearizable @0 :Void;
    atLeast @1 :UInt64;       # the member's local state, once it has applied that revision
    maxStalenessMs @2 :UInt32;  # includes all writes acknowledged at least this long ago
    local @3 :Void;           # the member's local state
  }
}

struct Origin {
  # Who requested a write, as established by the member that received it.
  author @0 :Text;            # for the history of keys
  user @1 :Text;              # empty: not logged in
  tokenHash @2 :Data;         # of the user's login; empty: a certificate's common name. A login by
                              # an identity that has no token puts a reference to the identity here
  address @3 :Text;           # the client's HOST:PORT, for logs
  etcd @4 :Bool;              # it came by etcd's protocol, whose default size limits are higher
  tree @5 :Bool;              # it came by ZooKeeper's protocol, which alone may write nodes
  ids @6 :List(Nodes.AclId);  # for the ACLs of nodes
  certificate @7 :Data;       # of a login by a common name: see login_certificate.h
}

struct LoggedWrites {
  # Between members. Present if results are omitted: each of those is a null `failure`.
  index @0 :UInt64;           # at or after the call's last entry
  positions @1 :List(UInt16); # of the call's writes that are in those entries
}

interface Kv {
  write @0 (writes :List(Write), deadlineMs :UInt32, origin :Origin, tag :UInt64, bulk :Bool)
        -> (header :Header, results :List(WriteResult), failure :Failure, logged :LoggedWrites);
  # `deadlineMs` counts from when the server receives the call; 0: the server's default. At the
  # deadline, unanswered writes fail, with outcome unknown if they were proposed. `failure`, if
  # present, applies to every write of the call. The other parameters are set by a member that
  # forwards the call, and ignored on the client port. With `bulk`, the call reads much stored data,
  # and the leader may let later calls overtake it. A `tag` goes into the call's log entries, and
  # lets the leader omit large results, which that member gets by applying those entries.

  read @1 (reads :List(Read), consistency :Consistency, deadlineMs :UInt32)
       -> (header :Header, results :List(ReadResult), failure :Failure, got :Consistency);
  # `got`: the actual consistency, never weaker than requested. All reads of a call see the same
  # state.

  history @2 (key :Data, limit :UInt32, cursor :Data, deadlineMs :UInt32)
          -> (header :Header, versions :List(KeyVersion), cursor :Data, compactRevision :UInt64,
              failure :Failure);
  # The key's versions, newest first, as far back as history is kept. Paginated: `cursor` continues,
  # and is empty on the last page. `limit` 0: as many as fit in a page.

  revisionAt @3 (timeMs :UInt64, ago :Bool, deadlineMs :UInt32)
             -> (header :Header, revision :UInt64, failure :Failure);
  # The newest revision at the given time, for historical reads. `timeMs` is since 1970 or, with
  # `ago`, before now on the answering member's clock. Fails with compacted if the history of that
  # time is gone.

  listKeys @4 (query :ListQuery, deadlineMs :UInt32)
           -> (header :Header, entries :List(ListEntry), cursor :Data, revision :UInt64,
               keys :UInt64, bytes :UInt64, failure :Failure);
  # Names, counts and sizes, without values. Linearizable. `cursor` continues, and is empty on the
  # last page; another page can be empty. `keys` and `bytes` are the totals so far.
}

interface Tree {
  read @0 (reads :List(Nodes.TreeRead), deadlineMs :UInt32)
       -> (header :Header, results :List(Nodes.TreeReadResult), failure :Failure);
  # Runs the reads in order, on the answering member's local state.
}

struct ListQuery {
  prefix @0 :Data;            # the caller must be allowed to read all of it
  separator @1 :Data;         # empty: each key is an entry
  depth @2 :UInt32;           # keys are summed up to this many separators after the prefix
  contains @3 :Data;          # only the keys with this text anywhere in their name
  ignoreCase @4 :Bool;        # of ASCII letters, for `contains`
  largestFirst @5 :Bool;      # by `bytes` instead of by name; each page then scans all keys
  limit @6 :UInt32;           # 0: as many as fit in a page
  cursor @7 :Data;
  revision @8 :UInt64;        # 0: the newest
}

struct ListEntry {
  name @0 :Data;
  subtree @1 :Bool;           # `name` is a prefix; otherwise a key
  keys @2 :UInt64;
  bytes @3 :UInt64;           # of keys and values
  key @4 :KeyVersion;         # unless `subtree`; without the value
}

struct KeyVersion {
  # The state of a key from one revision on.
  revision @0 :UInt64;
  deleted @1 :Bool;
  value @2 :Data;
  timeMs @3 :UInt64;          # time of the write, since 1970; 0: unknown
  author @4 :Text;            # who requested the write; empty: unknown
  createRevision @5 :UInt64;
  version @6 :UInt64;
  lease @7 :UInt64;
}

# ---------------------------------------------------------------------------------------------
# Watches

struct WatchRequest {
  ranges @0 :List(KeyRange);
  fromRevision @1 :UInt64;    # the first revision wanted; 0: from now on
  list @2 :Bool;              # first list the state at a reported revision, then send later events
  wantPrevious @3 :Bool;      # the watch fails with compacted if compaction overtakes an event
  noPut @4 :Bool;             # filters
  noDelete @5 :Bool;
  progressMs @6 :UInt32;      # report progress at least this often; 0: the server's default
  number @7 :UInt32;          # with a shared sink: the client's number for this watch in batches
  awaitStart @8 :Bool;        # a future `fromRevision` is no error: the watch is silent until then
  noProgress @9 :Bool;        # report progress only on request; may be ignored
}

struct WatchEvent {
  # A put, or a delete if `deleted`: `current` then holds just key and modRevision.
  current @0 :KeyValue;
  deleted @1 :Bool;
  previous @2 :KeyValue;      # if requested and there was one
}

struct WatchBatch {
  header @0 :Header;
  union {
    listed @1 :List(KeyValue);  # part of the initial list, in key order
    listEnd @2 :UInt64;       # the list is complete as of that revision; events follow
    events @3 :List(WatchEvent);  # whole revisions, in order; one that does not fit is continued in
                                  # the next batch (see `partial`)
    progress @4 :UInt64;      # everything up to that revision has been delivered
    failure @5 :Failure;      # the watch has failed, e.g. with compacted
  }
  partial @6 :Bool;           # the next batch continues the last revision of this one
  watches @7 :List(UInt32);   # with a shared sink: the numbers of the watches this batch is for
}

interface WatchSink {
  deliver @0 (batch :WatchBatch) -> stream;
  done @1 ();
}

interface Watch {
  watch @0 (request :WatchRequest, sink :WatchSink)
        -> (header :Header, handle :WatchHandle, failure :Failure, startRevision :UInt64,
            id :UInt64);
  # `startRevision`: the first revision that will be delivered. Dropping the handle cancels the
  # watch.

  share @1 (sink :WatchSink, oneHandle :Bool)
        -> (header :Header, watch :Watch, failure :Failure, handle :WatchHandle);
  # For clients with many watches. All watches opened through the returned `watch` deliver to this
  # one sink, and a batch common to several is sent once. Each has a number instead of its own sink.
  # A `failure` closes only the watches that its batch lists; `done` is not called.
  # With `oneHandle`, each watch gets an `id` instead of a handle, which halves its memory. Dropping
  # `handle` cancels them all. A server that ignores `oneHandle` returns no `handle`.
}
interface WatchHandle {
  hold @0 (held :Bool);
  # With a shared sink: pauses or resumes this watch, for a slow consumer. The others continue.
  requestProgress @1 ();
  # Requests one `progress` batch for all watches of this watch's sink, which lists none of them.
  # It is sent as soon as all have caught up with this member, without a read barrier.
  cancel @2 (id :UInt64);
  # Cancels one watch of this handle's sink. See `oneHandle`.
}

# ---------------------------------------------------------------------------------------------
# Leases and sessions

struct LeaseInfo {
  id @0 :UInt64;
  ttlMs @1 :UInt64;
  remainingMs @2 :UInt64;     # as the leader sees it
  session @3 :Bool;
  name @4 :Text;
  host @5 :Text;
  pid @6 :UInt32;
  keys @7 :UInt64;            # attached keys
  locks @8 :List(LockName);   # held
  grantedAtMs @9 :UInt64;     # wall clock of the leader that granted it, since 1970
  owner @10 :Text;            # the user who granted it; empty: none
  waitsFor @11 :List(LockName);
}

interface Lease {
  renew @0 (ids :List(UInt64), urgent :Bool, undecided :UndecidedRenewals)
        -> (header :Header, results :List(RenewResult), failure :Failure);
  # Answered when no leader can end the leases within their TTLs. The renewals wait up to 110 ms to
  # share a log entry with others; with `urgent`, only while an earlier entry is in flight. A member
  # may ignore `urgent`. If some must wait for a slow commit and others cannot, the results of the
  # former are `deadlineExceeded`: repeat them in a call of their own.
  get @1 (id :UInt64, withoutKeys :Bool, limit :UInt32, after :Data)
      -> (header :Header, info :LeaseInfo, keys :List(Data), failure :Failure, more :Bool);
  # Lists the attached keys greater than `after`, in order: 10,000 at most, or a page of up to
  # `limit`. With `more`, continue after the last one.
  list @2 (sessionsOnly :Bool, after :UInt64)
       -> (header :Header, leases :List(LeaseInfo), failure :Failure, more :Bool);
  # Leases with ids greater than `after`, in order. With `more`, continue after the last one.
  evict @3 (user :Text, cursor :EvictCursor, deadlineMs :UInt32, skipDelay :Bool)
        -> (header :Header, leases :UInt64, shards :UInt64, cursor :EvictCursor, failure :Failure);
  # For administrators: kills the leases of the user of that name, also of a removed one. Then
  # frees the shards that wait for a worker of that user, or of any removed user. Returns how many
  # this call has ended, and a cursor unless it has finished. A call that fails may have ended some.
  struct EvictCursor { lease @0 :UInt64; group @1 :Data; }
}
struct UndecidedRenewals {
  # Between members, in place of `ids`: the leader checks the client's rights.
  ids @0 :List(UInt64);
  user @1 :Text;              # these two as in Origin
  tokenHash @2 :Data;
  passwordHash @3 :Data;      # the one that a login without a token has matched
  byDefault @4 :Bool;         # `user` is the default user of a port
  certificate @5 :Data;       # as in Origin
}
struct RenewResult {
  union {
    ttlMs @0 :UInt64;
    failure @1 :Failure;
  }
  lostAt @2 :UInt64 = 0xffffffffffffffff;
  # No hold of the lease was broken after this revision; 0: none ever. So if it is greater than a
  # hold's token, or than the revision at which the client last checked, the client must check its
  # holds. It errs on the high side: once after an upgrade or a restore, and always below level 4,
  # where it has the default. A release counts as a break unless it has the hold's token.
}

# ---------------------------------------------------------------------------------------------
# Locks and elections: waiting and inspection. Acquiring and the other writes are in Write.

struct LockHolder {
  lease @0 :UInt64;
  token @1 :UInt64;
  sinceMs @2 :UInt64;         # wall clock of the leader that granted it, since 1970
  name @3 :Text;              # of the lease
  host @4 :Text;
  pid @5 :UInt32;
  take @6 :UInt32;            # permits
  mode @7 :LockAcquire.Mode;
  names @8 :UInt32;           # how many locks the request is for, including this one
  delayMs @9 :UInt32;         # as requested; in `delayed`, what is left of it
  user @10 :Text;             # the owner of the lease; empty: none
  stopping @11 :Bool;         # in `delayed`: it was broken, and has not let go. See LockBreak
}
struct LockInfo {
  # From level 4 on, `holders` can be empty: during a delay, or while the first waiter needs another
  # lock too. An election without a leader is never shown or listed.
  lock @0 :LockName;
  mode @1 :LockAcquire.Mode;  # of the holders
  holders @2 :List(LockHolder);
  waiters @3 :List(LockHolder);  # in order; token 0
  value @4 :Data;             # elections: what the leader published
  revision @5 :UInt64;        # of the last change
  permits @6 :UInt32 = 1;
  delayed @7 :List(LockHolder);  # former holders whose delay is running
  holderCount @8 :UInt32;     # these two also count what the lists omit
  waiterCount @9 :UInt32;
}

interface Lock {
  await @0 (lock :LockName, lease :UInt64, deadlineMs :UInt32, heldToken :UInt64, run :Data)
        -> (header :Header, result :LockAcquireResult, failure :Failure,
            blockedBy :List(LockInfo));
  # Waits until the lease holds the lock, or is no longer queued (absent), or the deadline has
  # passed (queued). With `heldToken` it also waits while the lease holds the lock with that token,
  # so that a holder notices a break at once. A member may ignore `heldToken`. For a request with
  # several names, `lock` is any of them. `blockedBy`: with `queued`, as in WriteResult.
  # `run`: the id of a run of the job of that name, which the result then describes if it exists.
  show @1 (lock :LockName, holdersOnly :Bool) -> (header :Header, info :LockInfo, failure :Failure);
  # `holdersOnly` omits the waiters. A member may ignore it.
  list @2 (elections :Bool, prefix :Data, cursor :Data)
       -> (header :Header, locks :List(LockInfo), more :Bool, cursor :Data, failure :Failure);
  showJob @3 (name :Data, limit :UInt32, cursor :Data)
          -> (header :Header, job :JobInfo, cursor :Data, failure :Failure);
  # Up to `limit` runs (0: 20; at most 256), from the one whose id is `cursor`. Errors: lockNotFound.
  listJobs @4 (prefix :Data, cursor :Data)
           -> (header :Header, jobs :List(JobInfo), cursor :Data, failure :Failure);
  # Both return an empty cursor with the last page.
  history @5 (lock :LockName, limit :UInt32, cursor :Data)
          -> (header :Header, holds :List(PastHold), cursor :Data, sinceMs :UInt64,
              unlisted :UInt32, failure :Failure);
  # The holds that have ended, the latest end first. A page may be short or empty, and the last has
  # an empty cursor. `sinceMs`: earlier ends are compacted; 0: none is. `unlisted`: the page's
  # grants and ends that are left out, because the mirror key did not list their holders.
}
struct PastHold {
  holder @0 :LockHolder;      # lease, token, sinceMs (0: compacted); if lost, name, host, pid, user
  endedMs @1 :UInt64;
  cause @2 :Text;             # listed in service/docs/lost-lock.md. Later versions may add some
  by @3 :Text;                # the author of the request that ended it, if there was one
  value @4 :Data;             # elections: what the leader published last
}
# Lock holders and election leaders can also be watched. They are mirrored at the keys
# `_coord/lock/NAME` (one "TOKEN LEASE" line per holder; the 32 oldest, if there are more) and
# `_coord/election/NAME` (the published value), which exist only while there is a holder. Keys under
# `_coord/` are read-only.

# ---------------------------------------------------------------------------------------------
# Groups: waiting and inspection. The writes are in GroupWrite.

struct Assignment {
  joined @0 :Bool;            # false: the lease is no worker of the group, or has ended
  shards @1 :List(Shard);     # all that it owns, by number
  version @2 :UInt64;         # identifies this content, at any member. Not ordered, and never 0
}

struct GroupWorker {
  holder @0 :LockHolder;      # its lease, name, host, pid, user and delayMs
  value @1 :Data;
  leaving @2 :Bool;
  id @3 :Data;
  returnWithinMs @4 :UInt32;
  standby @5 :Bool;           # another worker with its id is active
}
struct ShardInfo {
  lease @0 :UInt64;           # of its owner; 0: none
  token @1 :UInt64;           # during a delay, that of the former owner
  wanted @2 :Bool;
  wantedMs @3 :UInt64;        # for how long it has been wanted back
  delayMs @4 :UInt32;         # what is left of its delay
  trouble @5 :ShardTrouble;
  troubleMs @6 :UInt64;       # for how long it has failed or hung; what is left of its wait
  reason @7 :Data;            # from its owner
  workerId @8 :Data;          # of the share that it belongs to
  lentBy @9 :UInt64;          # the worker at which it kept failing, and for which it counts; 0: none
  stopping @10 :Bool;         # as in LockHolder
}
struct GroupInfo {
  name @0 :Data;
  shardCount @1 :UInt32;
  workerCount @2 :UInt32;
  moving @3 :UInt32;          # shards that are wanted back
  unowned @4 :UInt32;
  failing @7 :UInt32;         # these three by ShardTrouble
  hung @8 :UInt32;
  waiting @9 :UInt32;
  # Not in a list:
  workers @5 :List(GroupWorker);  # by lease
  shards @6 :List(ShardInfo);     # by number, from `firstShard`
  firstShard @10 :UInt32;
}

interface Group {
  await @0 (name :Data, lease :UInt64, version :UInt64, deadlineMs :UInt32)
        -> (header :Header, assignment :Assignment, failure :Failure);
  # Returns the lease's assignment as soon as it does not have `version`, and otherwise at the
  # deadline. It reflects every write that was acknowledged before the call.
  show @1 (name :Data, limit :UInt32, cursor :Data)
       -> (header :Header, info :GroupInfo, failure :Failure, cursor :Data);
  # Fails with lockNotFound for a group without a worker, a delay or a waiting shard. Returns up to
  # `limit` workers and as many shards (0: all), and a cursor if there are more. Each page has
  # its own revision.
  list @2 (prefix :Data, cursor :Data)
       -> (header :Header, groups :List(GroupInfo), more :Bool, cursor :Data, failure :Failure);
}

# ---------------------------------------------------------------------------------------------
# The cluster

enum Role { follower @0; precandidate @1; candidate @2; leader @3; learner @4; }

struct Outage {
  sinceMs @0 :UInt64;         # since 1970
  reason @1 :Text;            # human-readable
}

struct MemberInfo {
  id @0 :UInt64;
  name @1 :Text;
  peerAddress @2 :Text;
  clientAddress @3 :Text;     # empty until the member has published it
  learner @4 :Bool;
  etcdUrl @5 :Text;           # where etcd's clients reach it; empty until published (level 3)
  down @6 :Outage;            # set if the answering member cannot reach it
}

struct MemberStatus {
  info @0 :MemberInfo;
  role @1 :Role;
  term @2 :UInt64;
  leader @3 :UInt64;
  commitIndex @4 :UInt64;
  appliedIndex @5 :UInt64;
  lastIndex @6 :UInt64;
  revision @7 :UInt64;
  compactRevision @8 :UInt64;
  version @9 :Text;
  uptimeMs @10 :UInt64;
  logBytes @11 :UInt64;
  stateBytes @12 :UInt64;
  leases @13 :UInt64;
  watches @14 :UInt64;
  connections @15 :UInt64;
  digest @16 :UInt64;
  loopStallMaxUs @17 :UInt64; # longest event loop turn in about the last minute
  level @18 :UInt16;          # the feature level in effect on this member
  levelKnown @19 :UInt16;     # the highest level that this member supports
  levelWaitsFor @20 :Text;    # unused
  diskFreeBytes @21 :UInt64;  # free on the data directory's disk, plus within the state file
  diskReserveBytes @22 :UInt64;  # below this, new data is rejected; 0: no reserve, or unknown
  quotas @23 :List(QuotaStatus);  # those that are on
  warnings @24 :List(Text);   # human-readable, e.g. that plain text is served beyond loopback
  draining @25 :Bool;
  load @26 :MemberLoad;
  oldestVersion @27 :Text;    # the oldest release that supports `level`
  upgradeHeld @28 :Bool;      # unused
}

struct MemberLoad {
  # Counts are since the member's start. They are those of its metrics.
  requests @0 :List(UInt64);  # by latency: one count for each bound, and one for longer ones
  logSyncs @1 :List(UInt64);  # likewise
  boundsUs @2 :List(UInt64);  # inclusive upper bounds
  failedRequests @3 :UInt64;
  residentBytes @4 :UInt64;   # 0: unknown
}

struct QuotaStatus {
  name @0 :Text;              # the setting, e.g. "max-prefix-keys"
  prefix @1 :Data;            # for a quota on a key prefix
  limit @2 :UInt64;
  used @3 :UInt64;            # for a quota on each client: by the client that uses most
  refused @4 :UInt64;         # requests that this member refused for it since it started
}

struct ClusterEvent {
  # Kinds and causes are listed in service/server/README.md. Later versions may add some.
  timeMs @0 :UInt64;          # since 1970, by the clock of the member that recorded it first
  kind @1 :Text;
  member @2 :Text;            # the name of the member that it is about, if any
  cause @3 :Text;             # why a leadership ended
  text @4 :Text;              # human-readable, and complete without the other fields
  warning @5 :Bool;
  term @6 :UInt64;            # of a new leader
  seenBy @7 :List(Text);      # the members that have a record of it
  # For merging the members' records:
  id @8 :Text;                # the same in all records of this event; empty: they match by time
  endedTerm @9 :UInt64;       # the term whose end `cause` explains; of a loss, that of the renewal
  # Only between members. A client gets the names as part of `text`, if it may see them.
  names @10 :Text;            # who lost what
  ownerAddedAt @11 :UInt64;   # identifies the user of the lease; 0: none
}

interface Cluster {
  members @0 () -> (header :Header, members :List(MemberInfo), leader :UInt64, failure :Failure);
  status @1 () -> (header :Header, status :MemberStatus, failure :Failure);
  # Of the answering member.
  health @2 (linearizable :Bool, deadlineMs :UInt32) -> (header :Header, healthy :Bool, reason :Text);
  # Healthy: this member is in contact with a leader and, with `linearizable`, a read barrier
  # completes in time.
  statusOf @3 (member :UInt64, deadlineMs :UInt32)
           -> (header :Header, status :MemberStatus, failure :Failure);
  # The status of any member, fetched by the answering one.
  events @4 (sinceMs :UInt64, ago :Bool, limit :UInt32, deadlineMs :UInt32)
         -> (header :Header, events :List(ClusterEvent), more :Bool,
             missing :List(MissingMember), failure :Failure);
  # The newest events that the members in reach have recorded, newest first. Needs no quorum.
  # `sinceMs` counts from 1970 or, with `ago`, back from now. `limit`: 0 means 100; at most 1000.
}

interface Maintenance {
  compact @0 (revision :UInt64, deadlineMs :UInt32)
          -> (header :Header, compactRevision :UInt64, failure :Failure);
  # Discards history before `revision`, which becomes the oldest that can be read and watched.
  # Returns when the leader has finished. At the deadline it fails with deadlineExceeded, outcome
  # unknown, and compaction continues. Errors: futureRevision, compacted (`revision` is not newer
  # than the oldest one kept).

  snapshot @1 (local :Bool, deadlineMs :UInt32)
           -> (header :Header, snapshot :SnapshotReader, failure :Failure);
  # A backup: the whole state as a file (format: service/store). It includes all writes acknowledged
  # before the call or, with `local`, the answering member's local state. Only a few can be open at
  # a time (overloaded). One that is not read for a minute is closed.

  logLevel @2 (level :Text) -> (header :Header, level :Text, failure :Failure);
  # Sets the answering member's log level until it restarts, unless `level` is empty, and returns
  # the level in effect.

  alarms @3 (raise :List(Alarm), clear :List(Alarm), deadlineMs :UInt32)
         -> (header :Header, before :List(Alarm), after :List(Alarm), failure :Failure);
  # Lists the alarms, and changes them. While any is raised, writes that add
  # data fail with storageFull. A member whose disk is full is listed with noSpace until it has room.

  recordBackup @4 (deadlineMs :UInt32) -> (header :Header, failure :Failure);
  # Reports that the caller has stored a snapshot. The state keeps the time, for monitoring. Needs
  # feature level 4.

  drain @5 (member :UInt64, undo :Bool, deadlineMs :UInt32)
        -> (header :Header, leads :Bool, failure :Failure);
  # Makes any member hand over leadership and send its clients elsewhere, until `undo` or its
  # restart. Returns when it has, or after 2 s. `leads`: no other voter has taken over.

  activity @6 (query :ActivityQuery, deadlineMs :UInt32)
           -> (header :Header, tables :List(List(Activity)), total :UInt64,
               missing :List(MissingMember), failure :Failure);
  # One table of connections or watches, of which `total` match. For `top` three: clients, keys, and
  # flows (one client on one key). Covers all members, and needs no quorum. A user who is no
  # administrator gets only that user's own.

  close @7 (id :Text, watch :Bool, deadlineMs :UInt32)
        -> (header :Header, closed :Bool, failure :Failure);
  # Closes the connection or watch with that Activity.id, at any member. `closed` is false if it had
  # ended. The watch fails with permissionDenied, so that its client does not resume it.

  changeSetting @8 (name :Text, value :Text, unset :Bool, deadlineMs :UInt32,
                    expected :ExpectedSetting)
                -> (header :Header, name :Text, value :Text, unconfirmed :List(Text),
                    failure :Failure);
  # Sets a limit, a quota or the history's size for all members, or with `unset` returns it to their
  # own values. Takes a name and a value as coordd does, and returns them in normal form. Returns
  # as Auth.change does.

  settings @9 (deadlineMs :UInt32)
           -> (header :Header, settings :List(SettingStatus), missing :List(MissingMember),
               failure :Failure);
  # The settings that changeSetting takes, as each member has them. Needs no quorum.

  upgrade @10 (step :UpgradeStep, deadlineMs :UInt32)
          -> (header :Header, level :UInt16, oldestVersion :Text, held :Bool,
              unconfirmed :List(Text), failure :Failure);
  # May be repeated. Returns as Auth.change does, with MemberStatus's values after it.

  readLog @11 (cluster :UInt64, term :UInt64, index :UInt64, storedMs :UInt64, deadlineMs :UInt32)
          -> (header :Header, entries :List(LogEntry), end :LogEnd, failure :Failure);
  # For an archive: up to about 1 MiB of the committed entries after the entry with that term and
  # index. With index 0 it returns only `end`. `storedMs` is the newest LogEnd.timeMs whose entries
  # the caller has stored, for monitoring. Errors: compacted (this member no longer has the next
  # entry), wrongCluster (`cluster` is another one and not 0, or the log never had that entry).
  # Index 0 with a `cluster` means that an existing archive has lost entries, which a metric shows.

  logins @12 (user :Text, reconnect :Bool, deadlineMs :UInt32)
         -> (header :Header, logins :UserLogins, missing :List(MissingMember), failure :Failure);
  # The certificates with which a user, or with an empty name any user, is connected. Covers all
  # members, and needs no quorum. With `reconnect`, the members then close those connections, about
  # 200 a second, so that the clients dial again with their current files.
}

struct LoginCertificate {
  fingerprint @0 :Text;       # the first 32 hex digits of its SHA-256, in lower case
  issuedMs @1 :UInt64;        # since 1970: see login_certificate.h
  expiresMs @2 :UInt64;
  issuer @3 :Text;
}

struct UserLogins {
  logins @0 :List(Connected); # by user and then by age, at most 1,000
  more @1 :Bool;
  leaving @2 :UInt64;         # the connections that a `reconnect` has yet to close
  cutOffMs @3 :UInt64;        # of the named user: see AuthChange.revokeLogins. 0: none
  struct Connected {
    user @0 :Text;
    identity @1 :Text;        # empty: the common name logs in
    certificate @2 :LoginCertificate;
    kept @3 :Bool;            # a revocation has spared it
    connections @4 :UInt64;
    hosts @5 :List(Text);     # the IP addresses of those, at most 32
  }
}

struct LogEntry {
  term @0 :UInt64;
  type @1 :UInt8;             # EntryType of raft/core/types.h
  payload @2 :Data;
}

struct LogEnd {
  # The last entry that the member has applied, and the state after it. Absent unless the answer
  # reaches that entry.
  term @0 :UInt64;
  index @1 :UInt64;
  revision @2 :UInt64;
  timeMs @3 :UInt64;          # every write that was acknowledged by then is included; since 1970
  digest @4 :UInt64;
  digestFormat @5 :UInt16;    # 0: the digest cannot be compared
}

enum UpgradeStep {
  hold @0;                    # these two are unused
  undoHold @1;
  finish @2;                  # raises the feature level. Errors: unsupported (a member is too old),
                              # unreachable (a member does not answer)
}

struct ExpectedSetting {
  # If present, a change applies only while the cluster's value is this one. Both as in SettingStatus.
  isSet @0 :Bool;
  value @1 :Text;
}

struct SettingStatus {
  name @0 :Text;
  isSet @1 :Bool;             # the cluster has a value
  value @2 :Text;             # that value
  members @3 :List(MemberSetting);
  differs @4 :Bool;           # the values in force are not all equal
  hidden @5 :Bool;            # all values are left out: they name prefixes, users or hosts, and the
                              # caller is no administrator
}
struct MemberSetting {
  member @0 :Text;
  value @1 :Text;             # in force; empty: none, or a default that depends on the member
  source @2 :Text;            # "cluster", "default", a flag, a variable, or FILE:LINE
  own @3 :Text;               # what is in force without the cluster's value
}

struct MissingMember {
  # A member that a result for the whole cluster does not cover.
  id @0 :UInt64;
  name @1 :Text;
  failure @2 :Failure;        # unreachable, or its own
}

struct ActivityQuery {
  enum Subject { connections @0; watches @1; top @2; }
  enum Order { requests @0; bytes @1; watches @2; lag @3; age @4; }
  subject @0 :Subject;
  order @1 :Order;            # descending; for watches, `requests` means events
  limit @2 :UInt32;           # rows of each table, at most 1,000; 0: 100, or 10 for `top`
  # Filters; empty: none.
  member @3 :Text;            # a name or an id
  user @4 :Text;
  host @5 :Text;
  protocol @6 :Text;          # not for `top`
  connection @7 :Text;        # not for `top`
  prefix @8 :Data;            # not for `connections`
}

struct Activity {
  # A connection, a watch, or a row of `top`.
  id @0 :Text;                # of a connection or a watch: MEMBER:NUMBER
  rank @1 :Float64;           # what the query's order compares
  rates @2 :Rates;

  # Who; not for top's keys. A client of `top` is a user at a host. It has a name and a protocol if
  # one program stands out, and the rest if one open connection does.
  user @3 :Text;              # of a connection: that of its last request
  host @4 :Text;
  name @5 :Text;              # of the program, as it says
  protocol @6 :Text;
  member @7 :Text;
  connection @8 :Text;        # its id
  address @9 :Text;
  pid @10 :UInt32;

  # What; for watches, and top's keys and flows.
  kind @11 :Kind;
  key @12 :Data;              # the first 256 bytes of the key, the name, or the range's begin
  keyBytes @13 :UInt32;       # its whole length
  keyHash @14 :UInt64;        # top: distinguishes keys that are cut
  end @15 :Data;              # a watch's range: cut as `key`; empty: unbounded
  ranges @16 :UInt32;         # of a watch; the fields above describe the first

  ageMs @17 :UInt64;          # of a connection or a watch
  idleMs @18 :UInt64;         # of a connection: since its last request or event
  watches @19 :UInt64;        # of a connection
  lag @20 :UInt64;            # of a watch: revisions that it has yet to examine

  enum Kind { key @0; prefix @1; range @2; lock @3; election @4; group @5; }
  struct Rates {
    # Per second, over the last 5 to 10 s. Those of `top` are estimates.
    requests @0 :Float32;     # includes the next three
    reads @1 :Float32;
    writes @2 :Float32;
    refused @3 :Float32;      # by the rate limit, or for lack of a login
    events @4 :Float32;       # of watches
    readBytes @5 :Float32;    # includes events
    writtenBytes @6 :Float32;
  }
}

struct Alarm {
  enum Kind { noSpace @0; corrupt @1; }
  member @0 :UInt64;
  kind @1 :Kind;
}

interface SnapshotReader {
  read @0 (offset :UInt64) -> (size :UInt64, data :Data, failure :Failure);
  # Returns some bytes from `offset` on, and the total size. The size is 0 while the member is still
  # measuring the state: retry.
}

# ---------------------------------------------------------------------------------------------
# Membership. Every member accepts these calls and forwards them to the leader.

struct MemberIdentity {
  # The identity that a server reports before it is added.
  cluster @0 :UInt64;
  id @1 :UInt64;
  name @2 :Text;
  clientAddress @3 :Text;
  version @4 :Text;
  empty @5 :Bool;             # it has no data and waits to be added
}

struct NewMember {
  name @0 :Text;
  peerAddress @1 :Text;       # where the leader reaches it
}
struct NewAddress {
  id @0 :UInt64;
  peerAddress @1 :Text;
}
struct Replacement {
  old @0 :UInt64;
  new @1 :UInt64;             # a learner that has caught up
}

struct MemberChange {
  # One at a time. Repeating a completed change succeeds, except remove (memberNotFound).
  union {
    addLearner @0 :NewMember; # it must answer there with that name, be empty, and be of this
                              # cluster
    promote @1 :UInt64;       # makes a learner that has caught up a voter
    remove @2 :UInt64;
    replace @3 :Replacement;  # promote and remove in one
    updateAddress @4 :NewAddress;
    reserve @5 :Text;         # adds a learner without a name at this peer address, where nothing
                              # need run yet: see Peer.claim. A repetition fails (memberExists)
  }
}

struct MemberProgress {
  enum Replication { probe @0; replicate @1; snapshot @2; }
  id @0 :UInt64;
  matchIndex @1 :UInt64;      # its log is known to match the leader's up to this index
  replication @2 :Replication;
  caughtUp @3 :Bool;          # may be promoted to voter
  recentlyActive @4 :Bool;    # the leader received a message from it within an election timeout
  # The next two are human-readable, and known only of a member that is active.
  obstacle @5 :Text;          # why it cannot catch up or make up for a voter: "has a full disk"
  restartRisk @6 :Text;       # why it might not come back from a restart
  clusterFileProblem @7 :Text;  # why its cluster file is not in effect; empty if it is
  draining @8 :Bool;
  down @9 :Outage;            # set if the leader cannot reach it
}

interface Membership {
  probe @0 (peerAddress :Text, deadlineMs :UInt32)
        -> (header :Header, identity :MemberIdentity, failure :Failure);
  # The identity of the server that the leader reaches at that address.
  change @1 (change :MemberChange, deadlineMs :UInt32)
         -> (header :Header, member :UInt64, failure :Failure, made :Bool);
  # Returns when the change is committed and any joint configuration has been left. `member`: the
  # affected member. `made`: this call made the change; otherwise it was already made and committed.
  progress @2 (deadlineMs :UInt32)
           -> (header :Header, lastIndex :UInt64, members :List(MemberProgress), failure :Failure,
               noRoom :Text);
  # Replication progress as seen by the leader, after a majority has confirmed its leadership. The
  # list includes the leader, and the header is the leader's. `noRoom`: why the leader refuses puts,
  # new leases and new locks; empty if it accepts them.
  transfer @3 (target :UInt64, deadlineMs :UInt32, from :UInt64)
           -> (header :Header, leader :UInt64, failure :Failure);
  # Transfers leadership to `target`, or to the most up-to-date member if it is zero. Returns when
  # another member leads. Without a target, the call succeeds at once if the leader is not `from`;
  # `from` zero means the current leader.
}

# ---------------------------------------------------------------------------------------------
# Access control.

enum Right {
  read @0;                    # keys: read, compare, watch, history
  write @1;                   # keys: put, delete
  lock @2;                    # names of locks, elections and groups: claim, guard, inspect
  admin @3;                   # everything, whatever other rules say; has no range
  backup @4;                  # Maintenance.snapshot and recordBackup; has no range. From level 4 on
}

struct Rule {
  # A user may access a range if the user's roles together allow all of it, and none of them denies
  # any part of it.
  right @0 :Right;
  range @1 :KeyRange;
  deny @2 :Bool;
}

struct RoleInfo {
  name @0 :Text;
  rules @1 :List(Rule);
}

struct UserInfo {
  name @0 :Text;
  roles @1 :List(Text);
  hasPassword @2 :Bool;       # otherwise only a certificate or an identity can stand for this user
  identities @3 :List(Text);  # sorted; see identity.h
}

struct AuthChange {
  # Repeating a completed change succeeds, except adding (userExists, roleExists) and removing
  # (userNotFound, roleNotFound). The role "admin" always exists and cannot be changed.
  union {
    enable @0 :Void;          # needs a user with the right `admin`; the last one cannot lose it
    disable @1 :Void;
    addUser @2 :Account;
    setPassword @3 :Account;  # ends the user's tokens; users who know theirs may change it
    removeUser @4 :Text;      # from level 10 on it also revokes the logins, for the name's next user
    grantRole @5 :Grant;
    revokeRole @6 :Grant;
    addRole @7 :Text;
    removeRole @8 :Text;      # also revokes it from its users
    setRules @9 :RoleInfo;    # each replaces the role's rule with the same right and range
    unsetRules @10 :RoleInfo; # removes the role's rules with the same right and range
    addIdentity @11 :Binding; # from feature level 7 on; invalidArgument if another user has it
    removeIdentity @12 :Binding;  # ends the logins that it made
    revokeLogins @13 :Revocation;
    # From level 10 on: sets the user's cut-off to now. A certificate that was issued until then no
    # longer logs in by its common name. Fails if that would end the caller's own login.
    restoreLogins @14 :Text;  # from level 10 on: clears the cut-off of a name
  }
  cutOff @15 :CutOffOptions;  # for removeUser and revokeLogins
  struct CutOffOptions {
    clockMs @0 :UInt64;       # the caller's wall clock. A cut-off follows it, up to an hour ahead
    omit @1 :Bool;            # removeUser sets no cut-off
  }
  struct Revocation {
    user @0 :Text;
    kept @1 :List(LoginCertificate);  # at most 8, none of them revoked. Their first two fields count
    keepPassword @2 :Bool;    # otherwise the password is removed, which ends its tokens
  }
  struct Binding {
    user @0 :Text;
    identity @1 :Text;        # see identity.h
  }
  struct Account {
    user @0 :Text;
    password @1 :Data;        # empty: none. Between members and in the log: its hash
  }
  struct Grant {
    user @0 :Text;
    role @1 :Text;
  }
}

struct Login {
  user @0 :Text;              # empty: not logged in
  token @1 :Text;             # a secret, returned only by the login that created it
  ttlMs @2 :UInt64;           # until the token expires; 0: there is no token
  admin @3 :Bool;
  enabled @4 :Bool;           # access control is on
  fullTtlMs @5 :UInt64;       # what ttlMs is after a renewal
}

interface Auth {
  status @0 (withRoles :Bool)
         -> (header :Header, login :Login, failure :Failure, roles :List(RoleInfo));
  # This connection's login, whether access control is on and, `withRoles`, the user's roles. A
  # member may ignore `withRoles`.
  renew @1 (deadlineMs :UInt32) -> (header :Header, login :Login, failure :Failure);
  # Restarts the TTL of this connection's token, for all connections that use it.
  logout @2 (deadlineMs :UInt32) -> (header :Header, failure :Failure);
  # Invalidates this connection's token.
  change @3 (change :AuthChange, deadlineMs :UInt32, ensure :Bool, refuseGain :Bool)
         -> (header :Header, unconfirmed :List(Text), failure :Failure, existed :Bool,
             passwordChanged :Bool, cutOffMs :UInt64);
  # Returns when every member that responds has applied the change. `unconfirmed` names the others.
  # `cutOffMs` is that of the name after addUser or revokeLogins, or the one that removeUser has set.
  # With `ensure`, addUser accepts a user who `existed`, and sets the password if it differs.
  # With `refuseGain`, revokeRole and removeRole fail if a user would gain a right, because the role
  # denies it.
  users @4 (after :Text, deadlineMs :UInt32, only :Text)
        -> (header :Header, users :List(UserInfo), more :Bool, failure :Failure);
  roles @5 (after :Text, deadlineMs :UInt32, only :Text)
        -> (header :Header, roles :List(RoleInfo), more :Bool, failure :Failure);
  # Both list by name, for administrators. With `more`, continue after the last one. With `only`,
  # the list has that one (userNotFound, roleNotFound); users may ask for themselves and their roles.
}

# ---------------------------------------------------------------------------------------------
# Login

struct Credentials {
  union {
    none @0 :Void;            # the client certificate, if there is one
    password @1 :AuthChange.Account;  # or a signed token (JWT) in its place; creates a token
    token @2 :Text;
  }
  limited @3 :Bool;           # with `password`: the token cannot change the user's password
}

struct ClientInfo {
  name @0 :Text;
  version @1 :Text;
  host @2 :Text;
  pid @3 :UInt32;
  administrative @4 :Bool;    # beyond a quota on connections, the login succeeds without the
                              # services kv, watch, lock and group. A member may ignore it
  renewing @5 :Bool;          # the client must renew a lease, and no member serves it. Beyond such a
                              # quota the login succeeds, and the connection is closed after 5 s
}

interface Coord {
  # The bootstrap capability of the client port.
  login @0 (client :ClientInfo, credentials :Credentials)
        -> (header :Header, services :Services, failure :Failure, login :Login);
  # Fails with unauthenticated for wrong credentials. Without any it succeeds, but while access
  # control is on the services refuse. A later login changes the user of the whole connection.
}

struct Services {
  kv @0 :Kv;
  watch @1 :Watch;
  lease @2 :Lease;
  lock @3 :Lock;
  cluster @4 :Cluster;
  maintenance @5 :Maintenance;
  membership @6 :Membership;
  watchesAreShared @7 :Bool;  # unused
  auth @8 :Auth;
  tree @9 :Tree;              # only for the front end of ZooKeeper's protocol
  group @10 :Group;
}
