// The public methods, and the one place that builds the client's parts.

import { write } from "node:fs";
import { callable, checkDeletion, checkTxn, guardOf, refuseGuard, writeOptions } from "./arguments";
import { Claim } from "./claim";
import { Cluster } from "./cluster";
import { asLoss, CoordError, except, hasCode, ignore, LockLostError } from "./errors";
import { GroupView, mirrorOf } from "./group";
import { Holds } from "./hold";
import { runOnce } from "./job";
import { join } from "./join";
import { lead } from "./lead";
import { Loop } from "./loop";
import { Sessions } from "./sessions";
import { readSettings } from "./settings";
import { type Limit, onAbort, within } from "./timing";
import type { Request } from "./transport";
import type {
  Bytes, CallOptions, ClientOptions, Expiry, Group, Item, JobOptions, JoinOptions, Leader, LeadOptions, Lease,
  LeaseOptions, Listing, ListOptions, Lock, LockOptions, Range, ReadOptions, Run, RunResult, Shard, Txn, TxnResult,
  Update, View, WaitOptions, WatchOptions, WriteOptions,
} from "./types";
import { UNGUARDED } from "./types";
import { Copy, CopyView } from "./view";
import { watch } from "./watch";
import {
  encodeJson, type Fields, itemOf, textOf, toArgument, toBuffer, toRange, type WireBytes, type WireInteger,
  type WireItem,
} from "./wire";

interface WirePage { items: WireItem[]; revision: WireInteger; more: boolean; cursor: string }
interface WireTxn {
  succeeded: boolean; revision: WireInteger; failed_compare?: number; found?: WireItem | null;
  results: { items?: WireItem[]; more?: boolean; deleted?: number; number?: WireInteger; key?: WireBytes }[];
}

/** A client of one cluster. It belongs to the thread that created it, and its calls may overlap. */
export class Client implements AsyncDisposable {
  readonly #cluster: Cluster;
  readonly #sessions: Sessions;
  readonly #holds: Holds;
  readonly #closing = new AbortController();
  /** By their prefixes. A program that asks for a group at each request then needs only one connection. */
  readonly #groups = new Map<string, Copy>();
  #closed?: Promise<void>;

  /** Checks the settings. The first call connects. */
  constructor(options: ClientOptions = {}) {
    this.#cluster = new Cluster(readSettings(refuseGuard(options)));
    this.#sessions = new Sessions(this.#cluster, this.#closing.signal);
    this.#holds = new Holds(this.#sessions,
      (message) => void Promise.resolve(message).then(options.log ?? logToStderr).catch(ignore));
  }

  /**
   * Waits for the lock, runs the work, releases the lock when the work has settled, and returns the work's result.
   * A loss aborts the work's signal, and the call then rejects with `LockLostError`. The lock is not reentrant.
   * An exclusive lock guards the writes that the work starts, and its release waits for them.
   */
  async lock<T>(name: string, work: (lock: Lock) => T | PromiseLike<T>, options: LockOptions = {}): Promise<T> {
    return this.#holds.hold(new Claim(this.#sessions, "lock", name, { ...options }), callable(work));
  }

  /**
   * Runs the work whenever this caller leads the election, and publishes the value meanwhile. It waits through any
   * outage, and campaigns again after each loss. It resolves when the work returns before its signal, or when
   * `options.signal` is aborted and the work has settled.
   */
  async lead(name: string, value: string, work: (leadership: Lock) => unknown,
    options: LeadOptions = {}): Promise<void> {
    return lead(this.#holds, name, value, callable(work), options);
  }

  /**
   * Is a worker of the group, and publishes the value, such as its address. It runs the work for each shard that it
   * gets, waits through any outage, and joins again after a lost session. Without shards it takes no work. It resolves
   * when `options.signal` is aborted, all work has settled, and the worker has left.
   */
  async join(name: string, value: string, work?: ((shard: Shard) => unknown) | JoinOptions,
    options?: JoinOptions): Promise<void> {
    if (work && typeof work === "object" && !options) return join(this.#holds, name, value, undefined, work);
    return join(this.#holds, name, value, work ? callable(work as () => unknown) : undefined, options ?? {});
  }

  /** Follows a group's workers and owners. The group need not exist yet. It waits and lasts like `view`. */
  async group(name: string, options: CallOptions = {}): Promise<Group> {
    const prefix = mirrorOf(name), copy = this.#groups.get(prefix) ?? this.#copy(prefix, `the group "${name}"`);
    if (copy.users === 0) {
      this.#groups.set(prefix, copy);
      onAbort([copy.end.signal], () => this.#groups.delete(prefix));
    }
    return new GroupView(await CopyView.open(copy, options), prefix);
  }

  /**
   * Keeps a local copy of the keys with a prefix, until the view is closed. It waits for the first copy through any
   * outage, and `options.signal` limits only that wait.
   */
  async view(prefix: Bytes, options: CallOptions = {}): Promise<View> {
    return CopyView.open(this.#copy(prefix, `the view of "${String(prefix)}"`), options);
  }

  /**
   * Runs the work with a lease that the client renews. Keys that are written with it are deleted when the work has
   * settled, or the process is gone. A loss is reported as by `lock`, before the keys are deleted.
   */
  async lease<T>(work: (lease: Lease) => T | PromiseLike<T>, options: LeaseOptions = {}): Promise<T> {
    return this.#holds.lease(callable(work), options);
  }

  /** Leads the election only once, with the rules of `lock`. */
  async campaign<T>(name: string, value: string, work: (leadership: Lock) => T | PromiseLike<T>,
    options: WaitOptions = {}): Promise<T> {
    return this.#holds.hold(new Claim(this.#sessions, "election", name, { ...options, value }), callable(work));
  }

  /** Returns the leader of the election, if it has one. */
  async leader(name: string, options: CallOptions = {}): Promise<Leader | undefined> {
    const shown = await this.#read<{ value: WireBytes; holders: { token: WireInteger }[] }>(
      "elections/", { name, ...options }).catch(except("noLeaderElected"));
    return shown?.holders[0] && { value: textOf(shown.value), token: BigInt(shown.holders[0].token) };
  }

  /** Yields the current leader, and then each change, until the signal is aborted. Nobody leads at `undefined`. */
  async *observe(name: string, options: CallOptions = {}): AsyncGenerator<Leader | undefined, void, void> {
    const { signal } = refuseGuard(options), range = { key: `_coord/election/${name}` }, terms = { signal, list: true };
    for (let last: string | undefined; !signal?.aborted;) {
      try {
        for await (const { events } of watch(this.#cluster, this.#closing.signal, range, terms, !!last)) {
          const event = events.at(-1);
          const leader = event?.type === "put" ? { value: event.value, token: event.createRevision } : undefined;
          const identity = `${leader?.token} ${leader?.value}`;
          if (identity !== last) yield leader;
          last = identity;
        }
      } catch (error) {
        if (!hasCode(error, "compacted")) throw error;
      }
    }
  }

  /**
   * Runs the work unless the job's run is done, and waits while another caller attempts it. It resolves only if the
   * cluster has recorded the run as done. Work that throws, or whose signal was aborted, does not make it done.
   */
  async runOnce<T>(name: string, work: (run: Run) => T | PromiseLike<T>, options: JobOptions): Promise<RunResult<T>> {
    return runOnce(this.#sessions, this.#holds, name, callable(work), options);
  }

  /** Reads a key, if it exists. */
  async get(key: Bytes, options: ReadOptions = {}): Promise<Item | undefined> {
    const bytes = toArgument(key, "key");
    const item = await this.#read<Omit<WireItem, "key">>("kv/", { ...options, key: bytes }, { bare: true })
      .catch(except("notFound"));
    return item && itemOf({ key: bytes, ...item });
  }

  /** Reads the keys with a prefix, or of a range, at one revision. The client's timeout applies to each page. */
  async list(prefix: Bytes | Exclude<Range, { key: Bytes }>, { limit, ...rest }: ListOptions = {}): Promise<Listing> {
    const items: Item[] = [], query = { ...toRange(prefix, "prefix"), ...rest };
    for (let cursor: string | undefined; ;) {
      const page: WirePage = await this.#read("kv/", { ...query, cursor, limit: limit && limit - items.length });
      for (const item of page.items) items.push(itemOf(item));
      if (!page.more || items.length === limit) return { items, revision: BigInt(page.revision), more: page.more };
      cursor = page.cursor;
    }
  }

  /** Sets a key, and returns the revision of the write. */
  async put(key: Bytes, value: Bytes, ...rest: [options?: WriteOptions & Expiry]): Promise<bigint> {
    const request: Request = { method: "PUT", path: "kv/", query: { key }, body: toBuffer(value) };
    return BigInt((await this.#write<{ revision: WireInteger }>(request, writeOptions(rest))).revision);
  }

  /** Deletes a key or a range, and returns the number of deleted keys. An empty prefix or bound needs `all`. */
  async delete(keys: Bytes | Range, ...rest: [options?: WriteOptions & { all?: boolean }]): Promise<number> {
    const query = toRange(keys, "key"), options = writeOptions(rest);
    checkDeletion({ ...query, ...options });
    return (await this.#write<{ deleted: number }>({ method: "DELETE", path: "kv/", query }, options)).deleted;
  }

  /**
   * Sets a key if it is as expected, and returns whether it was. Expect a value, or an item from `get` that must
   * not have changed since, or with `undefined` that the key does not exist.
   */
  async cas(key: Bytes, expected: Bytes | Item | undefined, value: Bytes,
    ...rest: [options?: WriteOptions & Expiry]): Promise<boolean> {
    const [options, expiry] = splitExpiry(writeOptions(rest));
    const condition = typeof expected === "string" || ArrayBuffer.isView(expected) ? { value: expected }
      : expected === undefined || expected === null ? { exists: false } : { modRevision: expected.modRevision };
    const txn: Txn = { if: [{ key, ...condition }], then: [{ op: "put", key, value: toBuffer(value), ...expiry }] };
    return (await this.txn(txn, options)).succeeded;
  }

  /** Adds to a decimal value, and returns the sum. A missing key counts as 0, and an existing one keeps its expiry. */
  async increment(key: Bytes, by: number | bigint = 1, ...rest: [options?: WriteOptions & Expiry]): Promise<bigint> {
    const [options, expiry] = splitExpiry(writeOptions(rest)), add = { op: "increment", key, by, ...expiry } as const;
    // By itself, keepLease would refuse a missing key.
    const txn: Txn = Object.values(expiry).some((option) => option !== undefined) ? { then: [add] }
      : { if: [{ key, exists: true }], then: [{ ...add, keepLease: true }], else: [add] };
    return (await this.txn(txn, options)).results[0]!.number!;
  }

  /** Applies a transaction. A condition that does not hold is not an error. */
  async txn(txn: Txn, ...rest: [options?: WriteOptions]): Promise<TxnResult> {
    checkTxn(txn);
    const { if: compares, ...branches } = txn, body = encodeJson({ compares, ...branches });
    const onlyReads = [txn.then, txn.else].flat().every((operation) => !operation || operation.op === "get");
    const options: WriteOptions = onlyReads ? { guard: UNGUARDED, ...writeOptions(rest) } : writeOptions(rest);
    const done = await this.#write<WireTxn>({ method: "POST", path: "txn", body }, options);
    return {
      succeeded: done.succeeded, revision: BigInt(done.revision), failed: done.failed_compare,
      found: done.found ? itemOf(done.found) : undefined,
      results: done.results.map(({ items, more, deleted, number, key }) => ({
        items: items?.map(itemOf), more, deleted, key: key && textOf(key),
        number: number === undefined ? undefined : BigInt(number),
      })),
    };
  }

  /**
   * Yields every change of a key or range once and in order, across failovers and outages, until the signal is
   * aborted. It starts with the iteration, and fails with `compacted` if the history that it needs is gone.
   */
  watch(keys: Bytes | Range, options: WatchOptions = {}): AsyncGenerator<Update, void, void> {
    return watch(this.#cluster, this.#closing.signal, toRange(keys, "key"), refuseGuard(options));
  }

  /** Cancels all calls, and closes the sessions. A lock whose work still runs is lost, and left to expire. */
  close(): Promise<void> {
    this.#closing.abort(new CoordError("cancelled", "the client was closed"));
    const limit = within(this.#cluster.settings.timeout);
    return this.#closed ??= this.#sessions.close(limit).then(() => this.#cluster.close(limit));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #read<T>(path: string, { signal, ...query }: CallOptions & Fields, { bare = false } = {}): Promise<T> {
    const request: Request = { method: "GET", path, query: refuseGuard(query), bare };
    return (await this.#cluster.call<T>(request, this.#limit(signal))).body;
  }

  #write<T>(request: Request, options: WriteOptions): Promise<T> {
    const send = (guard?: string) => this.#writeGuarded<T>(request, options, guard);
    return "guard" in options ? send(guardOf(options)) : this.#holds.withImpliedGuard(send);
  }

  async #writeGuarded<T>(request: Request, { signal, ...fields }: WriteOptions, guard?: string): Promise<T> {
    const query = { ...request.query, ...fields, guard };
    try {
      return await this.#sessions.write<T>({ ...request, query }, this.#limit(signal));
    } catch (error) {
      // A LockLostError comes from the signal, which may be another lock's.
      if (!guard || !hasCode(error, "staleToken") || error instanceof LockLostError) throw error;
      this.#holds.refuse(guard, error as CoordError);
      throw asLoss(error as CoordError);
    }
  }

  #copy(prefix: Bytes, subject: string): Copy {
    return new Copy(new Loop(this.#sessions, this.#holds.log, subject), toBuffer(prefix, "the prefix"));
  }

  #limit(signal?: AbortSignal): Limit {
    return within(this.#cluster.settings.timeout, signal, this.#closing.signal);
  }
}

/** Separates the options of a transaction from those of its operation. */
function splitExpiry(options: WriteOptions & Expiry): [WriteOptions, Expiry] {
  const { guard, signal, ...expiry } = options;
  return ["guard" in options ? { guard, signal } : { signal }, expiry];
}

let logging = false;

// At a full pipe, process.stderr could block the event loop, and so the deadlines. Lines are dropped meanwhile.
function logToStderr(message: string): void {
  if (!logging) write(2, `coord: ${message}\n`, () => logging = false);
  logging = true;
}
