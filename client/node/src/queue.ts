// A limit on the calls in flight. The others wait in the order of their arrival, for as long as they can be in time.

import { ignore, timeout } from "./errors";
import { bounded, type Limit } from "./timing";

/** One stall delays all calls in flight, and must not make the calls behind them look hopeless. */
const GROWTH_PER_CALL = 1.02;

export class Queue {
  readonly #waiting = new Set<() => void>();
  /** How long a call now takes. It rises slowly and falls fast, because too high a figure fails calls needlessly. */
  #callMs = 1;

  constructor(private free: number) {}

  /** Waits for a place, and returns the function that gives it up. */
  async enter(limit: Limit): Promise<() => void> {
    if (this.free > 0) this.free--;
    else await this.#wait(limit);
    const began = performance.now();
    return () => {
      this.#callMs = Math.min(this.#callMs * GROWTH_PER_CALL, (this.#callMs + performance.now() - began) / 2);
      this.#passOn();
    };
  }

  async #wait(limit: Limit): Promise<void> {
    let admit: () => void = ignore;
    try {
      await bounded(new Promise<void>((resolve) => this.#waiting.add(admit = resolve)), limit);
      if (performance.now() + this.#callMs > limit.deadline) throw timeout();
    } catch (error) {
      // A call that has left the queue has a place, even if its limit came first.
      if (!this.#waiting.delete(admit)) this.#passOn();
      throw error;
    }
  }

  #passOn(): void {
    const [next] = this.#waiting;
    if (next && this.#waiting.delete(next)) next();
    else this.free++;
  }
}
