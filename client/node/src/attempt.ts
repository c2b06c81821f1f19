// One attempt of a request, at one address: what it sends, and what the response means.

import type { TLSSocket } from "node:tls";
import type { Connection, Head } from "./connection";
import { CoordError, describe, HostRefusal, type Outcome } from "./errors";
import { Message } from "./message";
import type { Address } from "./settings";
import { now } from "./timing";
import type { Request, Response, Stream, Transport } from "./transport";
import { decodeBare, encodeQuery } from "./wire";

/** More addresses than this are taken for members, whose connections are kept through an election. */
const BALANCERS_MAX = 2;
/** The body of anybody but a member of this cluster only explains an error. */
const STRANGERS_BYTES_MAX = 4096;

interface Problem { code?: string; message: string; outcome?: Outcome; retry_after_ms?: number }

export class Attempt<T> {
  readonly result: Promise<Response<T>>;
  /** These two are by `performance.now()`. The second is when a part of the response arrived last. */
  readonly began = performance.now();
  progressedAt = -Infinity;
  /** The pause that a failed attempt's member has asked for. */
  retryAfterMs = 0;
  mayHaveLeft = false;
  #withdrawn = false;
  readonly #isBare: boolean;
  /** Until it goes back to the pool. */
  #connection?: Connection;
  /** Only the client's certificate can log the request in. */
  readonly #isByCertificate: boolean;
  #probe?: Attempt<string>;

  constructor(private readonly transport: Transport, readonly address: Address, private readonly request: Request,
    token: string, wait?: number) {
    this.#isBare = !!request.bare && !transport.needsJson;
    this.#isByCertificate = !!transport.settings.tls?.cert && !token && !isAnonymous(request);
    this.result = this.#run(token, wait);
  }

  /** Keeps the request from leaving, and returns whether it may have left already. The connection stays usable. */
  withdraw(): boolean {
    this.#withdrawn = true;
    return this.mayHaveLeft;
  }

  cancel(): void {
    this.#withdrawn = true;
    this.#probe?.cancel();
    this.#connection?.close();
  }

  async #run(token: string, wait?: number): Promise<Response<T>> {
    const { transport, address, request } = this, pool = transport.poolOf(address);
    if (!transport.settings.tls && (token || request.path === "login")) await this.#requireMember();
    if (this.#isByCertificate) transport.refusals.check(address);
    const lines = this.#linesOf(token, wait), sent = request.lane ? now() : 0;
    const forRenewal = request.lane === "renewal";
    const connection = this.#connection = request.ip ? pool.dial(request.ip) : pool.take(forRenewal);
    let isStreaming = false;
    try {
      await connection.established();
      if (this.#withdrawn) throw new CoordError("cancelled", "the attempt was withdrawn");
      this.mayHaveLeft = true;
      const head = await connection.request(lines, request.body ?? "");
      const cluster = head.headers.get("coord-cluster");
      if (cluster) transport.clusterAt.set(address, cluster);
      const { status } = head, revision = numberIn(head, "coord-revision"), members = numberIn(head, "coord-members");
      const isOwn = this.#isOwn(head);
      if (isOwn && status < 500 && status !== 401 && !isAnonymous(request)) this.#noteService(members);
      isStreaming = !!request.stream && status < 300 && isOwn;
      const body = isStreaming ? { parts: connection.body(head), close: () => connection.close() } as Stream
        : await this.#readBody(connection, head, revision);
      return { body: body as T, status, revision, members, address, sent };
    } catch (error) {
      throw error instanceof CoordError ? error : this.#networkError(connection, error as Error);
    } finally {
      if (!isStreaming) {
        this.#connection = undefined;
        if (request.ip) connection.close();
        else pool.put(connection, forRenewal);
      }
    }
  }

  #noteService(members: bigint): void {
    const { transport, address } = this;
    transport.refusals.accepted(address);
    transport.directory.served(address, this.request.method === "GET");
    transport.announce(members);
  }

  /** Without TLS, credentials wait for a member's response at this address. The client may only lack its CA. */
  async #requireMember(): Promise<void> {
    const { transport, address, request: { lane } } = this, { identity, clusterAt } = transport;
    if (identity.id && clusterAt.get(address) === identity.id) return;
    const ask = (path: string) =>
      (this.#probe = new Attempt<string>(transport, address, { method: "GET", path, lane, probe: true }, "")).result;
    // A proxy may pass on only the API. That route comes second, because its refusal goes into the audit log.
    const { body: id } = await ask("/livez").catch((error: unknown) => {
      if (this.#withdrawn) throw error;
      return ask("members");
    });
    if (!identity.recognizes(id)) throw outsiderError(address, id, "notApplied");
  }

  #linesOf(token: string, wait?: number): string[] {
    const { method, path, query, body = "", number, stream } = this.request, cluster = this.transport.identity.id;
    const fields = encodeQuery({ wait, ...(typeof query === "function" ? (query as () => object)() : query) });
    const lines = [
      `${method} ${path.startsWith("/") ? "" : "/v1/"}${path}${fields && "?"}${fields} HTTP/1.1`,
      `Host: ${this.address.text}`, "User-Agent: coord-node",
      `Accept: ${stream ? "text/event-stream" : this.#isBare ? "application/octet-stream" : "application/json"}`,
    ];
    if (method === "PUT" || method === "POST") lines.push(`Content-Length: ${Buffer.byteLength(body)}`);
    if (cluster) lines.push(`Coord-Cluster: ${cluster}`);
    if (token) lines.push(`Authorization: Bearer ${token}`);
    if (number) lines.push(`Idempotency-Key: ${number}`);
    return lines;
  }

  /** A member sends 0 until it has joined a cluster. */
  #isOwn({ headers }: Head): boolean {
    const id = headers.get("coord-cluster");
    return !!id && id !== "0" && (!!this.request.probe || this.transport.identity.recognizes(id));
  }

  async #readBody(connection: Connection, head: Head, revision: bigint): Promise<unknown> {
    const body = new Message(), isOwn = this.#isOwn(head), id = head.headers.get("coord-cluster");
    for await (const part of connection.body(head)) {
      body.add(part);
      if (!isOwn && body.length > STRANGERS_BYTES_MAX) break;
      this.progressedAt = performance.now();
    }
    if (isOwn && head.status < 300 && this.#isBare) {
      const item = decodeBare(head.headers, body.bytes(), revision);
      if (item) return item;
      this.transport.needsJson = true;
      throw new Error("a proxy has changed the response");
    }
    const json = head.status === 204 ? {} : body.json(), problem = json as Problem | undefined;
    if (isOwn && this.request.probe) return id;
    if (isOwn && head.status < 300 && json) return json;
    // A balancer may have tied the connection to this member, so that every retry would reach it again.
    if (head.status === 503 && this.transport.directory.isAmongFew(this.address, BALANCERS_MAX)) connection.close();
    const refusal = head.headers.get("coord-refusal");
    if (refusal === "tls") {
      throw new CoordError("tls", `${this.address.text} accepts only TLS: give a login file in login or ` +
        "COORDCTL_LOGIN, or the CA in caFile or COORDCTL_TLS_CA");
    }
    if (id && !isOwn && !refusal) throw outsiderError(this.address, id, problem?.outcome);
    // A proxy's page may look like a member's error.
    if (!(id || refusal) || !problem?.code || !problem.outcome) throw strangerError(this.address, head.status, body);
    this.retryAfterMs = problem.retry_after_ms ?? 0;
    const error = new (refusal ? HostRefusal : CoordError)(problem.code, problem.message, problem.outcome);
    throw error.code === "unauthenticated" && this.#isByCertificate ? this.#certificateError(connection, error) : error;
  }

  /** A connection keeps the certificate of its handshake, so a replaced file needs a new one. */
  #certificateError(connection: Connection, error: CoordError): CoordError {
    const { transport: { dialer, refusals }, address } = this, generation = dialer.reload();
    if (dialer.generationOf(connection.socket) === generation) {
      refusals.refused(address, error, generation);
      return error;
    }
    connection.close();
    return new CoordError("connectionLost", `${address.text} has refused the earlier certificate`, error.outcome);
  }

  #networkError({ socket }: Connection, error: NodeJS.ErrnoException): CoordError {
    const isTls = /^(ERR_SSL|ERR_TLS|EPROTO)/.test(error.code ?? "") || (socket as TLSSocket).authorizationError;
    const code = isTls ? "tls" : this.mayHaveLeft ? "connectionLost" : "unreachable";
    const message = `${this.address.text}: ${describe(error).trim()}`;
    return new CoordError(code, message, this.mayHaveLeft ? "unknown" : "notApplied", error);
  }
}

/** Whether its response says nothing about the client's login. */
function isAnonymous({ probe, path }: Request): boolean {
  return !!probe || path.startsWith("/") || path === "login";
}

function numberIn({ headers }: Head, name: string): bigint {
  return BigInt(/^\d+$/.exec(headers.get(name) ?? "")?.[0] ?? 0);
}

/** The error for any response of a member that is not this cluster's. */
function outsiderError({ text: address }: Address, id: string, outcome: Outcome = "unknown"): CoordError {
  if (id === "0") return new CoordError("noQuorum", `${address} has not joined a cluster yet`, outcome);
  return new CoordError("wrongCluster", `${address} is a member of cluster ${id}, and not of this cluster`, outcome);
}

/** The error for a response that is not the API's. */
function strangerError({ text: address }: Address, status: number, body: Message): CoordError {
  if (status >= 500 || status === 408 || status === 429) {
    return new CoordError("unreachable", `${address}: a proxy responds with ${status}`, "unknown");
  }
  const message = `${address} responds with ${status} ${JSON.stringify(body.start(100))}`;
  return new CoordError("unsupported", `${message}: is it a client port of this cluster?`, "unknown");
}
