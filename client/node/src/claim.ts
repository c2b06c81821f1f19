// The wait for a lock, a leadership or a job's attempt, through outages and the loss of sessions.

import { withoutOptOut } from "./arguments";
import { asCoordError, CoordError, hasCode, ignore, SESSION_ENDED, TRANSIENT, withOutcome } from "./errors";
import type { Grant, Session, Sessions } from "./sessions";
import { milliseconds, TTL_MS_MIN } from "./settings";
import { bounded, type Limit, PATIENCE_MS, pause, RETRY_PAUSE_MS, throwIfAborted, within } from "./timing";
import type { Request } from "./transport";
import type { WaitOptions } from "./types";
import { encodeJson, type Fields, textOf, type WireBytes, type WireInteger } from "./wire";

/** Short enough to notice a hung member. */
export const POLL_MS = 2000;
/** How long the end of a wait may take for its last response, and for its withdrawal. */
export const GRACE_MS = 500;

interface WireRun { id: WireBytes; key: string; outcome: string; attempts: number; no_retry: boolean }

export class Claim {
  /** A job's run, from the latest response. Its id keeps later requests with that run. */
  run?: WireRun;
  readonly wait: number;
  readonly delay: number;
  readonly signal?: AbortSignal;
  /** Whether the hold guards the writes of its work by default. */
  readonly impliesGuard: boolean;
  readonly #ttl: number;
  readonly #terms: Fields;
  readonly #began = performance.now();
  readonly #limit: Limit;
  /** A request may have reached the cluster. From then on the wait outlasts any outage. */
  #reached = false;
  #queued = false;

  constructor(readonly sessions: Sessions, readonly kind: Grant["kind"] | "job", readonly name: string,
    { signal, ttl, wait = Infinity, delay = 0, ...terms }: WaitOptions & Fields) {
    const { settings } = sessions.cluster;
    this.signal = signal;
    this.wait = milliseconds("wait", wait);
    this.delay = milliseconds("delay", delay);
    this.#ttl = milliseconds("ttl", ttl ?? settings.ttl, TTL_MS_MIN);
    this.#terms = { ...withoutOptOut(terms), name, delay: this.delay || undefined };
    this.impliesGuard = !terms.guard && terms.mode !== "shared" && Number(terms.permits ?? 1) === 1;
    // Even the shortest wait leaves time to connect and to take a free lock.
    const ms = this.wait === 0 ? settings.timeout : Math.max(this.wait, PATIENCE_MS) + GRACE_MS;
    this.#limit = within(ms, signal, sessions.closing);
  }

  /** Fails with `runFailed` if a job's run may have no further attempt, also because it is done. */
  async acquire(): Promise<{ session: Session; token: bigint }> {
    for (;;) {
      let session: Session | undefined;
      try {
        throwIfAborted(this.#limit.signals);
        session = await this.sessions.take(this.#ttl, "session", this.#callLimit());
        const token = await this.#awaitGrant(session), signals = [...this.#limit.signals, session.signal];
        // After an outage, work must not start with a lock that is about to be lost.
        while (session.remaining() < session.ttl / 3) await bounded(pause(within(10)), { ...this.#limit, signals });
        throwIfAborted(signals);
        return { session, token };
      } catch (thrown) {
        const error = asCoordError(thrown), ended = hasCode(error, ...SESSION_ENDED);
        if (session && hasCode(error, "lockBusy", "runFailed") && !this.signal?.aborted) this.sessions.put(session);
        else if (session) await bounded(this.sessions.withdraw(session), within(GRACE_MS)).catch(ignore);
        throwIfAborted(this.#limit.signals);
        // Without a session, a wait whose login is refused has no place to keep.
        if (ended || ((session || error.code !== "unauthenticated") && await this.#outlasts(error))) continue;
        if (!this.#queued || !hasCode(error, ...TRANSIENT)) throw withOutcome(error, "notApplied");
        throw new CoordError("lockBusy", `"${this.name}" was not granted within the wait: ${error.message}`);
      }
    }
  }

  async #awaitGrant(session: Session): Promise<bigint> {
    for (let hasPlace = false; ;) {
      // A read costs the cluster no log entry.
      const reads: boolean = hasPlace && this.#left() > 0;
      const request: Request = reads ? this.#pollRequest(session) : this.#acquireRequest(session);
      try {
        const { body } = await this.sessions.cluster.call<{ token: WireInteger | null; run?: WireRun }>(
          request, this.#callLimit(session, request.wait));
        this.#reached = true;
        if (body.run) this.#noteRun(body.run);
        // A job's caller that has read its grant asks again, for the number of its attempt.
        if (body.token && !(reads && this.kind === "job")) return BigInt(body.token);
        this.#queued = true;
        hasPlace = !body.token;
      } catch (error) {
        this.#reached ||= !!request.inDoubt;
        hasPlace = false;
        throwIfAborted([...this.#limit.signals, session.signal]);
        // After a refused read, a write gets the cluster's verdict.
        if (!reads && !hasCode(error, "lockCancelled") && !await this.#outlasts(error)) throw error;
      }
    }
  }

  #noteRun(run: WireRun): void {
    this.run = run;
    if (run.outcome === "done" || (run.no_retry && ["failed", "lost"].includes(run.outcome))) {
      throw new CoordError("runFailed", `the run "${textOf(run.id)}" of the job "${this.name}" has the outcome ` +
        `${run.outcome}, and may have no second attempt`);
    }
  }

  /** It returns at once. The last one leaves the queue, unless the lock has just been granted. */
  #acquireRequest(session: Session): Request {
    const keepPlace = this.#left() > 0, wait = keepPlace || this.wait === 0 ? 0 : 1;
    return {
      method: "POST", path: `${this.kind}s/`, number: session.nextNumber(), lane: "claim",
      query: () => this.kind === "job" && !this.run ? { elapsed: performance.now() - this.#began } : {},
      body: encodeJson({ ...this.#terms, session: session.id, wait, keepPlace, resume: this.run?.id }),
    };
  }

  #pollRequest(session: Session): Request {
    return {
      method: "GET", path: this.kind === "election" ? "elections/" : "locks/", lane: "claim",
      query: { name: this.name, session: session.id }, wait: Math.max(Math.min(this.#left(), POLL_MS), 1),
    };
  }

  /** Returns whether to go on after a failure, and pauses if so. */
  async #outlasts(error: unknown): Promise<boolean> {
    // With settings that have worked, a timeout comes from an outage or from the client's own queue.
    this.#reached ||= hasCode(error, "deadlineExceeded") && !!this.sessions.cluster.transport.identity.id;
    // Before it has queued, `unsupported` is the cluster's verdict on the claim.
    const refused = !this.#queued && hasCode(error, "unsupported");
    if (!this.#reached || refused || this.#left() <= 0 || !this.sessions.cluster.mayPass(error)) return false;
    await pause(within(RETRY_PAUSE_MS, ...this.#limit.signals));
    return true;
  }

  #callLimit(session?: Session, wait = 0): Limit {
    const limit = within(this.sessions.cluster.settings.timeout + wait, ...this.#limit.signals, session?.signal);
    return { ...limit, deadline: Math.min(limit.deadline, this.#limit.deadline) };
  }

  #left(): number {
    return this.#began + this.wait - performance.now();
  }
}
