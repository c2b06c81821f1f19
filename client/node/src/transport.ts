// Attempts and retries of one request. All requests go to one address, and to the next after a failure or a silence.

import http from "node:http";
import type { TLSSocket } from "node:tls";
import { Dialer, shuffled } from "./dialer";
import { asCoordError, CoordError, describe, hasCode, ignore, LOCAL, type Outcome, TRANSIENT, VERDICTS, withOutcome }
  from "./errors";
import type { Address, Settings } from "./settings";
import { bounded, isOver, type Limit, now, throwIfAborted } from "./timing";
import { decodeJson, encodeQuery } from "./wire";

/** How long a member may be silent before the next attempt begins. */
export const PATIENCE_MS = 1000;
const UPLOAD_BYTES_PER_MS = 256;
const LINGER_MS = 5000;
/** With more overdue requests than this, all repeat more slowly. Otherwise they would add to an overload. */
const CROWD = 16;
/** More addresses than this are taken for members, whose connections are kept through an election. */
const BALANCERS_MAX = 2;
const OPEN_ATTEMPTS_MAX = 6;
/** Below the 120 s after which a member closes an idle connection. */
const IDLE_MS_MAX = 50_000;

/** A request must be numbered, or safe to repeat. */
export interface Request {
  method: "GET" | "PUT" | "POST" | "DELETE";
  /** After /v1/. */
  path: string;
  /** A function gives each attempt its own arguments. */
  query?: object | (() => object);
  body?: string | Buffer;
  /** SESSION/NUMBER of a numbered write. */
  number?: string;
  /** Makes it a long poll. A retry returns at once, with any grant that a hung member has kept back. */
  wait?: number;
  stream?: boolean;
  /** A claim depends on it, so it passes reads and writes, and is repeated sooner. */
  urgent?: boolean;
  /** It keeps sessions with this TTL alive, and so uses the connections that are reserved for renewals. */
  sustains?: number;
  /** Set when an attempt may have been applied. */
  inDoubt?: boolean;
}

export interface Response<T> {
  body: T;
  revision: bigint;
  address: Address;
  /** When the successful attempt of an urgent request began, by `now()`. */
  sent: number;
}

interface Problem { code?: string; message: string; outcome?: Outcome; retry_after_ms?: number }
interface Listener<T> {
  progress: () => void;
  succeed: (response: Response<T>) => void;
  fail: (error: CoordError, retryAfterMs?: number) => void;
}

export class Transport {
  /** The id of the first cluster that has responded. Members of another one refuse the later requests. */
  cluster?: string;
  /** Of the latest attempt, unless one has succeeded since. It explains a timeout best. */
  #lastFailure?: CoordError;
  /** How many requests in progress have met a silence. */
  #overdue = 0;
  /** The first one is in use, and the second one is the spare. */
  readonly #addresses: Address[];
  readonly #dialer: Dialer;
  readonly #requests = this.#newAgent();
  readonly #renewals = this.#newAgent();

  constructor(settings: Settings) {
    this.#addresses = shuffled(settings.addresses);
    this.#dialer = new Dialer(settings);
  }

  /** Repeats the request until it succeeds or fails for good. A silent attempt goes on, and the first answer counts. */
  async send<T>(request: Request, token: string, limit: Limit): Promise<Response<T>> {
    throwIfAborted(limit.signals);
    const open = new Set<http.ClientRequest>(), refusing = new Set<Address>();
    let timer: NodeJS.Timeout | undefined, attempts = 0, silences = 0, latest: Address | undefined;
    const abandon = (attempt: http.ClientRequest) => {
      request.inDoubt ||= this.#mayHaveLeft(attempt);
      open.delete(attempt);
      // In a slow cluster, every renewal would otherwise cost a connection and its handshake.
      if (request.sustains && attempt.socket?.connecting === false) {
        setTimeout(() => attempt.destroy(), LINGER_MS).unref();
      } else attempt.destroy();
    };
    const schedule = (ms: number, action: () => void) => {
      clearTimeout(timer);
      timer = setTimeout(action, ms).unref();
    };
    const answer = new Promise<Response<T>>((resolve, reject) => {
      const launch = () => {
        if (isOver(limit)) return;
        if (open.size === OPEN_ATTEMPTS_MAX) abandon([...open][0]!);
        const address = latest = this.#addresses[0]!, number = ++attempts;
        const wait = request.wait && (number === 1 ? request.wait : 1);
        const attempt: http.ClientRequest = this.#attempt<T>(address, request, wait, token, {
          progress: () => open.has(attempt) && timer?.refresh(),
          succeed: (response) => {
            if (!open.delete(attempt)) return;
            this.#lastFailure = undefined;
            while (number < attempts && this.#addresses[0] !== address) this.leave(this.#addresses[0]!);
            resolve(response);
          },
          fail: (error, retryAfterMs = 0) => {
            if (!open.delete(attempt)) return;
            // Without its session this attempt had no effect. The member only cannot know of earlier ones.
            request.inDoubt ||= error.outcome === "unknown" && error.code !== "sessionExpired";
            if (hasCode(error, ...VERDICTS)) {
              open.forEach(abandon);
              request.inDoubt = false;
            }
            const transient = hasCode(error, ...TRANSIENT);
            if (isLocal(error) ? refusing.add(address).size === this.#addresses.length : !transient) {
              return reject(error);
            }
            this.#lastFailure = transient ? error : new CoordError("unreachable", error.message);
            if (number < attempts) return;
            this.leave(address);
            schedule(Math.min(retryAfterMs, PATIENCE_MS) + Math.random() * Math.min(5 * 2 ** attempts, 400), launch);
          },
        });
        open.add(attempt);
        schedule((wait ?? 0) + this.#patience(request, silences), () => {
          if (silences++ === 0) this.#overdue++;
          this.#suspect(address, request);
          launch();
        });
      };
      launch();
    });
    try {
      return await bounded(answer, limit);
    } catch (thrown) {
      // Otherwise callers whose timeout is below the patience would never leave a hung member.
      if (latest && attempts === 1 && open.size > 0 && isOver(limit)) this.#suspect(latest, request);
      throw thrown;
    } finally {
      if (silences > 0) this.#overdue--;
      clearTimeout(timer);
      open.forEach(abandon);
    }
  }

  /** The error for the caller of a failed request, with the outcome of all its attempts. */
  conclude(request: Request, thrown: unknown): CoordError {
    const error = asCoordError((hasCode(thrown, "deadlineExceeded") && this.#lastFailure) || thrown);
    if (error === thrown && error.outcome === "applied") return error;
    return withOutcome(error, request.inDoubt && request.method !== "GET" ? "unknown" : "notApplied");
  }

  leave(address: Address): void {
    if (this.#addresses[0] === address) this.#addresses.push(this.#addresses.shift()!);
  }

  /** Keeps a connection for renewals at the next address, so that a failover needs no handshake. */
  connectSpare(): void {
    const spare = this.#addresses[1];
    if (!spare || this.#idleSockets(this.#renewals, spare).length > 0) return;
    const probe = http.get({ ...spare, path: "/livez", agent: this.#renewals }, (response) => response.resume());
    const timer = setTimeout(() => probe.destroy(), 3 * PATIENCE_MS).unref();
    probe.on("socket", (socket) => socket.unref()).on("close", () => clearTimeout(timer)).on("error", () => {
      if (this.#addresses[1] === spare) this.#addresses.push(...this.#addresses.splice(1, 1));
    });
  }

  close(): void {
    this.#requests.destroy();
    this.#renewals.destroy();
  }

  // A single address may be a balancer, which gives many attempts to a hung member. So the pace slows only late.
  #patience({ path, urgent, sustains = Infinity, body = "" }: Request, silences: number): number {
    if (path === "login") return PATIENCE_MS * 3 ** Math.min(silences, 3);  // each attempt costs a member a hash
    const first = Math.min(urgent && this.#addresses.length === 1 ? PATIENCE_MS / 2 : PATIENCE_MS, sustains / 6);
    const factor = Math.min(Math.max(silences - (urgent ? 8 : 2), 1), 3);
    const crowding = sustains === Infinity ? this.#overdue / CROWD : 0;
    return Math.ceil(first * Math.max(factor, crowding) + body.length / UPLOAD_BYTES_PER_MS);
  }

  #suspect(address: Address, request: Request): void {
    this.#lastFailure = new CoordError("deadlineExceeded", `${address.text} did not respond in time`);
    this.leave(address);
    // A firewall may have forgotten all idle connections, and each would cost another silence.
    for (const socket of this.#idleSockets(this.#agentFor(request), address).slice(0, -1)) socket.destroy();
  }

  #attempt<T>(address: Address, request: Request, wait: number | undefined, token: string, listener: Listener<T>) {
    const { method, query, body = "" } = request, sent = request.urgent ? now() : 0;
    const fields = encodeQuery({ wait, ...(typeof query === "function" ? (query as () => object)() : query) });
    const { host, port } = address, path = `/v1/${request.path}${fields && "?"}${fields}`;
    const attempt = http.request({ host, port, method, path, agent: this.#agentFor(request) })
      .setHeader("Accept", request.stream ? "text/event-stream" : "application/json")
      .setHeader("User-Agent", "coord-node");
    if (this.cluster) attempt.setHeader("Coord-Cluster", this.cluster);
    if (token) attempt.setHeader("Authorization", `Bearer ${token}`);
    if (request.number) attempt.setHeader("Idempotency-Key", request.number);
    const broken = (error: Error) => listener.fail(this.#networkError(address, attempt, error));
    return attempt.on("socket", (socket) => socket.unref()).on("error", broken).on("response", (response) => {
      const status = response.statusCode ?? 0, cluster = response.headers["coord-cluster"]?.toString();
      if (cluster !== "0") this.cluster ??= cluster;
      const succeeded = status < 300 && cluster !== undefined && cluster === this.cluster;
      const revision = BigInt(/^\d+$/.exec(String(response.headers["coord-revision"]))?.[0] ?? 0);
      response.setEncoding("utf8").on("error", broken);
      if (succeeded && request.stream) return listener.succeed({ body: response as T, revision, address, sent });
      let text = "";
      response.on("data", (chunk: string) => {
        text += chunk;
        listener.progress();
      }).on("end", () => {
        const json = decodeJson(text), problem = json as Problem | undefined;
        if (succeeded && json) return listener.succeed({ body: json as T, revision, address, sent });
        // A balancer may have tied the connection to this member, so that every retry would reach it again.
        if (status === 503 && this.#addresses.length <= BALANCERS_MAX) attempt.socket?.destroy();
        if (!problem?.code || !problem.outcome) return listener.fail(strangerError(address, status, text));
        listener.fail(new CoordError(problem.code, problem.message, problem.outcome), problem.retry_after_ms);
      });
    }).end(body);
  }

  #networkError(address: Address, attempt: http.ClientRequest, error: NodeJS.ErrnoException): CoordError {
    const left = this.#mayHaveLeft(attempt), message = `${address.text}: ${describe(error).trim()}`;
    if (/^(ERR_SSL|ERR_TLS|EPROTO)/.test(error.code ?? "") || (attempt.socket as TLSSocket)?.authorizationError) {
      return new CoordError("tls", message, left ? "unknown" : "notApplied", error);
    }
    return new CoordError(left ? "connectionLost" : "unreachable", message, left ? "unknown" : "notApplied", error);
  }

  #mayHaveLeft({ socket }: http.ClientRequest): boolean {
    return !!socket && this.#dialer.established.has(socket);
  }

  #agentFor(request: Request): http.Agent {
    return request.sustains ? this.#renewals : this.#requests;
  }

  #idleSockets(agent: http.Agent, address: Address) {
    return agent.freeSockets[(agent as http.Agent & { getName(address: Address): string }).getName(address)] ?? [];
  }

  #newAgent(): http.Agent {
    const createConnection = (address: Address) => this.#dialer.dial(address).on("error", ignore);
    return Object.assign(new http.Agent({ keepAlive: true, timeout: IDLE_MS_MAX }), { createConnection });
  }
}

/** Whether another address may accept what this one refuses. */
function isLocal(error: CoordError): boolean {
  if (error.code === "unsupported") return error.outcome === "unknown";  // a stranger's, and not the cluster's
  return hasCode(error, ...LOCAL, "wrongCluster") || error.message.startsWith("the Host ");
}

/** The error for a response that is not the API's, or not this cluster's. */
function strangerError({ text: address }: Address, status: number, body: string): CoordError {
  if (body.includes("accepts only TLS")) {
    return new CoordError("tls", `${address} accepts only TLS: set caFile or COORDCTL_TLS_CA`);
  }
  if (status >= 500 || status === 408 || status === 429) {
    return new CoordError("unreachable", `${address}: a proxy responds with ${status}`, "unknown");
  }
  const message = `${address} responds with ${status} ${JSON.stringify(body.slice(0, 100))}`;
  return new CoordError("unsupported", `${message}: is it a client port of this cluster?`, "unknown");
}
