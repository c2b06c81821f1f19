// The renewals of some sessions, which share their requests. The rules are in client/holders.md.
//
// A renewal includes the reads that it needs after a break, at the same member. So its rivals are theirs too.

import type { Cluster } from "./cluster";
import { asCoordError, CoordError, except, hasCode, HostRefusal, SESSION_ENDED } from "./errors";
import type { Grant, Session, Share } from "./sessions";
import type { Address } from "./settings";
import { inBackground, now, PATIENCE_MS } from "./timing";
import type { Request } from "./transport";
import type { Assignment, WireInteger } from "./wire";

const SESSIONS_MAX = 64;
/** With renewals at so many addresses, a further one is unlikely to do better. */
const ADDRESSES_TRIED = 3;
const GIVE_UP_AFTER_MS = 30_000;

/** The timers of holders.md, in milliseconds. */
export function timersOf(ttl: number, holds = false) {
  const clamp = (ms: number, least: number, most: number) => Math.min(Math.max(ms, least), most);
  const noticeTime = clamp(750, ttl / 14, ttl / 8), renewAfter = ttl / 4 - (holds ? noticeTime : 0);
  return { validFor: ttl * 5 / 6, renewAfter, rivalAfter: clamp(renewAfter / 2, 250, 5000), retryPause: 100 };
}

/** `sent` is by `now()`. */
interface Renewal { sent: number; address: Address; dropped: AbortController }
interface WireRenewal { id: string; lost?: boolean; lost_at?: WireInteger }

export class Renewer {
  /** Each with the time at which it was opened, or at which its newest renewal was sent. */
  readonly #sessions = new Map<Session, number>();
  /** Those that can still move the deadline on, the oldest first. */
  readonly #inFlight = new Set<Renewal>();
  #newest?: Renewal;
  /** The newest renewal, until it fails or any renewal moves the deadline on. */
  #silent?: Renewal;
  /** Whether the sockets have been read since that one was sent. A tick may follow a block at once. */
  #listened = false;
  /** Set while the newest renewal has failed. */
  #retryAt?: number;

  constructor(private readonly cluster: Cluster) {}

  get isEmpty(): boolean {
    return this.#sessions.size === 0;
  }

  get isIdle(): boolean {
    return this.#inFlight.size === 0;
  }

  /** Takes a new session if it fits. It leaves at the first tick after its end. */
  add(session: Session, opened: number): boolean {
    const fits = this.#sessions.size < SESSIONS_MAX;
    if (fits) this.#sessions.set(session, opened);
    return fits;
  }

  tick(at: number): void {
    for (const session of this.#sessions.keys()) if (session.remaining(at) === 0) this.#sessions.delete(session);
    const mayJudge = this.#listened || !this.#silent;
    this.#listened = true;
    if (this.isEmpty) for (const renewal of this.#inFlight) this.#drop(renewal);
    else if (mayJudge && at >= this.#nextAt()) this.#start();
  }

  /** The shortest TTL sets the pace. Otherwise each TTL would need its own requests and connections. */
  #timers() {
    const sessions = [...this.#sessions.keys()];
    return timersOf(Math.min(...sessions.map(({ ttl }) => ttl)), sessions.some(({ grant }) => grant));
  }

  #nextAt(): number {
    if (this.#retryAt !== undefined) return this.#retryAt;
    const { renewAfter, rivalAfter } = this.#timers(), asked = Math.min(...this.#sessions.values());
    if (!this.#silent) return asked + renewAfter;
    const addresses = new Set([...this.#inFlight].map(({ address }) => address));
    const longer = Math.max(renewAfter, rivalAfter);
    // A session that was granted slowly may be due before the rival.
    return Math.min(this.#silent.sent + (addresses.size >= ADDRESSES_TRIED ? longer : rivalAfter), asked + longer);
  }

  #start(): void {
    const { transport } = this.cluster;
    if (this.#silent) transport.suspect(this.#silent.address);
    const renewal = { sent: now(), address: transport.addresses[0]!, dropped: new AbortController() };
    const sessions = [...this.#sessions.keys()];
    for (const session of sessions) this.#sessions.set(session, renewal.sent);
    this.#inFlight.add(renewal);
    this.#newest = this.#silent = renewal;
    [this.#listened, this.#retryAt] = [false, undefined];
    void this.#renewAll(renewal, sessions).then((succeeded) => {
      if (this.#inFlight.delete(renewal)) return succeeded ? this.#onSuccess(renewal) : this.#onFailure(renewal);
    });
  }

  #onSuccess({ sent, address }: Renewal): void {
    // An overtaken renewal may still be connecting, which keeps a finished program from exiting.
    for (const older of this.#inFlight) if (older.sent <= sent) this.#drop(older);
    this.#silent = this.#retryAt = undefined;
    this.cluster.transport.lastFailure = undefined;
    this.cluster.transport.directory.moveTo(address);
    // The work may block the loop again before the next tick.
    this.tick(now());
  }

  #onFailure(renewal: Renewal): void {
    if (renewal !== this.#newest) return;
    [this.#silent, this.#retryAt] = [undefined, now() + this.#timers().retryPause * (1 + Math.random())];
    this.cluster.transport.leave(renewal.address);
  }

  // Its connection may still get the response. In a slow cluster each rival would otherwise need a handshake.
  #drop(renewal: Renewal): void {
    this.#inFlight.delete(renewal);
    setTimeout(() => renewal.dropped.abort(), Math.min(this.#timers().rivalAfter, PATIENCE_MS)).unref();
  }

  /** Returns whether each session has been renewed, or has ended. */
  async #renewAll(renewal: Renewal, sessions: Session[]): Promise<boolean> {
    const ids = sessions.map(({ id }) => id).join();
    const shared = sessions.length === 1 ? undefined
      : this.#send<{ renewed: WireRenewal[] }>(renewal, { method: "POST", path: "renew", query: { ids } })
        .catch(except("unsupported", "unknownRoute", "permissionDenied"));  // as from a proxy that lacks the route
    const results = await Promise.all(sessions.map(async (session) => {
      try {
        await this.#renew(renewal, session, (await shared)?.body.renewed.find(({ id }) => id === session.id));
      } catch (thrown) {
        const error = asCoordError(thrown);
        // Only the cluster's verdict ends a session before its deadline.
        if (hasCode(error, ...SESSION_ENDED)) session.revoke(error);
        if (hasCode(error, "permissionDenied") && !(error instanceof HostRefusal)) session.end(error);
        if (!renewal.dropped.signal.aborted) session.renewalFailure = error;
        return session.signal.aborted;
      }
      return true;
    }));
    return results.every(Boolean);
  }

  /** A session that the shared response has left out makes a request of its own, which gets the cause. */
  async #renew(renewal: Renewal, session: Session, shared?: WireRenewal): Promise<void> {
    const { grant, id } = session;
    const { lost, lost_at: lostAt } = shared ?? (await this.#send<WireRenewal>(
      renewal, { method: "POST", path: `sessions/${id}/renew`, query: { since: grant?.confirmed } })).body;
    // Renewals succeed after a break too, so this one counts only once the lock is known to be held.
    if (grant && grant.kind !== "lease" && (lost || BigInt(lostAt ?? 0) > grant.confirmed)) {
      if (grant.kind === "group") await this.#review(renewal, grant, id);
      else if (!await this.#confirm(renewal, grant) && session.grant === grant) {
        session.revoke(new CoordError("lockNotHeld", "it was broken"));
      }
    }
    if (session.remaining() > 0) session.extend(renewal.sent);  // a late response must not revive the session
  }

  async #confirm(renewal: Renewal, grant: Grant): Promise<boolean> {
    const shown = await this.#send<{ holders: { token: WireInteger }[] }>(
      renewal, { method: "GET", path: `${grant.kind}s/`, query: { name: grant.name } },
    ).catch(except("lockNotFound", "noLeaderElected"));
    if (!shown?.body.holders.some(({ token }) => BigInt(token) === grant.token)) return false;
    grant.confirmed = shown.revision;
    return true;
  }

  /** Finds a broken shard while the worker's polls hang or fail. */
  async #review(renewal: Renewal, share: Share, session: string): Promise<void> {
    const { body, revision } = await this.#send<Assignment>(
      renewal, { method: "GET", path: "groups/", query: { name: share.name, session } });
    share.review(body);
    share.confirmed = revision;
  }

  #send<T>({ address, dropped }: Renewal, request: Request) {
    const untilDropped = inBackground(GIVE_UP_AFTER_MS, dropped.signal);
    return this.cluster.call<T>({ ...request, lane: "renewal", onlyAt: address }, untilDropped);
  }
}
