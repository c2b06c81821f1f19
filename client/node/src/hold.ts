// A granted claim, a shard or a lease: its work, its loss, and its release.

import { AsyncLocalStorage } from "node:async_hooks";
import { type Claim, GRACE_MS } from "./claim";
import { asCoordError, asLoss, CoordError, hasCode, ignore, invalid, LockLostError, VERDICTS } from "./errors";
import type { Session, Sessions } from "./sessions";
import { milliseconds, TTL_MS_MIN } from "./settings";
import { bounded, onAbort, throwIfAborted, TIMER_MS_MAX, within } from "./timing";
import type { Hold, Lease, LeaseOptions, Lock } from "./types";

export type Work<L, T> = (held: L) => T | PromiseLike<T>;
export type Log = (message: string) => void;
/** How a work has settled. It may throw anything, also `undefined`. */
export type Settled<T> = { value: T } | { error: unknown };

/**
 * By the signal of each work, of any client: a function that reads the clock, and returns the loss of that work's hold
 * or of one around it. A hold is nested in the one whose signal its call was given.
 */
const losses = new WeakMap<AbortSignal, () => LockLostError | undefined>();

/** What a work relies on. */
interface Tenure {
  subject: string;
  session: Session;
  /** The caller's. */
  signal?: AbortSignal;
  /** The work's. */
  stop?: AbortController;
  guard?: string;
  /** Whether the work's writes take the guard by default. */
  impliesGuard?: boolean;
  /** Aborted with a CoordError when a shard is lost alone. Any other hold is lost with its session. */
  broken?: AbortController;
}

/** A guard that a work passes on to all that it starts. It ends with the work, because a pool may outlive that. */
interface Implied {
  guard: string;
  /** The work's. */
  signal: AbortSignal;
  /** Those in flight that have taken the guard. Unset when the work has settled. */
  writes?: Set<Promise<unknown>>;
}

/** The holds of one client. */
export class Holds {
  /** Those of running work, by their guards. */
  readonly #working = new Map<string, Tenure>();
  /** Outermost first. Only guards are inherited: a lock in a request of a leader's server is not nested. */
  readonly #implied = new AsyncLocalStorage<Implied[]>();

  constructor(readonly sessions: Sessions, readonly log: Log) {}

  /** Waits for the claim, runs the work, and releases the claim. */
  async hold<T>(claim: Claim, work: Work<Lock, T>): Promise<T> {
    const { session, token } = await claim.acquire(), { sessions, kind, name } = claim;
    const settled = await this.run(claim, session, token, work);
    try {
      await sessions.cluster.call({
        method: "DELETE", path: `${kind}s/`, query: { name, session: session.id, token },
        number: session.nextNumber(), lane: "release",
      }, within(sessions.cluster.settings.timeout, sessions.closing));
      sessions.put(session);
    } catch (thrown) {
      // The work has ended in time, so a release that must be retried does not fail the call.
      void sessions.withdraw(session);
      const error = asCoordError(thrown);
      if (error.outcome === "notApplied" && hasCode(error, ...VERDICTS, "sessionExpired")) throw lossOf(error, settled);
    }
    if ("error" in settled) throw settled.error;
    return settled.value;
  }

  /** Runs the work to its end. After a loss it disposes of the session and throws; otherwise the caller releases. */
  async run<T>(claim: Claim, session: Session, token: bigint, work: Work<Lock, T>,
    stop?: AbortController): Promise<Settled<T>> {
    const { name, signal, impliesGuard } = claim, kind = claim.kind === "election" ? "election" : "lock";
    const guard = `${kind}:${name}:${token}`, subject = `the ${claim.kind} "${name}"`;
    this.sessions.rely(session, { kind, name, token, confirmed: token });
    const { settled, loss } = await this.supervise({ subject, session, signal, stop, guard, impliesGuard },
      (hold) => work(Object.assign(hold, { name, token, guard })));
    session.grant = undefined;
    if (!loss) return settled;
    if (session.mustExpire(claim.delay)) this.sessions.forget(session);
    else await bounded(this.sessions.withdraw(session), within(GRACE_MS)).catch(ignore);
    throw lossOf(loss, settled);
  }

  /** Runs the work with a session of its own as the lease, and closes that afterwards. */
  async lease<T>(work: Work<Lease, T>, { signal, ttl, ...rest }: LeaseOptions): Promise<T> {
    const { sessions } = this, { settings } = sessions.cluster, [unknown] = Object.keys(rest);
    if (unknown) throw invalid(`lease has no option "${unknown}"`);
    const session = await sessions.take(milliseconds("ttl", ttl ?? settings.ttl, TTL_MS_MIN), "session",
      within(settings.timeout, signal, sessions.closing));
    sessions.rely(session, { kind: "lease" });
    const { settled, loss } = await this.supervise({ subject: `the lease ${session.id}`, session, signal },
      (hold) => work(Object.assign(hold, { id: session.id })));
    await bounded(sessions.withdraw(session), within(loss ? GRACE_MS : settings.timeout)).catch(ignore);
    if (loss) throw lossOf(loss, settled);
    if ("error" in settled) throw settled.error;
    return settled.value;
  }

  /** Runs the work to its end, and aborts its signal at a loss. Afterwards it waits for the work's guarded writes. */
  async supervise<T>(tenure: Tenure, work: Work<Hold, T>): Promise<{ settled: Settled<T>; loss?: LockLostError }> {
    const { subject, session, signal, guard = "", broken, stop = new AbortController() } = tenure;
    let loss: LockLostError | undefined, settled: Settled<T>, isOver = false;
    // It follows `stop`, but under the work's guard: a listener runs in the context that aborts its signal.
    const own = new AbortController(), writes = new Set<Promise<unknown>>();
    const implied: Implied = { guard, signal: own.signal, writes: tenure.impliesGuard ? writes : undefined };
    const scope = [...this.#implied.getStore() ?? [], implied].filter((each) => each.writes);
    const abortWork = () => this.#implied.run(scope, () => own.abort(stop.signal.reason));
    losses.set(own.signal, () => {
      session.remaining();
      return loss ?? lossBehind(signal);
    });
    const hold = holdOf(own.signal, () => !isOver && !lossBehind(own.signal));
    // Work that waits only for its signal is not a finished program.
    let timer = setInterval(ignore, TIMER_MS_MAX);
    if (guard) this.#working.set(guard, tenure);
    const subscriptions = [
      onAbort([session.signal, broken?.signal], ({ code, message }) => {
        stop.abort(loss ??= new LockLostError(code, `${subject} was lost: ${message}`));
      }),
      onAbort([signal], (error) => stop.abort(error)),
      onAbort([stop.signal], () => {
        clearInterval(timer);
        timer = setInterval(() => this.log(`the work for ${subject} has not settled after its signal`), 30_000).unref();
        abortWork();
      }),
    ];
    try {
      throwIfAborted([hold.signal]);
      settled = { value: await this.#implied.run(scope, work, hold) };
    } catch (error) {
      settled = { error };
    }
    const anyLoss = lossBehind(own.signal);
    [isOver, implied.writes] = [true, undefined];
    stop.abort(new CoordError("cancelled", `the work for ${subject} has ended`));
    clearInterval(timer);
    // The release would overtake the writes that the work has not awaited, and their guard would fail them.
    if (!anyLoss && writes.size > 0) {
      await bounded(Promise.allSettled(writes), within(Infinity, session.signal, broken?.signal)).catch(ignore);
    }
    subscriptions.forEach((unsubscribe) => unsubscribe());
    this.#working.delete(guard);
    // After the loss of an outer hold, the work may have stopped halfway. This hold is intact, and is released.
    return { settled: anyLoss && !loss ? { error: lossOf(anyLoss, settled) } : settled, loss };
  }

  /** Sends a write with the guard that the caller has inherited, if any. */
  async withImpliedGuard<T>(send: (guard?: string) => Promise<T>): Promise<T> {
    const { guard, signal, writes } = this.#implied.getStore()?.findLast((each) => each.writes) ?? {};
    // A write has only one guard, so the cluster would not notice the loss of an outer hold.
    const loss = lossBehind(signal);
    if (loss) throw new LockLostError("staleToken", loss.message);
    const sent = send(guard);
    writes?.add(sent);
    return sent.finally(() => writes?.delete(sent));
  }

  /** Reports to a holder that the cluster has refused its guard. */
  refuse(guard: string, error: CoordError): void {
    const tenure = this.#working.get(guard);
    if (tenure?.broken) tenure.broken.abort(error);
    else tenure?.session.revoke(error);
  }
}

/** A signal that combines several, as from `AbortSignal.any`, shows a loss only by its reason. */
function lossBehind(signal?: AbortSignal): LockLostError | undefined {
  return signal && (losses.get(signal)?.() ?? (signal.reason instanceof LockLostError ? signal.reason : undefined));
}

function lossOf(error: CoordError, settled: Settled<unknown>): LockLostError {
  return asLoss(error, "error" in settled ? settled.error : undefined);
}

function holdOf(signal: AbortSignal, isHeld: () => boolean): Hold {
  return {
    get held() {
      return isHeld();
    },
    get signal() {
      isHeld();  // aborts the signal after a pause
      return signal;
    },
  };
}
