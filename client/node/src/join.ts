// The loop of `join`. The rules are in client/docs/contract.md, and the requests in client/docs/groups.md.

import { withoutOptOut } from "./arguments";
import { GRACE_MS, POLL_MS } from "./claim";
import { describe, except, ignore, invalid, SESSION_ENDED, VERDICTS } from "./errors";
import type { Holds, Work } from "./hold";
import { Loop } from "./loop";
import type { Session } from "./sessions";
import { milliseconds, TTL_MS_MIN } from "./settings";
import { OwnedShard } from "./shard";
import { Bell, bounded, PATIENCE_MS, pause, type Scope, throwIfAborted, within } from "./timing";
import type { Request } from "./transport";
import type { JoinOptions, Shard } from "./types";
import { type Assignment, encodeJson, type Fields } from "./wire";

/** A member's limit for one request. */
const RELEASES_MAX = 4096;

export async function join(holds: Holds, name: string, value: string, work: Work<Shard, unknown> | undefined,
  options: JoinOptions): Promise<void> {
  const { sessions, log } = holds, { cluster } = sessions, loop = new Loop(sessions, log, `the group "${name}"`);
  const { signal, onError, ttl = cluster.settings.ttl, shards = 0, ...terms } = withoutOptOut(options);
  const ttlMs = milliseconds("ttl", ttl, TTL_MS_MIN), body = encodeJson({ ...terms, value, shards });
  if (shards && !work) throw invalid("a group with shards needs a work, and the options come after it");
  if (work && !shards) throw invalid("the work would never run: set the option shards, or leave the work out");
  if (onError && typeof onError !== "function") throw invalid("onError must be a function");
  const signals = [signal, sessions.closing], limit = () => within(cluster.settings.timeout, ...signals);
  let previous: Session | undefined;
  async function enter(): Promise<Session> {
    // Otherwise the worker of an earlier session would keep a share, and shards would move twice.
    if (previous) {
      await cluster.call({ method: "DELETE", path: `sessions/${previous.id}`, lane: "release" }, limit())
        .catch(except(...SESSION_ENDED, "permissionDenied"));
    }
    const session = previous = await sessions.take(ttlMs, "session", limit()), query = { name, session: session.id };
    try {
      await cluster.call({ method: "POST", path: "groups/", query, body, number: session.nextNumber(), lane: "claim" },
        limit());
      loop.accepted = true;
      return session;
    } catch (error) {
      await bounded(sessions.withdraw(session), within(GRACE_MS)).catch(ignore);
      throw error;
    }
  }
  for (let session; (session = await loop.repeat(enter, { signals }));) {
    const worker = new Worker(holds, loop, session, name, work ?? ignore, options);
    await worker.serve();
    const loss: unknown = session.signal.reason;
    if (session.mustExpire(milliseconds("delay", terms.delay ?? 0))) previous = void sessions.forget(session);
    else await bounded(sessions.withdraw(session), within(cluster.settings.timeout)).catch(ignore);
    if (worker.failure) throw worker.failure.error;
    await loop.pauseAfter(loss ?? "the worker has left", { signals });
  }
  if (!signal?.aborted) throwIfAborted(signals);
}

/** A worker lasts for one session. It follows its assignment, and sends its shards' releases and marks. */
export class Worker {
  /** The first error that ends the loop. */
  failure?: { error: unknown };
  /** The latest grant of each number, also after its release: a response may still list it. */
  readonly #shards = new Map<number, OwnedShard>();
  readonly #leaving = new AbortController();
  readonly #finished = new AbortController();
  /** The requests go on while the worker leaves, so that each shard moves when its own work ends. */
  readonly #requests: Scope;
  /** These two have what is still to be sent. */
  readonly #releases: string[] = [];
  readonly #marks = new Map<OwnedShard, Fields>();
  readonly #news = new Bell();

  constructor(readonly holds: Holds, readonly loop: Loop, readonly session: Session, readonly name: string,
    readonly work: Work<Shard, unknown>, readonly options: JoinOptions) {
    this.#requests = { signals: [session.signal, this.#finished.signal] };
  }

  /** Resolves when the worker is lost or has to leave, and all its work has ended. */
  async serve(): Promise<void> {
    const { session, name } = this;
    this.loop.sessions.rely(session,
      { kind: "group", name, confirmed: 0n, review: (assignment) => this.#loseUnlisted(assignment) });
    const tasks = [this.#follow(), this.#handOver(), this.#sendMarks()];
    for (const task of tasks) task.catch((error) => this.fail(error));
    await pause(within(Infinity, this.#leaving.signal, session.signal, this.options.signal));
    this.leave();
    for (const shard of this.#shards.values()) shard.stop("the worker leaves");
    await Promise.all([...this.#shards.values()].map(({ done }) => done));
    this.#finished.abort();
    session.grant = undefined;
  }

  leave(): void {
    this.#leaving.abort();
    this.#news.ring();
  }

  fail(error: unknown): void {
    this.failure ??= { error };
    this.leave();
  }

  release({ number, token }: OwnedShard): void {
    this.#releases.push(`${number}:${token}`);
    this.#news.ring();
  }

  mark(shard: OwnedShard, mark: "failing" | "hung" | "none", reason?: string): void {
    this.#marks.set(shard, { mark, reason, shard: shard.number, token: shard.token });
    this.#news.ring();
  }

  /** Asks the cluster which shards are lost. */
  async verify(): Promise<void> {
    this.#loseUnlisted(await this.#poll());
  }

  async #follow(): Promise<void> {
    let assignment: Assignment | undefined;
    while ((assignment = await this.loop.repeat(() => this.#poll(assignment?.version), this.#requests))) {
      this.#loseUnlisted(assignment);
      if (!assignment.joined) return this.leave();
      for (const { number, token, wanted } of assignment.shards) {
        let shard = this.#shards.get(number);
        if (!shard || shard.token < BigInt(token)) {
          this.#shards.set(number, shard = new OwnedShard(this, number, BigInt(token), shard));
        }
        if (wanted || this.#leaving.signal.aborted) shard.stop("it is wanted back");
      }
    }
  }

  // The wait also limits the member's check of the quorum. So it is never short, and a retry has none.
  #poll(version?: string): Promise<Assignment> {
    const wait = version ? Math.ceil(Math.min(Math.max(this.session.ttl / 4, PATIENCE_MS), POLL_MS)) : undefined;
    let attempts = 0;
    return this.#send({ method: "GET", wait, lane: "claim" }, () => attempts++ ? { wait: undefined } : { version });
  }

  #loseUnlisted({ shards, revision }: Assignment): void {
    const tokens = new Map(shards.map(({ number, token }) => [number, BigInt(token)]));
    for (const shard of this.#shards.values()) {
      // A poll can overtake a renewal's read.
      if (tokens.get(shard.number) !== shard.token && shard.token <= BigInt(revision)) shard.lose();
    }
  }

  /** A worker that leaves says so first, or its shards would come back to it. */
  async #handOver(): Promise<void> {
    const write = (method: "PUT" | "DELETE", body?: string) => this.loop.repeat(
      () => this.#send({ method, body, number: this.session.nextNumber(), lane: "release" }), this.#requests);
    for (let announced = false; !this.#isOver;) {
      if (this.#leaving.signal.aborted && !announced) {
        announced = true;
        await write("DELETE");
      } else if (this.#releases.length > 0) {
        await write("PUT", encodeJson({ release: this.#releases.splice(0, RELEASES_MAX).join() }));
      } else await this.#awaitNews();
    }
  }

  /** No error here ends the worker. A mark has no number, which would cancel a release under way. */
  async #sendMarks(): Promise<void> {
    for (; !this.#isOver; await this.#awaitNews()) {
      for (const [shard, fields] of this.#marks) {
        this.#marks.delete(shard);
        const send = async () => shard.isOwned && this.#send({ method: "PUT", body: encodeJson(fields) });
        await this.loop.repeat(send, this.#requests).catch(except(...VERDICTS))
          .catch((error) => this.loop.log(`${describe(error)}; ${shard.subject} cannot be marked`));
      }
    }
  }

  get #isOver(): boolean {
    return this.#requests.signals.some((signal) => signal?.aborted);
  }

  #awaitNews(): Promise<void> {
    return pause(within(Infinity, this.#news.signal, ...this.#requests.signals));
  }

  async #send<T>(request: Omit<Request, "path">, fields?: () => Fields): Promise<T> {
    const { cluster } = this.loop.sessions, { name, session } = this;
    const query = () => ({ name, session: session.id, ...fields?.() });
    const limit = within(cluster.settings.timeout + (request.wait ?? 0), ...this.#requests.signals);
    return (await cluster.call<T>({ ...request, path: "groups/", query }, limit)).body;
  }
}
