// Calls with a login. The password is exchanged for a token at the first call, and whenever a member refuses the token.

import { statSync } from "node:fs";
import { CoordError, except, hasCode, ignore, invalid, LOCAL, TRANSIENT } from "./errors";
import { Queue } from "./queue";
import { Roster } from "./roster";
import { readSecret, type Settings } from "./settings";
import { bounded, inBackground, type Limit, pause, RETRY_PAUSE_MS, throwIfAborted } from "./timing";
import { type Request, type Response, Transport } from "./transport";
import { encodeJson } from "./wire";

export const REQUESTS_MAX = 64;
const TOKEN = /^[ -~]*$/;

export class Cluster {
  readonly transport: Transport;
  readonly #queues = {
    session: new Queue(REQUESTS_MAX), claim: new Queue(REQUESTS_MAX), release: new Queue(REQUESTS_MAX),
    other: new Queue(REQUESTS_MAX),
  };
  readonly #closed = new AbortController();
  /** The password, or without a user the token, as last read. */
  #secret: Buffer;
  /** Undefined while a login is needed. It is empty without credentials or without access control. */
  #token?: string;
  #login?: Promise<void>;
  /** A wrong password is tried again only after a growing pause, to stay below the limit on failed logins. */
  #refusal?: { error: CoordError; since: number; until: number };
  #renewing = false;

  constructor(readonly settings: Settings) {
    const roster = settings.stay ? undefined : new Roster(this);
    this.transport = new Transport(settings, (version) => roster?.announce(version));
    this.#secret = settings.credentials.secret;
    if (!settings.credentials.user) this.#token = this.#secret.toString();
    if (!TOKEN.test(this.#token ?? "")) throw invalid("the token is not one line of ASCII: see coordctl login");
  }

  async call<T>(request: Request, limit: Limit): Promise<Response<T>> {
    const { lane = "other", wait } = request;
    let leave: (() => void) | undefined;
    try {
      if (lane !== "renewal" && !wait) leave = await this.#queues[lane].enter(limit);
      return await this.#send<T>(request, { ...limit, signals: [...limit.signals, this.#closed.signal] });
    } catch (error) {
      throw this.transport.conclude(request, error);
    } finally {
      // The next call would otherwise find the connection busy, and open another.
      if (request.lingering) void request.lingering.then(leave);
      else leave?.();
    }
  }

  /** Whether waiting can mend the failure of a call whose settings have worked before. */
  mayPass(error: unknown): boolean {
    const { credentials: { file, updates, secret }, tls } = this.settings;
    const isFromFile = !!(file ?? updates) || (secret.length === 0 && !!tls?.cert);
    return hasCode(error, ...TRANSIENT, ...LOCAL) || (hasCode(error, "unauthenticated") && isFromFile);
  }

  async close(limit: Limit): Promise<void> {
    this.#closed.abort();
    if (this.settings.credentials.user && this.#token) {
      await this.transport.send({ method: "POST", path: "logout" }, this.#token, limit).catch(ignore);
    }
    this.transport.close();
  }

  async #send<T>(request: Request, limit: Limit): Promise<Response<T>> {
    while (this.transport.identity.needsChoice) await this.transport.identity.awaitChoice(limit);
    for (let refusals = 0; ; refusals++) {
      while (this.#token === undefined) {
        throwIfAborted(limit.signals);
        await bounded(this.#login ??= this.#logIn().finally(() => this.#login = undefined), limit);
      }
      const token = this.#token;
      if (token && !this.#renewing) void this.#keepAlive();
      try {
        return await this.transport.send<T>(request, token, limit);
      } catch (error) {
        if (!hasCode(error, "unauthenticated") || refusals === 2 || !this.#replace(token)) throw error;
      }
    }
  }

  /** Drops a refused token, and returns whether another can be had. */
  #replace(refused: string): boolean {
    if (this.#token !== refused) return true;
    this.#readAgain();
    if (this.settings.credentials.user) this.#token = undefined;
    else if (TOKEN.test(this.#secret.toString())) this.#token = this.#secret.toString();
    return this.#token !== refused;
  }

  async #logIn(): Promise<void> {
    this.#readAgain();
    if (this.#refusal && performance.now() < this.#refusal.until) throw this.#refusal.error;
    const { credentials: { user }, ttl, timeout } = this.settings, body = encodeJson({ user, password: this.#secret });
    const limit = inBackground(Math.max(ttl, timeout), this.#closed.signal);
    try {
      const response = await this.transport.send<{ token?: string }>(
        { method: "POST", path: "login", body, lane: "renewal" }, "", limit,
      ).catch(except("deadlineExceeded"));  // each caller has its own limit
      if (response) [this.#token, this.#refusal] = [response.body.token ?? "", undefined];
    } catch (error) {
      if (error instanceof CoordError && error.code === "unauthenticated") {
        const at = performance.now(), since = this.#refusal?.since ?? at;
        this.#refusal = { error, since, until: at + Math.min(Math.max((at - since) / 4, 1000), 60_000) };
      }
      throw error;
    }
  }

  #readAgain(): void {
    const { user, file, updates, secret: original } = this.settings.credentials;
    let secret = this.#secret;
    try {
      // Opening a pipe again would block.
      if (file && statSync(file).isFile()) secret = readSecret(file);
      else if (updates && !user) {
        // coordctl replaces the token of its command there.
        const [current = "", replaced] = readSecret(updates).toString().split(" ");
        if (replaced === original.toString()) secret = Buffer.from(current);
      }
    } catch {
      // The file is being replaced.
    }
    if (!secret.equals(this.#secret)) [this.#secret, this.#refusal] = [secret, undefined];
  }

  /** Renews the token, which using it does not. */
  async #keepAlive(): Promise<void> {
    this.#renewing = true;
    const { signal } = this.#closed, { ttl } = this.settings;
    while (!signal.aborted) {
      const request: Request = { method: "POST", path: "login/renew", lane: "renewal" };
      const interval = await this.call<{ ttl_ms?: number }>(request, inBackground(ttl)).then(
        ({ body }) => (body.ttl_ms || 30_000) / 3, (error) => hasCode(error, ...TRANSIENT) ? 0 : 10_000);
      await pause(inBackground(Math.max(interval, RETRY_PAUSE_MS), signal));
    }
  }
}
