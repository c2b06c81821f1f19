// A granted claim: its work, its loss, and its release.

import { type Claim, GRACE_MS } from "./claim";
import { asCoordError, asLoss, CoordError, hasCode, ignore, LockLostError, VERDICTS } from "./errors";
import type { Grant, Session } from "./sessions";
import { bounded, onAbort, throwIfAborted, TIMER_MS_MAX, within } from "./timing";
import type { Lock } from "./types";

export type Work<L, T> = (held: L) => T | PromiseLike<T>;
export type Log = (message: string) => void;
/** How a work has settled. It may throw anything, also `undefined`. */
export type Settled<T> = { value: T } | { error: unknown };

/**
 * By the signal of each work, of any client: a function that reads the clock, and returns the loss of that work's hold
 * or of one around it. A hold is nested in the one whose signal its call was given.
 */
const losses = new WeakMap<AbortSignal, () => LockLostError | undefined>();

/** The holds of one client. */
export class Holds {
  /** The sessions of running work, by their guards. */
  readonly #working = new Map<string, Session>();

  constructor(readonly log: Log) {}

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
    stop = new AbortController()): Promise<Settled<T>> {
    const { sessions, name } = claim, subject = `the ${claim.kind} "${name}"`;
    const grant: Grant = { kind: claim.kind === "election" ? "election" : "lock", name, token, confirmed: token };
    let loss: LockLostError | undefined, settled: Settled<T>;
    losses.set(stop.signal, () => {
      session.remaining();
      return loss ?? lossBehind(claim.signal);
    });
    const lock = lockOf(session, grant, stop.signal);
    // Work that waits only for its signal is not a finished program.
    let timer = setInterval(ignore, TIMER_MS_MAX);
    session.grant = grant;
    this.#working.set(lock.guard, session);
    const subscriptions = [
      onAbort([session.signal], ({ code, message }) => {
        stop.abort(loss = new LockLostError(code, `${subject} was lost: ${message}`));
      }),
      onAbort([claim.signal], (error) => stop.abort(error)),
      onAbort([stop.signal], () => {
        clearInterval(timer);
        timer = setInterval(() => this.log(`the work for ${subject} has not settled after its signal`), 30_000).unref();
      }),
    ];
    try {
      throwIfAborted([lock.signal]);
      settled = { value: await work(lock) };
    } catch (error) {
      settled = { error };
    }
    const anyLoss = lossBehind(stop.signal);
    subscriptions.forEach((unsubscribe) => unsubscribe());
    clearInterval(timer);
    this.#working.delete(lock.guard);
    session.grant = undefined;
    stop.abort(new CoordError("cancelled", `the work for ${subject} has ended`));
    // After the loss of an outer hold, the work may have stopped halfway. This hold is intact, and is released.
    if (!loss) return anyLoss ? { error: lossOf(anyLoss, settled) } : settled;
    // Closing the session would skip the delay.
    if (claim.delay > 0) sessions.forget(session);
    else await bounded(sessions.withdraw(session), within(GRACE_MS)).catch(ignore);
    throw lossOf(loss, settled);
  }

  /** Reports to a holder that the cluster has refused its guard. */
  refuse(guard: string, error: CoordError): void {
    this.#working.get(guard)?.end(error);
  }
}

/** A signal that combines several, as from `AbortSignal.any`, shows a loss only by its reason. */
function lossBehind(signal?: AbortSignal): LockLostError | undefined {
  return signal && (losses.get(signal)?.() ?? (signal.reason instanceof LockLostError ? signal.reason : undefined));
}

function lossOf(error: CoordError, settled: Settled<unknown>): LockLostError {
  return asLoss(error, "error" in settled ? settled.error : undefined);
}

function lockOf(session: Session, grant: Grant, signal: AbortSignal): Lock {
  const { kind, name, token } = grant, isHeld = () => session.grant === grant && !lossBehind(signal);
  return {
    name, token, guard: `${kind}:${name}:${token}`,
    get held() {
      return isHeld();
    },
    get signal() {
      isHeld();  // aborts the signal after a pause
      return signal;
    },
  };
}
