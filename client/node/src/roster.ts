// The list of members, which fills the directory's reserve. It is fetched when a response shows a new version of it,
// and by a poll, because an idle client gets no responses.

import type { Cluster } from "./cluster";
import { hasCode, LOCAL, TRANSIENT } from "./errors";
import { parseAddress } from "./settings";
import { inBackground, PATIENCE_MS, WeakTimer } from "./timing";
import type { Request } from "./transport";

const POLL_INTERVAL_MS = 20_000;
/** All clients see a new version at the same time. */
const DELAY_MS_MIN = 100, DELAY_MS_MAX = 2000;

interface WireMembers { leader: string | null; members: { id: string; endpoint: string }[] }

export class Roster {
  /** By the members' ids. */
  #endpoints = new Map<string, string>();
  /** The versions of that list, and the highest in any response. Members before 0.10 send none, which counts as 0. */
  #fetched = 0n;
  #announced = -1n;
  /** When a response last showed that the list is current. By `performance.now()`. */
  #confirmedAt = -Infinity;
  /** The fetches in a row that have brought no complete and current list. */
  #misses = 0;
  #isDue = false;
  readonly #timer = new WeakTimer();

  constructor(private readonly cluster: Cluster) {}

  /** Takes the version in a member's response. The first one starts the poll. */
  announce(version: bigint): void {
    if (version > 0n && version === this.#fetched) this.#confirmedAt = performance.now();
    if (version <= this.#announced) return;
    this.#announced = version;
    if (this.#isDue) return;
    [this.#isDue, this.#misses] = [true, 0];
    this.#timer.start(DELAY_MS_MIN + Math.random() * (DELAY_MS_MAX - DELAY_MS_MIN), () => void this.#poll());
  }

  async #poll(): Promise<void> {
    if (this.cluster.transport.closed.aborted) return;
    this.#isDue = true;
    // A holder's renewals confirm the list, so it needs no connection for a poll.
    const isCurrent = this.#misses === 0 && this.#fetched === this.#announced &&
      performance.now() < this.#confirmedAt + POLL_INTERVAL_MS / 2;
    this.#misses = isCurrent || await this.#fetch() ? 0 : this.#misses + 1;
    this.#isDue = false;
    const interval = Math.min(this.#misses ? PATIENCE_MS * 2 ** (this.#misses - 1) : Infinity, POLL_INTERVAL_MS);
    this.#timer.start(interval * (0.75 + Math.random() / 2), () => void this.#poll());
  }

  /** Makes one attempt, and returns whether the next one can wait. */
  async #fetch(): Promise<boolean> {
    const { cluster } = this, { addresses, directory } = cluster.transport;
    const onlyAt = addresses[this.#misses % addresses.length]!;
    // The lane passes a backlog of reads and writes.
    const request: Request = { method: "GET", path: "members", query: { progress: false }, onlyAt, lane: "release" };
    try {
      const { body, members: version } = await cluster.call<WireMembers>(request, inBackground(3 * PATIENCE_MS));
      return version >= this.#fetched && this.#take(body, version);
    } catch (error) {
      const isFailure = hasCode(error, ...TRANSIENT, ...LOCAL, "wrongCluster");
      if (isFailure) directory.failed(onlyAt);
      return !isFailure;
    }
  }

  // A member that has just started may know no endpoints, and one without a leader may have an old list.
  #take({ leader, members }: WireMembers, version: bigint): boolean {
    const listed = members.map(({ id, endpoint }) => [id, endpoint || this.#endpoints.get(id) || ""] as const);
    [this.#endpoints, this.#fetched] = [new Map(leader ? listed : [...this.#endpoints, ...listed]), version];
    const endpoints = [...this.#endpoints.values()];
    this.cluster.transport.directory.list(endpoints.flatMap((endpoint) => parseAddress(endpoint) ?? []));
    return !!leader && endpoints.every(Boolean) && version >= this.#announced;
  }
}
