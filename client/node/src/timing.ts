// The clock, cancellation and bounded waits.

import os from "node:os";
import { cancellation, type CoordError, ignore, invalid, timeout } from "./errors";

/** How long a member may be silent before a call begins its next attempt. */
export const PATIENCE_MS = 1000;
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

/** What ends a loop or a stream, which has no deadline. */
export type Scope = Omit<Limit, "deadline">;

export function limitOf(ms: number, scope: Scope): Limit {
  return { ...within(ms, ...scope.signals), ...scope };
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
      if (left <= 0) return reject(timeout());
      timer = setTimeout(check, Math.min(Math.ceil(left), TIMER_MS_MAX));
      if (limit.background) timer.unref();
    };
    check();
  }).finally(() => {
    clearTimeout(timer);
    unsubscribe();
  });
}

/**
 * Repeats the action in the background, until the returned function is called. The sockets are read between two calls.
 *
 * Work that blocks the loop and then yields by `setImmediate` blocks it again before any timer fires. So the action
 * runs in an immediate that is always queued first, and the timer only wakes the loop.
 */
export function every(ms: number, action: () => void): () => void {
  // Bun's loop does not sleep while an immediate is queued.
  const standBy = () => process.versions.bun ? undefined : setImmediate(check).unref();
  let dueAt = performance.now() + ms, immediate = standBy();
  const timer = setInterval(() => {
    dueAt = 0;
    (immediate ??= setImmediate(check)).ref();
  }, ms).unref();
  function check(): void {
    immediate = standBy();
    if (performance.now() < dueAt) return;
    dueAt = performance.now() + ms;
    action();
  }
  return () => {
    clearInterval(timer);
    clearImmediate(immediate);
  };
}

/** Resolves at the limit. */
export function pause(limit: Limit): Promise<void> {
  return bounded(new Promise<void>(ignore), limit).catch(ignore);
}

/** A timer that keeps neither the process nor its owner alive, so a client that was never closed can be collected. */
export class WeakTimer {
  #action: () => void = ignore;
  #timer?: NodeJS.Timeout;

  /** Replaces the action that is pending. */
  start(ms: number, action: () => void): void {
    clearTimeout(this.#timer);
    this.#action = action;
    this.#timer = setTimeout(WeakTimer.#fire, ms, new WeakRef(this)).unref();
  }

  static #fire(this: void, reference: WeakRef<WeakTimer>): void {
    const timer = reference.deref();
    if (timer) timer.#action();
  }
}

/** Wakes the tasks that wait for news. */
export class Bell {
  #next?: AbortController;

  /** Aborted at the next ring. */
  get signal(): AbortSignal {
    return (this.#next ??= new AbortController()).signal;
  }

  ring(): void {
    this.#next?.abort();
    this.#next = undefined;
  }
}
