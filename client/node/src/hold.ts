// A granted claim, a shard or a lease: its work, its loss, and its release.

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
  /** Aborted with a CoordError when a shard is lost alone. Any other hold is lost with its session. */
  broken?: AbortController;
}

/** The holds of one client. */
export class Holds {
  /** Those of running work, by their guards. */
  readonly #working = new Map<string, Tenure>();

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
    const { name, signal } = claim, kind = claim.kind === "election" ? "election" : "lock";
    const guard = `${kind}:${name}:${token}`, subject = `the ${claim.kind} "${name}"`;
    session.grant = { kind, name, token, confirmed: token };
    const { settled, loss } = await this.supervise({ subject, session, signal, stop, guard },
      (hold) => work(Object.assign(hold, { name, token, guard })));
    session.grant = undefined;
    if (!loss) return settled;
    // Closing the session would skip the delay.
    if (claim.delay > 0) this.sessions.forget(session);
    else await bounded(this.sessions.withdraw(session), within(GRACE_MS)).catch(ignore);
    throw lossOf(loss, settled);
  }

  /** Runs the work with a session of its own as the lease, and closes that afterwards. */
  async lease<T>(work: Work<Lease, T>, { signal, ttl, ...rest }: LeaseOptions): Promise<T> {
    const { sessions } = this, { settings } = sessions.cluster, [unknown] = Object.keys(rest);
    if (unknown) throw invalid(`lease has no option "${unknown}"`);
    const session = await sessions.take(milliseconds("ttl", ttl ?? settings.ttl, TTL_MS_MIN), "session",
      within(settings.timeout, signal, sessions.closing));
    session.grant = { kind: "lease" };
    const { settled, loss } = await this.supervise({ subject: `the lease ${session.id}`, session, signal },
      (hold) => work(Object.assign(hold, { id: session.id })));
    await bounded(sessions.withdraw(session), within(loss ? GRACE_MS : settings.timeout)).catch(ignore);
    if (loss) throw lossOf(loss, settled);
    if ("error" in settled) throw settled.error;
    return settled.value;
  }

  /** Runs the work to its end, and aborts its signal at a loss. */
  async supervise<T>(tenure: Tenure, work: Work<Hold, T>): Promise<{ settled: Settled<T>; loss?: LockLostError }> {
    const { subject, session, signal, guard = "", broken, stop = new AbortController() } = tenure;
    let loss: LockLostError | undefined, settled: Settled<T>, isOver = false;
    losses.set(stop.signal, () => {
      session.remaining();
      return loss ?? lossBehind(signal);
    });
    const hold = holdOf(stop.signal, () => !isOver && !lossBehind(stop.signal));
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
      }),
    ];
    try {
      throwIfAborted([hold.signal]);
      settled = { value: await work(hold) };
    } catch (error) {
      settled = { error };
    }
    const anyLoss = lossBehind(stop.signal);
    subscriptions.forEach((unsubscribe) => unsubscribe());
    clearInterval(timer);
    this.#working.delete(guard);
    isOver = true;
    stop.abort(new CoordError("cancelled", `the work for ${subject} has ended`));
    // After the loss of an outer hold, the work may have stopped halfway. This hold is intact, and is released.
    return { settled: anyLoss && !loss ? { error: lossOf(anyLoss, settled) } : settled, loss };
  }

  /** Reports to a holder that the cluster has refused its guard. */
  refuse(guard: string, error: CoordError): void {
    const tenure = this.#working.get(guard);
    if (tenure?.broken) tenure.broken.abort(error);
    else tenure?.session.end(error);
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
