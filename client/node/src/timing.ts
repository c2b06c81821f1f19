// The clock, cancellation and bounded waits.

import os from "node:os";
import { cancellation, CoordError, ignore, invalid } from "./errors";

export const RETRY_PAUSE_MS = 250;
/** Node fires a longer timer at once. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

let uptimeOffset = -Infinity;

/** Milliseconds on a monotonic clock that counts suspend. The uptime does, but is too coarse by itself. */
export function now(): number {
  const uptime = os.uptime() * 1000, precise = performance.now();
  uptimeOffset = Math.max(uptimeOffset, uptime - precise);
  return precise + uptimeOffset;
}

/** What ends a call. */
export interface Limit {
  /** By `performance.now()`. */
  deadline: number;
  signals: (AbortSignal | undefined)[];
  /** The call does not keep the process alive. No socket ever does, so only timers decide that. */
  background?: boolean;
}

export function within(ms: number, ...signals: Limit["signals"]): Limit {
  if (signals.some((signal) => signal && !signal.addEventListener)) throw invalid("signal must be an AbortSignal");
  return { deadline: performance.now() + ms, signals };
}

export function inBackground(ms: number, ...signals: Limit["signals"]): Limit {
  return { ...within(ms, ...signals), background: true };
}

export function isOver(limit: Limit): boolean {
  return performance.now() >= limit.deadline;
}

type Reaction = (error: CoordError) => void;
// One listener for each signal, because Node warns of the eleventh.
const reactions = new WeakMap<AbortSignal, Set<Reaction>>();

function dispatch(this: AbortSignal): void {
  for (const react of reactions.get(this) ?? []) react(cancellation(this));
}

/** Reacts to each signal that is or gets aborted, until the returned function is called. */
export function onAbort(signals: Limit["signals"], react: Reaction): () => void {
  const removals = signals.map((signal) => {
    if (!signal) return ignore;
    if (signal.aborted) react(cancellation(signal));
    const all = reactions.get(signal) ?? new Set();
    if (all.size === 0) signal.addEventListener("abort", dispatch);
    reactions.set(signal, all.add(react));
    return () => all.delete(react) && all.size === 0 && signal.removeEventListener("abort", dispatch);
  });
  return () => removals.forEach((remove) => remove());
}

export function throwIfAborted(signals: Limit["signals"]): void {
  for (const signal of signals) if (signal?.aborted) throw cancellation(signal);
}

/** Settles like the promise, unless the limit comes first. */
export function bounded<T>(promise: Promise<T>, limit: Limit): Promise<T> {
  let timer: NodeJS.Timeout | undefined, unsubscribe: () => void = ignore;
  return new Promise<T>((resolve, reject) => {
    promise.then(resolve, reject);
    unsubscribe = onAbort(limit.signals, reject);
    const check = () => {
      const left = limit.deadline - performance.now();
      if (left <= 0) return reject(new CoordError("deadlineExceeded", "the call timed out"));
      timer = setTimeout(check, Math.min(Math.ceil(left), TIMER_MS_MAX));
      if (limit.background) timer.unref();
    };
    check();
  }).finally(() => {
    clearTimeout(timer);
    unsubscribe();
  });
}

/** Resolves at the limit. */
export function pause(limit: Limit): Promise<void> {
  return bounded(new Promise<void>(ignore), limit).catch(ignore);
}

/** Limits concurrency, in the order of arrival. */
export class Semaphore {
  readonly #waiters = new Set<() => void>();

  constructor(private free: number) {}

  async run<T>(limit: Limit, task: () => Promise<T>): Promise<T> {
    let admit: () => void = ignore;
    try {
      if (this.free > 0) this.free--;
      else await bounded(new Promise<void>((resolve) => this.#waiters.add(admit = resolve)), limit);
      return await task();
    } finally {
      // A waiter that has left the set has a permit, even if its limit came first.
      if (!this.#waiters.delete(admit)) this.#release();
    }
  }

  #release(): void {
    const [next] = this.#waiters;
    if (next && this.#waiters.delete(next)) next();
    else this.free++;
  }
}
