// One grant of a shard to a worker: its work, that work's failures, and the marks that show them in the group.

import { AsyncLocalStorage } from "node:async_hooks";
import { StringDecoder } from "node:string_decoder";
import { CoordError, describe, ignore } from "./errors";
import type { Worker } from "./join";
import { isInterruption, Runs, STEADY_MS } from "./loop";
import { bounded, pause, within } from "./timing";
import type { Shard } from "./types";

/** For how long a grant may wait for the work of the shard's last grant, which was broken. */
const HUNG_AFTER_MS = 10_000;
const REASON_BYTES_MAX = 256;

export class OwnedShard {
  readonly subject: string;
  /** Resolves when its work, and that of all earlier grants, has ended. */
  readonly done: Promise<void>;
  /** Until its loss or its release. */
  isOwned = true;
  readonly #stop = new AbortController();
  readonly #broken = new AbortController();
  /** Runs the error handler without the shard's guard, so that a loss fails no report. */
  readonly #outside = AsyncLocalStorage.snapshot();
  /** Removes the mark of a failure. */
  #recovery?: NodeJS.Timeout;

  constructor(private readonly worker: Worker, readonly number: number, readonly token: bigint, previous?: OwnedShard) {
    this.subject = `shard ${number} of ${worker.loop.subject}`;
    this.done = this.#own(previous?.done);
  }

  stop(why: string): void {
    if (!this.#stop.signal.aborted) this.#stop.abort(new CoordError("cancelled", `${this.subject} must stop: ${why}`));
  }

  lose(): void {
    if (!this.isOwned) return;
    this.isOwned = false;
    this.#broken.abort(new CoordError("lockNotHeld", "it was broken, or its session has ended"));
    this.stop("it is lost");
  }

  async #own(previous?: Promise<void>): Promise<void> {
    const { worker, number, token, subject } = this, { session, name } = worker, stop = this.#stop;
    // This always yields, so a grant that arrives as wanted is stopped before its work starts.
    await (previous && this.#awaitPrevious(previous));
    // After an outage, work must not start with a shard that is about to be lost.
    while (!stop.signal.aborted && session.remaining() < session.ttl / 3) await pause(within(100, stop.signal));
    const guard = `shard:${name}:${number}:${token}`, { signal, guard: optOut } = worker.options;
    const tenure = { subject, session, guard, impliesGuard: !optOut, stop, broken: this.#broken, signal };
    await worker.holds.supervise(tenure, async (hold) => {
      await this.#run(Object.assign(hold, { name, number, token, guard })).catch((error) => worker.fail(error));
      await pause(within(Infinity, stop.signal));
    });
    clearTimeout(this.#recovery);
    this.isOwned = false;
    // After a break too, because the next owner waits for it. A lost session sends no release.
    worker.release(this);
    await previous;
  }

  async #awaitPrevious(previous: Promise<void>): Promise<void> {
    const { worker } = this, { signal } = this.#stop;
    const waitFor = (ms: number) => bounded(previous.then(() => true), within(ms, signal)).catch(ignore);
    if (await waitFor(HUNG_AFTER_MS) || signal.aborted) return;
    if (worker.options.onError) worker.mark(this, "hung", "the work of its last grant has not ended");
    else {
      worker.loop.log(`the work for ${this.subject} does not settle; the worker leaves until all its work has`);
      worker.leave();
    }
    if (await waitFor(Infinity) && worker.options.onError) worker.mark(this, "none");
  }

  /** Runs the work, and with a handler again after each failure. It rejects with what ends the loop. */
  async #run(shard: Shard): Promise<void> {
    const { worker } = this, { loop, work, options } = worker, { onError, signal } = options;
    const runs = new Runs(loop, work, options, this.subject);
    for (let settled; (settled = await runs.run(shard)) && "error" in settled;) {
      // Of holds that are lost together, a nested one may fail the work before this loss is known.
      if (isInterruption(settled.error)) await worker.verify().catch(ignore);
      if (isInterruption(settled.error) && !shard.held) return;
      if (!onError || signal?.aborted) throw settled.error;
      clearTimeout(this.#recovery);
      // The decoder drops a character that is cut short.
      const reason = new StringDecoder().write(Buffer.from(describe(settled.error)).subarray(0, REASON_BYTES_MAX));
      worker.mark(this, "failing", reason);
      await this.#outside(onError, settled.error, shard);
      const ms = runs.nextPause();
      this.#recovery = setTimeout(() => worker.mark(this, "none"), ms + STEADY_MS);
      await pause(within(ms, shard.signal));
    }
  }
}
