// Sessions: their deadlines and their pool.
//
// A session serves one user at a time: a write, or a claim from its request to its release. The cluster would take
// a second claim of the same session for a retry, and grant both. Closing a session removes what a failed call left.

import { hostname } from "node:os";
import { type Cluster, REQUESTS_MAX } from "./cluster";
import { asCoordError, CoordError, ignore, withOutcome } from "./errors";
import { Queue } from "./queue";
import { Renewer, timersOf } from "./renewer";
import { bounded, every, inBackground, type Limit, now, pause, RETRY_PAUSE_MS } from "./timing";
import type { Request } from "./transport";
import type { Assignment } from "./wire";

const TICK_MS = 100;
const REVOKE_MS_MAX = 5000;
const SPARE_INTERVAL_MS = 4000;

/** A lock or a leadership. `confirmed` is the revision at which it was last seen held. */
export interface Grant { kind: "lock" | "election"; name: string; token: bigint; confirmed: bigint }
/** A worker's shards. `review` gets the assignment that a renewal has read after a break. */
export interface Share { kind: "group"; name: string; confirmed: bigint; review(assignment: Assignment): void }

export class Session {
  /** Set while work may rely on the session. */
  grant?: Grant | Share | { kind: "lease"; confirmed?: undefined };
  renewalFailure?: CoordError;
  /** By `performance.now()`. */
  idleSince = 0;
  #validUntil = 0;
  #writes = 0;
  #isRevoked = false;
  readonly #ended = new AbortController();
  /** Aborted with a CoordError when the session can no longer be relied on. */
  readonly signal: AbortSignal = this.#ended.signal;

  constructor(readonly id: string, readonly requestedTtl: number, readonly ttl: number) {}

  /** A number cancels any earlier write of the session that is still under way. */
  nextNumber(): string {
    return `${this.id}/${++this.#writes}`;
  }

  extend(sent: number): void {
    this.#validUntil = Math.max(this.#validUntil, sent + timersOf(this.ttl).validFor);
    this.renewalFailure = undefined;
  }

  /** The time left, or 0. It ends an overdue session, because no timer has fired yet just after a pause. */
  remaining(at = now()): number {
    if (at >= this.#validUntil && !this.signal.aborted) {
      const why = this.renewalFailure?.message ?? "no member responded, or the process or its event loop was paused";
      this.end(new CoordError("sessionExpired", `session ${this.id} was not renewed in time: ${why}`));
    }
    return this.signal.aborted ? 0 : this.#validUntil - at;
  }

  end(cause: CoordError): void {
    this.#ended.abort(cause);
  }

  /** Ends it because the cluster has ended the session or its grant. */
  revoke(cause: CoordError): void {
    this.#isRevoked = true;
    this.end(cause);
  }

  /**
   * Whether closing it would skip the delay of a lost hold that the cluster still lists. After a break or a kill the
   * delay runs anyway, and the next holder waits for the close.
   */
  mustExpire(delay: number): boolean {
    return delay > 0 && this.signal.aborted && !this.#isRevoked;
  }
}

export class Sessions {
  readonly #open = new Set<Session>();
  /** The most recently used last. */
  #idle: Session[] = [];
  /** Sessions that may have a claim, and that the cluster has not yet closed. */
  readonly #withdrawn = new Set<Session>();
  readonly #writers = new Queue(REQUESTS_MAX);
  #renewers: Renewer[] = [];
  #stopTicking?: () => void;
  #spareAt = 0;
  #retrying = false;

  constructor(readonly cluster: Cluster, readonly closing: AbortSignal) {}

  /** Returns an idle or a new session, which must go to `put`, `withdraw` or `forget`. */
  async take(ttl: number, lane: "claim" | "session", limit: Limit): Promise<Session> {
    for (let index = this.#idle.length - 1; index >= 0; index--) {
      const session = this.#idle[index]!;
      // After a blocked loop, the session may have expired although no tick has ended it.
      if (session.requestedTtl === ttl && session.remaining() > 0) return this.#idle.splice(index, 1)[0]!;
    }
    // If a response is lost, its session expires unused.
    const query = { ttl, name: this.cluster.settings.name, host: hostname(), pid: process.pid };
    const { body, sent } = await this.cluster
      .call<{ id: string; ttl_ms: number }>({ method: "POST", path: "sessions", query, lane }, limit)
      .catch((error) => Promise.reject(withOutcome(asCoordError(error), "notApplied")));
    const session = new Session(body.id, ttl, body.ttl_ms);
    session.extend(sent);
    this.#open.add(session);
    while (!this.#renewers.some((each) => each.add(session, sent))) this.#renewers.push(new Renewer(this.cluster));
    this.#stopTicking ??= every(TICK_MS, () => this.#tick());
    return session;
  }

  /** Precedes the work, whose requests could otherwise take the connection that the first renewal needs. */
  rely(session: Session, grant: Session["grant"]): void {
    const { transport } = this.cluster;
    session.grant = grant;
    transport.poolOf(transport.addresses[0]!).reserve();
  }

  /** Takes back a session that holds nothing and waits for nothing. */
  put(session: Session): void {
    session.idleSince = performance.now();
    this.#idle.push(session);
  }

  /** Leaves the session to expire. */
  forget(session: Session): void {
    session.end(new CoordError("cancelled", "the client was closed"));
    this.#open.delete(session);
  }

  /** Closes the session, however long that takes: an outage does not count against its TTL. Resolves after one try. */
  async withdraw(session: Session): Promise<void> {
    this.#withdrawn.add(session);
    await this.#revoke(session);
    if (this.#withdrawn.has(session) && !this.#retrying) void this.#retryWithdrawals();
  }

  /** Sends a write that applies once. */
  async write<T>(request: Request, limit: Limit): Promise<T> {
    const leave = await this.#writers.enter(limit);
    try {
      return await this.#writeNumbered(request, limit);
    } finally {
      leave();
    }
  }

  async close(limit: Limit): Promise<void> {
    this.#stopTicking?.();
    // Closing a holder's session would pass its lock on while the work may still run.
    for (const session of this.#open) if (session.grant) this.forget(session);
    const revocations = [...this.#open, ...this.#withdrawn].map((session) => this.#revoke(session));
    await bounded(Promise.all(revocations), limit).catch(ignore);
  }

  async #writeNumbered<T>(request: Request, limit: Limit): Promise<T> {
    for (;;) {
      // Writers are few, and a holder's write must not wait for the sessions of a burst of claims.
      const session = await this.take(this.cluster.settings.ttl, "claim", limit);
      try {
        return (await this.cluster.call<T>({ number: session.nextNumber(), ...request }, limit)).body;
      } catch (thrown) {
        const error = asCoordError(thrown);
        if (error.code !== "sessionExpired" || limit.signals.some((signal) => signal?.aborted)) throw error;
        session.end(error);  // an idle session may have ended unnoticed
        if (error.outcome !== "notApplied") throw error;
      } finally {
        this.put(session);
      }
    }
  }

  async #revoke(session: Session): Promise<void> {
    this.forget(session);
    const lane = this.#withdrawn.has(session) ? "release" : "session";
    try {
      await this.cluster.call({ method: "DELETE", path: `sessions/${session.id}`, lane }, inBackground(REVOKE_MS_MAX));
    } catch (error) {
      if (this.cluster.mayPass(error)) return;
    }
    this.#withdrawn.delete(session);
  }

  // In rounds: Node cannot exit while a socket connects, so a finished program needs the pauses between them.
  async #retryWithdrawals(): Promise<void> {
    for (this.#retrying = true; this.#withdrawn.size > 0 && !this.closing.aborted;) {
      await pause(inBackground(RETRY_PAUSE_MS));
      // During an outage only one is tried, because each attempt costs a handshake.
      const [first] = this.#withdrawn;
      if (first) await this.#revoke(first);
      if (first && this.#withdrawn.has(first)) continue;
      await Promise.all([...this.#withdrawn].map((session) => this.#revoke(session)));
    }
    this.#retrying = false;
  }

  /** Keeps the deadlines independently of any request, and starts the renewals. */
  #tick(): void {
    const at = now();
    const isUseful = (idle: Session) => idle.remaining(at) > 0 && performance.now() < idle.idleSince + idle.ttl;
    this.#idle = this.#idle.filter((session) => isUseful(session) || void this.#revoke(session));
    for (const renewer of this.#renewers) renewer.tick(at);
    this.#renewers = this.#renewers.filter((renewer) => !renewer.isEmpty);
    if (this.#renewers.length > 0 && at >= this.#spareAt) {
      this.#spareAt = at + SPARE_INTERVAL_MS * (1 + Math.random());
      this.cluster.transport.connectSpare();
      // With a long TTL, the reserved connection is closed between two renewals.
      const isUnused = this.#renewers.every((renewer) => renewer.isIdle);
      if (isUnused && this.#open.values().some(({ grant }) => grant)) this.cluster.transport.connectSpare(0);
    }
    if (this.#open.size === 0) {
      this.#stopTicking?.();
      this.#stopTicking = undefined;
    }
  }
}
