// Backoff for a refused certificate. A member may close the connection, so each retry could cost a handshake.

import type { Dialer } from "./dialer";
import type { CoordError } from "./errors";
import type { Address } from "./settings";
import { RETRY_PAUSE_MS } from "./timing";

const PAUSE_MS_MAX = 5000;

/** The times are by `performance.now()`. */
interface Refusal { error: CoordError; generation: number; since: number; until: number }

export class Refusals {
  /** For each address, because a member that lags may refuse what the others accept. */
  readonly #latest = new Map<Address, Refusal>();
  /** A certificate that has never worked ends each loop, so nothing repeats its refusal. */
  #hasWorked = false;

  constructor(private readonly dialer: Dialer) {}

  /** Repeats the address's refusal until the TLS files change. One request passes after each pause. */
  check(address: Address): void {
    const refusal = this.#latest.get(address), at = performance.now();
    if (!refusal) return;
    if (refusal.generation !== this.dialer.reload()) this.#latest.delete(address);
    else if (at < refusal.until) throw refusal.error;
    else refusal.until = at + Math.min(Math.max((at - refusal.since) / 4, RETRY_PAUSE_MS), PAUSE_MS_MAX);
  }

  accepted(address: Address): void {
    this.#hasWorked = true;
    this.#latest.delete(address);
  }

  refused(address: Address, error: CoordError, generation: number): void {
    if (!this.#hasWorked || this.#latest.has(address)) return;
    const since = performance.now();
    this.#latest.set(address, { error, generation, since, until: since + RETRY_PAUSE_MS });
  }
}
