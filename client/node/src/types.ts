// The arguments and results of the client's methods.

/** For the option `guard`. A write then has no guard, and a hold gives its guard to no write. */
export const UNGUARDED: unique symbol = Symbol("coord.UNGUARDED");

/** Milliseconds, or a text with units, such as `"500ms"`, `"10s"` or `"1h30m"`. */
export type Duration = number | string;

/** A key or a value. A string is stored as UTF-8. */
export type Bytes = string | Uint8Array;

/** One key, the keys with a prefix, or the keys from `from` up to `end`, which is excluded. */
export type Range = { key: Bytes } | { prefix: Bytes } | { from: Bytes; end?: Bytes };

/** The settings of a client. What they leave unset comes from the variables of `coordctl`. */
export interface ClientOptions {
  /**
   * The path of a login file, which has the endpoints, the CA and the user's certificate. `COORDCTL_LOGIN`.
   * With this option, the client ignores all variables but `COORDCTL_TIMEOUT`.
   */
  login?: string;
  /** `HOST:PORT` of the members to use. `COORDCTL_ENDPOINTS`, or else the login file's, or else `127.0.0.1:4701`. */
  endpoints?: string | readonly string[];
  /** Uses only these endpoints, also when all of them fail. `COORDCTL_STAY`. */
  stay?: boolean;
  /** The limit for one call, including its retries. `COORDCTL_TIMEOUT`, or else 5 s. */
  timeout?: Duration;
  /** How long locks outlive a dead client. At least 1 s; the default is 10 s. */
  ttl?: Duration;
  /** Shown with the client's sessions and locks. The default is the script's name. */
  name?: string;
  /** Turns TLS on, as a login file and these three do. `COORDCTL_TLS`, `_TLS_CA`, `_TLS_CERT` and `_TLS_KEY`. */
  tls?: boolean;
  caFile?: string;
  certFile?: string;
  keyFile?: string;
  /** `COORDCTL_USER`, with `_PASSWORD` or `_PASSWORD_FILE`. The file may have a platform's signed token. */
  user?: string;
  password?: string;
  passwordFile?: string;
  /** A token from `coordctl login`, or a file that has one. `COORDCTL_TOKEN`. */
  token?: string;
  tokenFile?: string;
  /** The variables to read instead of `process.env`. */
  env?: Readonly<Record<string, string | undefined>>;
  /** Gets warnings: errors that a loop outlasts, and work that ignores its signal. Default: stderr. */
  log?: (message: string) => unknown;
}

export interface CallOptions {
  /**
   * Cancels the call. If the call runs work, the work's signal is aborted too. Inside another lock, give that lock's
   * signal: its loss is then a loss for this call's work too.
   */
  signal?: AbortSignal;
}

export interface ReadOptions extends CallOptions {
  /** Reads the past. */
  revision?: bigint;
  /** A `local` read needs no quorum, and may be stale. */
  consistency?: "linearizable" | "local";
}

export interface ListOptions extends ReadOptions {
  /** The most keys to return. The default is all. */
  limit?: number;
  keysOnly?: boolean;
}

export interface WriteOptions extends CallOptions {
  /**
   * Applies the write only while this lock, leadership, shard or attempt lasts. A string is its `guard`. The default is
   * the client's innermost exclusive hold whose work has started the caller, and still runs.
   */
  guard?: Lock | string | typeof UNGUARDED;
}

/** Without one of these options, a put removes the key's expiry, and an increment keeps it. */
export interface Expiry {
  ttl?: Duration;
  /** Deletes the key when this lease ends. A string is the `id` of one. */
  lease?: Lease | string;
  keepLease?: boolean;
}

export interface WatchOptions extends CallOptions {
  /** Starts after this revision. */
  after?: bigint;
  /** Starts with an update that has the existing keys. */
  list?: boolean;
  /** Adds the key's earlier state to each event. */
  previous?: boolean;
}

export interface LeaseOptions extends CallOptions {
  /** Instead of the client's TTL. */
  ttl?: Duration;
}

export interface ClaimOptions extends LeaseOptions {
  /** Keeps the lock free for this long if it is lost instead of released. */
  delay?: Duration;
  /** Keeps this hold from guarding the writes of its work by default. */
  guard?: typeof UNGUARDED;
}

export interface WaitOptions extends ClaimOptions {
  /** Limits the wait, after which the call fails with `lockBusy`. With 0 it does not wait. */
  wait?: Duration;
}

export interface LockOptions extends WaitOptions {
  /** Shared holders admit each other. */
  mode?: "exclusive" | "shared";
  /** Makes the lock a semaphore, of which this holder takes `take` permits, by default 1. */
  permits?: number;
  take?: number;
}

export interface LeadOptions extends ClaimOptions {
  /** Gets a failure of the work, which then does not end the loop. */
  onError?: (error: unknown) => unknown;
}

export interface JoinOptions extends ClaimOptions {
  /** The same for all workers of the group. With the default of 0, the group only lists its workers. */
  shards?: number;
  /** Workers with one id count as one, so their shards stay with that id through a restart. */
  id?: string;
  /** How long the shards wait for the next worker with this id. */
  returnWithin?: Duration;
  /**
   * Gets a failure of the work, which then does not end the loop. The shard is marked, and its work runs again.
   * The shard does not guard the handler's writes.
   */
  onError?: (error: unknown, shard: Shard) => unknown;
}

export interface JobOptions extends WaitOptions {
  /** Names the run. A call needs either this or `window`. */
  id?: string;
  /** Joins the latest run if that began within this time, and else starts a new one. */
  window?: Duration;
  /** Makes the job overdue if no run is done for this long. */
  expectEvery?: Duration;
  /** With `false` the run gets no second attempt, and later callers fail with `runFailed`. */
  retry?: boolean;
  /** Aborts the work's signal after this time. The attempt is recorded as failed when the work has settled. */
  maxTime?: Duration;
}

/** What every work gets. */
export interface Hold {
  /** Aborted at a loss, with the caller's signal, and when the work has settled. */
  readonly signal: AbortSignal;
  /** Reads the clock, so it is right even in the first moment after a pause. */
  readonly held: boolean;
}

/** A lock or a leadership. */
export interface Lock extends Hold {
  readonly name: string;
  /** The fencing token, which grows with every grant. */
  readonly token: bigint;
  /** For the option `guard` in another thread or process. */
  readonly guard: string;
}

/** A shard of the group `name`. Its signal is also aborted when it is wanted back, and `held` then stays true. */
export interface Shard extends Lock {
  /** Counts from 0. */
  readonly number: number;
}

/** A lease that the client renews. */
export interface Lease extends Hold {
  readonly id: string;
}

/** One attempt at a run of a job. */
export interface Run extends Lock {
  readonly id: string;
  /** The same for all attempts of the run: an idempotency key for other systems. */
  readonly key: string;
  /** Counts from 1. */
  readonly attempt: number;
}

/** The run is done, by this call or by another. */
export type RunResult<T> = { ran: true; value: T } | { ran: false };

/** The leader of an election, as others see it. */
export interface Leader {
  value: string;
  token: bigint;
}

/** A key at one revision. */
export interface Item {
  /** Decoded as UTF-8. */
  readonly key: string;
  readonly value: string;
  /** Exactly as stored. */
  readonly keyBytes: Uint8Array;
  readonly valueBytes: Uint8Array;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: number;
  /** The id of its lease, if it has one. */
  readonly lease?: string;
  /** What is left of its TTL, if it has one. */
  readonly remainingMs?: number;
}

/** The keys of a range at one revision. `more` means that the limit has left some out. */
export interface Listing {
  items: Item[];
  revision: bigint;
  more: boolean;
}

/** All events of one revision or, if `listed`, the keys that existed then. */
export interface Update {
  revision: bigint;
  listed: boolean;
  events: (Item & { type: "put" | "delete"; previous?: Item })[];
}

/**
 * A local copy of a prefix. Reads send no request, and see one revision until the next `await`. They throw after
 * `close`, or after an error that waiting cannot mend. An iteration yields all keys first, and ends at `close`.
 */
export interface View extends AsyncIterable<ViewUpdate>, Disposable {
  /** False from when the view notices that it is cut off until it has caught up. It keeps its copy meanwhile. */
  readonly current: boolean;
  readonly revision: bigint;
  /** Takes the whole key, with the prefix. */
  get(key: Bytes): Item | undefined;
  /** In the order of the keys. */
  list(): Item[];
  close(): void;
}

/** The changes of keys or of `current` since the previous update. A deleted key has its last state. */
export interface ViewUpdate {
  revision: bigint;
  current: boolean;
  events: Update["events"];
}

/** A view of a group. An iteration yields the workers, and again after each change of them or of `current`. */
export interface Group extends AsyncIterable<GroupWorker[]>, Disposable {
  readonly current: boolean;
  /** The owner of the key's shard, if that has one. */
  ownerOf(key: Bytes): Owner | undefined;
  workers(): GroupWorker[];
  close(): void;
}

/** A caller of `join`, as others see it. */
export interface GroupWorker {
  value: string;
  session: string;
  shards: number[];
}

/** The worker that holds a shard, even if the shard is wanted back. */
export interface Owner {
  value: string;
  session: string;
  shard: number;
  token: bigint;
}

/** Compares one attribute of a key, or the number of keys in a range. The default of `op` is `=`. */
export type Condition = Range & { op?: "=" | "!=" | "<" | "<=" | ">" | ">=" } & (
  | { value: Bytes } | { exists: boolean } | { version: number } | { count: number }
  | { createRevision: bigint } | { modRevision: bigint } | { lease: string });

export type Operation =
  | { op: "get"; limit?: number; keysOnly?: boolean } & Range
  | { op: "put"; key: Bytes; value: Bytes } & Expiry
  | { op: "delete"; all?: boolean } & Range
  | { op: "increment"; key: Bytes; by?: number | bigint } & Expiry
  | { op: "sequential"; key: Bytes; value: Bytes };

/** Applies `then` if all conditions hold, and otherwise `else`, in one atomic step. */
export interface Txn {
  if?: readonly Condition[];
  then?: readonly Operation[];
  else?: readonly Operation[];
}

export interface TxnResult {
  succeeded: boolean;
  revision: bigint;
  /** The index of the first condition that failed, and that condition's key if it exists. */
  failed?: number;
  found?: Item;
  /** One for each operation that was applied, with the fields that this operation sets. */
  results: { items?: Item[]; more?: boolean; deleted?: number; number?: bigint; key?: string }[];
}
