// The attempts of one request, until it succeeds or fails for good. A silent attempt goes on beside the next one,
// and the first answer counts. Renewals have their own rule, in renewer.ts.

import { Attempt } from "./attempt";
import { asCoordError, CoordError, hasCode, HostRefusal, ignore, LOCAL, TRANSIENT, VERDICTS } from "./errors";
import type { Address } from "./settings";
import { bounded, isOver, type Limit, PATIENCE_MS } from "./timing";
import type { Request, Response, Transport } from "./transport";

const UPLOAD_BYTES_PER_MS = 256;
/** With more overdue requests than this, all repeat more slowly. Otherwise they would add to an overload. */
const CROWD = 16;
const OPEN_ATTEMPTS_MAX = 6;
/** How long the directory gets to find other addresses, after all have refused. */
const SEARCH_MS = 1500;

export class Call<T> {
  /** The oldest first. */
  readonly #open = new Set<Attempt<T>>();
  readonly #refusing = new Set<Address>();
  #allRefusedAt = Infinity;
  #hasEnded = false;
  #newest?: Attempt<T>;
  /** The latest failure that came as a response. */
  #response?: CoordError;
  #attempts = 0;
  #silences = 0;
  /** For the next attempt. */
  #timer?: NodeJS.Timeout;
  #resolve: (response: Response<T>) => void = ignore;
  #reject: (error: CoordError) => void = ignore;

  constructor(private readonly transport: Transport, private readonly request: Request,
    private readonly token: string, private readonly limit: Limit) {}

  async run(): Promise<Response<T>> {
    const answer = new Promise<Response<T>>((resolve, reject) => [this.#resolve, this.#reject] = [resolve, reject]);
    try {
      this.#launch();
      return await bounded(answer, this.limit);
    } finally {
      this.#hasEnded = true;
      if (this.#silences > 0) this.transport.overdue--;
      clearTimeout(this.#timer);
      for (const attempt of this.#open) this.#abandon(attempt);
    }
  }

  #launch(): void {
    const { transport, request, limit } = this, { identity } = transport;
    if (this.#hasEnded || isOver(limit)) return;
    // The login file may have brought other addresses since the call began.
    if (identity.needsChoice && !request.probe) {
      return void identity.awaitChoice(limit).then(() => this.#launch(), this.#reject);
    }
    if (this.#open.size === OPEN_ATTEMPTS_MAX) this.#abandon([...this.#open][0]!);
    const wait = request.wait && (this.#attempts === 0 ? request.wait : 1);
    const attempt = this.#newest = new Attempt<T>(transport, transport.addresses[0]!, request, this.token, wait);
    this.#attempts++;
    this.#open.add(attempt);
    attempt.result.then(
      (response) => this.#open.delete(attempt) && this.#onSuccess(attempt, response),
      (error) => this.#open.delete(attempt) && this.#onFailure(attempt, asCoordError(error)));
    this.#awaitSilence(attempt, (wait ?? 0) + this.#patience());
  }

  #onSuccess(attempt: Attempt<T>, response: Response<T>): void {
    this.transport.lastFailure = undefined;
    if (attempt !== this.#newest) this.transport.directory.moveTo(attempt.address);
    this.#resolve(response);
  }

  #onFailure(attempt: Attempt<T>, error: CoordError): void {
    const { transport, request } = this, { identity } = transport;
    // A proxy's page may show an outage, also at the first contact.
    if (isStrangers(error)) error = new CoordError("unreachable", error.message, error.outcome);
    const transient = hasCode(error, ...TRANSIENT);
    // Without its session this attempt had no effect. The member only cannot know of earlier ones.
    request.inDoubt ||= attempt.mayHaveLeft && error.outcome === "unknown" && error.code !== "sessionExpired";
    if (hasCode(error, ...VERDICTS)) {
      for (const other of this.#open) this.#abandon(other);
      request.inDoubt = false;
    }
    if (isLocal(error) ? this.#isLastRefusal(attempt.address) : !transient) return this.#reject(error);
    // A response explains a timeout better than an address that is down, whose error has a cause.
    const failure = transient ? error : new CoordError("unreachable", error.message);
    if (!error.cause) this.#response = failure;
    transport.lastFailure = error.code === "unreachable" ? this.#response ?? failure : failure;
    if (attempt !== this.#newest) return;
    transport.leave(attempt.address);
    if (error.code === "wrongCluster" && identity.isGone) return this.#reject(error);
    const backoff = Math.random() * Math.min(5 * 2 ** this.#attempts, 400);
    this.#schedule(Math.min(attempt.retryAfterMs, PATIENCE_MS) + backoff, () => this.#launch());
  }

  #isLastRefusal(address: Address): boolean {
    const { addresses, directory } = this.transport, at = performance.now();
    this.#refusing.add(address);
    directory.failed(address);
    if (!addresses.every((each) => this.#refusing.has(each))) return false;
    this.#allRefusedAt = Math.min(this.#allRefusedAt, at);
    return !directory.mayGrow || at >= this.#allRefusedAt + SEARCH_MS;
  }

  // After a blocked loop, timers fire before sockets are read. The second timer lets a response be read first.
  #awaitSilence(attempt: Attempt<T>, ms: number): void {
    this.#schedule(ms, () => this.#schedule(1, () => {
      const progressedAt = Math.max(...[...this.#open].map((each) => each.progressedAt));
      if (performance.now() < progressedAt + ms) return this.#awaitSilence(attempt, ms);
      if (this.#silences++ === 0) this.transport.overdue++;
      this.transport.suspect(attempt.address);
      this.#launch();
    }));
  }

  // A single address may be a balancer, which gives many attempts to a hung member. So the pace slows only late.
  #patience(): number {
    const { path, lane, body = "" } = this.request, { addresses, overdue } = this.transport;
    if (path === "login") return PATIENCE_MS * 3 ** Math.min(this.#silences, 3);  // each attempt costs a member a hash
    const first = lane && addresses.length === 1 ? PATIENCE_MS / 2 : PATIENCE_MS;
    const factor = Math.min(Math.max(this.#silences - (lane ? 8 : 2), 1), 3);
    return Math.ceil(first * Math.max(factor, overdue / CROWD) + body.length / UPLOAD_BYTES_PER_MS);
  }

  // An attempt that has only just begun may finish. Otherwise each call of a backlog would cost the next a handshake.
  #abandon(attempt: Attempt<T>): void {
    const { transport, request } = this, { wait = 0, stream } = request;
    this.#open.delete(attempt);
    if (attempt.withdraw()) request.inDoubt = true;
    const giveUp = () => {
      attempt.cancel();
      // Otherwise callers whose timeout is below the patience would never leave a hung member.
      if (this.#attempts === 1) transport.suspect(attempt.address);
    };
    const left = attempt.began + wait + Math.min(PATIENCE_MS, transport.settings.timeout / 2) - performance.now();
    if (left <= 0) return giveUp();
    if (wait || stream) return attempt.cancel();
    const timer = setTimeout(giveUp, left).unref();
    request.lingering = attempt.result.catch(ignore).then(() => clearTimeout(timer));
  }

  #schedule(ms: number, action: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(action, ms).unref();
  }
}

/** Whether another address may accept what this one refuses. */
function isLocal(error: CoordError): boolean {
  return (hasCode(error, ...LOCAL, "wrongCluster") && error.code !== "unsupported") || error instanceof HostRefusal;
}

/** The cluster's own `unsupported` has the outcome `notApplied`. */
function isStrangers({ code, outcome }: CoordError): boolean {
  return code === "unsupported" && outcome === "unknown";
}
