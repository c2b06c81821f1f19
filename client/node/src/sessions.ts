// Sessions: their deadlines, renewals and pool.
//
// A session serves one user at a time: a write, or a claim from its request to its release. The cluster would take
// a second claim of the same session for a retry, and grant both. Closing a session removes what a failed call left.

import { hostname } from "node:os";
import { type Cluster, REQUESTS_MAX } from "./cluster";
import { asCoordError, CoordError, except, hasCode, ignore, SESSION_ENDED, withOutcome } from "./errors";
import { bounded, inBackground, type Limit, now, pause, RETRY_PAUSE_MS, Semaphore } from "./timing";
import type { Request } from "./transport";
import type { WireInteger } from "./wire";

const TICK_MS = 100;
const BATCH_SESSIONS_MAX = 64;
const REVOKE_MS_MAX = 5000;
const SPARE_INTERVAL_MS = 4000;
/** In TTLs after a renewal was sent. The rest allows for the tick, and for clocks that are being slewed. */
const VALID = 5 / 6;
/** In TTLs. A break must be noticed within a quarter. */
const RENEW_AFTER = 1 / 6;

interface Renewal { id: string; lost?: boolean; lost_at?: WireInteger }
/** What a session holds. `confirmed` is the revision at which it was last seen held. */
export interface Grant { kind: "lock" | "election"; name: string; token: bigint; confirmed: bigint }

export class Session {
  /** Set while work may rely on the session. */
  grant?: Grant;
  /** When the next renewal is due, by `now()`. Infinite while one is under way. */
  renewAt = 0;
  renewalFailure?: CoordError;
  /** By `performance.now()`. */
  idleSince = 0;
  #validUntil = 0;
  #writes = 0;
  readonly #ended = new AbortController();
  /** Aborted with a CoordError when the session can no longer be relied on. */
  readonly signal: AbortSignal = this.#ended.signal;

  constructor(readonly id: string, readonly requestedTtl: number, readonly ttl: number) {}

  /** A number cancels any earlier write of the session that is still under way. */
  nextNumber(): string {
    return `${this.id}/${++this.#writes}`;
  }

  extend(sent: number): void {
    this.#validUntil = sent + VALID * this.ttl;
    this.renewAt = sent + RENEW_AFTER * this.ttl;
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
}

export class Sessions {
  readonly #open = new Set<Session>();
  /** The most recently used last. */
  #idle: Session[] = [];
  /** Sessions that may have a claim, and that the cluster has not yet closed. */
  readonly #withdrawn = new Set<Session>();
  readonly #writers = new Semaphore(REQUESTS_MAX);
  #ticker?: NodeJS.Timeout;
  #spareAt = 0;
  #retrying = false;

  constructor(readonly cluster: Cluster, readonly closing: AbortSignal) {}

  /** Returns an idle or a new session, which must go to `put`, `withdraw` or `forget`. */
  async take(ttl: number, limit: Limit): Promise<Session> {
    for (let index = this.#idle.length - 1; index >= 0; index--) {
      const session = this.#idle[index]!;
      if (session.requestedTtl === ttl && !session.signal.aborted) return this.#idle.splice(index, 1)[0]!;
    }
    // If a response is lost, its session expires unused.
    const query = { ttl, name: this.cluster.settings.name, host: hostname(), pid: process.pid };
    const { body, sent } = await this.cluster
      .call<{ id: string; ttl_ms: number }>({ method: "POST", path: "sessions", query, urgent: true }, limit)
      .catch((error) => Promise.reject(withOutcome(asCoordError(error), "notApplied")));
    const session = new Session(body.id, ttl, body.ttl_ms);
    session.extend(sent);
    this.#open.add(session);
    this.#ticker ??= setInterval(() => this.#tick(), TICK_MS).unref();
    return session;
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
  write<T>(request: Request, limit: Limit): Promise<T> {
    return this.#writers.run(limit, async () => {
      for (;;) {
        const session = await this.take(this.cluster.settings.ttl, limit);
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
    });
  }

  async close(limit: Limit): Promise<void> {
    clearInterval(this.#ticker);
    // Closing a holder's session would pass its lock on while the work may still run.
    for (const session of this.#open) if (session.grant) this.forget(session);
    const revocations = [...this.#open, ...this.#withdrawn].map((session) => this.#revoke(session));
    await bounded(Promise.all(revocations), limit).catch(ignore);
  }

  async #revoke(session: Session): Promise<void> {
    this.forget(session);
    try {
      await this.cluster.call({ method: "DELETE", path: `sessions/${session.id}`, urgent: true },
        inBackground(REVOKE_MS_MAX));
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
    const live = [...this.#open].filter((session) => session.remaining(at) > 0);
    if (live.some((session) => session.renewAt <= at)) {
      // Sessions that are nearly due go along, and so are due together from then on.
      const due = live.filter((session) => session.renewAt <= at + RENEW_AFTER * session.ttl / 2);
      while (due.length > 0) void this.#renewBatch(due.splice(0, BATCH_SESSIONS_MAX));
    }
    if (live.length > 0 && at >= this.#spareAt) {
      this.#spareAt = at + SPARE_INTERVAL_MS * (1 + Math.random());
      this.cluster.transport.connectSpare();
    }
    if (this.#open.size === 0) {
      clearInterval(this.#ticker);
      this.#ticker = undefined;
    }
  }

  async #renewBatch(batch: Session[]): Promise<void> {
    for (const session of batch) session.renewAt = Infinity;
    const ids = batch.map(({ id }) => id).join(), ttl = Math.min(...batch.map((session) => session.ttl));
    const shared = batch.length === 1 ? undefined
      : this.#sustain<{ renewed: Renewal[] }>(ttl, { method: "POST", path: "renew", query: { ids } })
        .catch(except("unsupported", "unknownRoute", "permissionDenied"));  // as from a proxy that lacks the route
    await Promise.all(batch.map(async (session) => {
      try {
        const response = await shared, body = response?.body.renewed.find(({ id }) => id === session.id);
        await this.#renew(session, response && body && { body, sent: response.sent });
      } catch (thrown) {
        // Only the cluster's verdict ends a session before its deadline.
        const error = session.renewalFailure = asCoordError(thrown);
        if (hasCode(error, ...SESSION_ENDED, "permissionDenied")) session.end(error);
        session.renewAt = now() + TICK_MS;
      }
    }));
  }

  /** A session that its batch has left out makes a request of its own, which gets the cause. */
  async #renew(session: Session, shared?: { body: Renewal; sent: number }): Promise<void> {
    const { grant, ttl, id } = session;
    const { body, sent } = shared ?? await this.#sustain<Renewal>(
      ttl, { method: "POST", path: `sessions/${id}/renew`, query: { since: grant?.confirmed } });
    // Renewals succeed after a break too, so this one counts only once the lock is known to be held.
    if (grant && (body.lost || BigInt(body.lost_at ?? 0) > grant.confirmed)) {
      const shown = await this.#sustain<{ holders: { token: WireInteger }[] }>(
        ttl, { method: "GET", path: `${grant.kind}s/`, query: { name: grant.name } },
      ).catch(except("lockNotFound", "noLeaderElected"));
      if (shown?.body.holders.some(({ token }) => BigInt(token) === grant.token)) grant.confirmed = shown.revision;
      else if (session.grant === grant) session.end(new CoordError("lockNotHeld", "it was broken"));
    }
    if (session.remaining() > 0) session.extend(sent);  // a late response must not revive the session
  }

  #sustain<T>(ttl: number, request: Request) {
    return this.cluster.call<T>({ ...request, urgent: true, sustains: ttl }, inBackground(ttl / 2));
  }
}
