// The loop of `lead`. The rules are in client/docs/services.md.

import { Claim } from "./claim";
import { describe, hasCode, invalid, LockLostError, SESSION_ENDED, TRANSIENT } from "./errors";
import type { Holds, Settled, Work } from "./hold";
import type { Sessions } from "./sessions";
import { milliseconds } from "./settings";
import { pause, RETRY_PAUSE_MS, throwIfAborted, within } from "./timing";
import type { LeadOptions, Lock } from "./types";

const TEMPORARY = [...TRANSIENT, ...SESSION_ENDED, "lockCancelled", "storageFull", "compacted"];
const LOG_INTERVAL_MS = 10_000;
/** Work that has run for this long has recovered, and an error that has recurred for this long persists. */
const STEADY_MS = 10_000;
const RELAPSE_GAP_MS_MAX = 60_000;
const BACKOFF_MS_MAX = 30_000;

export class Candidate {
  /** It has led, so the client's settings are right. */
  #accepted = false;
  #loggedAt = -Infinity;
  #backoff = RETRY_PAUSE_MS;

  constructor(private readonly sessions: Sessions, private readonly holds: Holds, private readonly name: string,
    private readonly options: LeadOptions) {}

  async lead(value: string, work: Work<Lock, unknown>): Promise<void> {
    const { onError, ...terms } = this.options, { signal } = terms, { closing } = this.sessions;
    if ("wait" in terms) throw invalid("lead takes no wait: it lasts until its signal is aborted");
    while (!signal?.aborted) {
      throwIfAborted([closing]);
      let settled = undefined as Settled<unknown> | undefined;
      try {
        const claim = new Claim(this.sessions, "election", this.name, { ...terms, value });
        await this.holds.hold(claim, async (leadership) => settled = await this.#term(leadership, work));
      } catch (error) {
        // Of holds that are lost together, a nested one may fail the work before this loss is known.
        if (error instanceof LockLostError && settled && "error" in settled && isInterruption(settled.error)) {
          settled = undefined;
        }
        if (error instanceof LockLostError || this.#isTemporary(error)) await this.#pauseAfter(error, signal);
        else if (!signal?.aborted) throw error;
      }
      if (!settled) continue;
      if (!("error" in settled)) return;
      if (!onError || signal?.aborted) throw settled.error;
      await onError(settled.error);
      await pause(within(this.#backoff, signal, closing));
      this.#backoff = Math.min(2 * this.#backoff, BACKOFF_MS_MAX);
    }
  }

  /** Runs the work during one leadership. Returns nothing if the work has only followed its signal. */
  async #term(leadership: Lock, work: Work<Lock, unknown>): Promise<Settled<unknown> | undefined> {
    const { signal, onError, ttl = this.sessions.cluster.settings.ttl } = this.options;
    this.#accepted = true;
    for (let relapses = 0, since = 0; !leadership.signal.aborted;) {
      const began = performance.now();
      try {
        const value = await work(leadership);
        return leadership.signal.aborted ? undefined : { value };
      } catch (error) {
        if (leadership.signal.aborted) {
          if (isInterruption(error) || error === signal?.reason) return;
          if (signal?.aborted) return { error };  // as of a last save
          return void this.holds.log(`the work for "${this.name}" has failed after its signal: ${describe(error)}`);
        }
        const at = performance.now();
        if (at - began >= STEADY_MS) this.#backoff = RETRY_PAUSE_MS;
        if (relapses === 0 || at - began > RELAPSE_GAP_MS_MAX) [relapses, since] = [0, at];
        const outage = hasCode(error, ...TRANSIENT) ? milliseconds("ttl", ttl) : 0;
        const persists = ++relapses >= 3 && at - since >= Math.max(STEADY_MS, outage);
        if (!this.#isTemporary(error) || (persists && onError)) return { error };
        await this.#pauseAfter(error, leadership.signal);
      }
    }
  }

  #isTemporary(error: unknown): boolean {
    return hasCode(error, ...TEMPORARY) || (this.#accepted && this.sessions.cluster.mayPass(error));
  }

  async #pauseAfter(error: unknown, signal?: AbortSignal): Promise<void> {
    if (signal?.aborted || this.sessions.closing.aborted) return;
    if (performance.now() >= this.#loggedAt + LOG_INTERVAL_MS) {
      this.#loggedAt = performance.now();
      this.holds.log(`${describe(error)}; retrying for the election "${this.name}"`);
    }
    await pause(within(RETRY_PAUSE_MS * (1 + Math.random() / 4), signal));
  }
}

function isInterruption(error: unknown): boolean {
  return error instanceof LockLostError || hasCode(error, "cancelled") || (error as Error)?.name === "AbortError";
}
