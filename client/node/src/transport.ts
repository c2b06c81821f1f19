// The choice of an address. All requests go to one, and to the next after a failure or a silence.

import { Attempt } from "./attempt";
import { Call } from "./call";
import { Dialer } from "./dialer";
import { Directory } from "./directory";
import { asCoordError, CoordError, except, hasCode, ignore, withOutcome } from "./errors";
import { Identity } from "./identity";
import { Pool } from "./pool";
import { Refusals } from "./refusals";
import type { Address, Settings } from "./settings";
import { bounded, inBackground, type Limit, PATIENCE_MS, throwIfAborted } from "./timing";

/** A request must be numbered, or safe to repeat. */
export interface Request {
  method: "GET" | "PUT" | "POST" | "DELETE";
  /** After /v1/, unless it starts with a slash. */
  path: string;
  /** A function gives each attempt its own arguments. */
  query?: object | (() => object);
  body?: string | Buffer;
  /** SESSION/NUMBER of a numbered write. */
  number?: string;
  /** Makes it a long poll. A retry returns at once, with any grant that a hung member has kept back. */
  wait?: number;
  /** A get, which asks for the value without JSON. The response's item then lacks the key. */
  bare?: boolean;
  /** The response's body is then a `Stream`. */
  stream?: boolean;
  /**
   * What a lock depends on passes reads and writes, and is repeated sooner. Renewals and their logins never queue,
   * and have reserved connections. Each other lane has its own queue, so that a burst in one delays no other.
   */
  lane?: "renewal" | "release" | "claim" | "session";
  /** Asks only for the cluster's id, which is then the response's body. Even a refusal has it, so it needs no login. */
  probe?: boolean;
  /** Makes only one attempt, at this address. */
  onlyAt?: Address;
  /** With `onlyAt`: one of its IP addresses. The attempt has a connection of its own. */
  ip?: string;
  /** Set when an attempt may have been applied. */
  inDoubt?: boolean;
  /** Set when an attempt outlives its call. It resolves when that attempt's connection is free or closed. */
  lingering?: Promise<void>;
}

export interface Response<T> {
  body: T;
  status: number;
  revision: bigint;
  /** The version of the list of members. */
  members: bigint;
  address: Address;
  /** When the successful attempt of a request in a lane began, by `now()`. */
  sent: number;
}

export interface Stream { parts: AsyncIterable<Buffer>; close: () => void }

export class Transport {
  readonly directory: Directory;
  /** The directory's rotation. */
  readonly addresses: Address[];
  readonly dialer: Dialer;
  readonly refusals: Refusals;
  readonly identity = new Identity(this);
  /** Of the latest attempt, unless one has succeeded since. It explains a timeout best. */
  lastFailure?: CoordError;
  /** How many calls in progress have met a silence. */
  overdue = 0;
  /** A proxy has changed a bare value's response, so gets ask for none again. */
  needsJson = false;
  /** The cluster of the member that has last responded at each address. */
  readonly clusterAt = new Map<Address, string>();
  readonly #pools = new Map<Address, Pool>();
  readonly #closed = new AbortController();
  readonly closed: AbortSignal = this.#closed.signal;

  /** `announce` gets the version of the list of members, from each response that serves a request. */
  constructor(readonly settings: Settings, readonly announce: (version: bigint) => void = ignore) {
    this.dialer = new Dialer(settings);
    this.refusals = new Refusals(this.dialer);
    this.directory = new Directory(this);
    this.addresses = this.directory.rotation;
  }

  async send<T>(request: Request, token: string, limit: Limit): Promise<Response<T>> {
    throwIfAborted(limit.signals);
    if (!request.onlyAt) return new Call<T>(this, request, token, limit).run();
    const attempt = new Attempt<T>(this, request.onlyAt, request, token);
    return bounded(attempt.result, limit).finally(() => attempt.cancel());
  }

  /** The error for the caller of a failed request, with the outcome of all its attempts. */
  conclude(request: Request, thrown: unknown): CoordError {
    if (request.onlyAt) return asCoordError(thrown);
    const error = asCoordError((hasCode(thrown, "deadlineExceeded") && this.lastFailure) || thrown);
    if (error === thrown && error.outcome === "applied") return error;
    return withOutcome(error, request.inDoubt && request.method !== "GET" ? "unknown" : "notApplied");
  }

  leave(address: Address): void {
    this.identity.noteFailure(address);
    if (this.addresses[0] === address) this.addresses.push(this.addresses.shift()!);
    this.directory.failed(address);
  }

  /** Leaves an address that is silent. */
  suspect(address: Address): void {
    this.lastFailure = new CoordError("deadlineExceeded", `${address.text} did not respond in time`);
    this.leave(address);
    this.poolOf(address).thin();
  }

  /** Keeps a connection for renewals, by default at the next address, so that a failover needs no handshake. */
  connectSpare(index = 1): void {
    const spare = this.addresses[index];
    if (!spare || this.poolOf(spare).hasReserved) return;
    // A member closes a connection that stays without a request. Any response will do, though it is not the API's.
    this.send({ method: "GET", path: "/livez", lane: "renewal", onlyAt: spare }, "", inBackground(3 * PATIENCE_MS))
      .catch(except("unsupported")).catch(() => {
        if (this.addresses[1] === spare) this.addresses.push(...this.addresses.splice(1, 1));
      });
  }

  poolOf(address: Address): Pool {
    if (!this.#pools.has(address)) this.#pools.set(address, new Pool(this.dialer, address));
    return this.#pools.get(address)!;
  }

  close(): void {
    this.#closed.abort();
    this.identity.stopChoice();
    for (const pool of this.#pools.values()) pool.close();
  }
}
