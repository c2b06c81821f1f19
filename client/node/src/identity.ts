// The client's cluster: which one that is, and whether it is gone. Two clusters would each grant the same lock.

import { CoordError, except } from "./errors";
import type { Address } from "./settings";
import { bounded, inBackground, type Limit, PATIENCE_MS, pause, throwIfAborted } from "./timing";
import type { Request, Transport } from "./transport";

/** For how long only other clusters may respond before the addresses that are down no longer count. */
const FOREIGN_MS_MAX = 30_000;
/** The wait for silent addresses is counted in steps, so that a blocked event loop uses up only one of them. */
const STEPS = 10;
const PROBE: Request = { method: "GET", path: "members", query: { progress: false }, probe: true };

/** What the addresses have responded. A host name is one address, however many IP addresses it has. */
interface Votes {
  ids: Map<Address, Set<string>>;
  /** Those of whose IP addresses most have responded, or none is left to wait for. */
  final: Set<Address>;
}

export class Identity {
  /** The cluster's id, which never changes. Members of another cluster refuse the requests that carry it. */
  id?: string;
  /** Since when another cluster has responded, and no member of this one. By `performance.now()`. */
  #foreignSince = Infinity;
  /** The addresses that have failed after that had lasted for FOREIGN_MS_MAX. */
  readonly #givenUp = new Set<Address>();
  /** The choice in progress, which all calls share. */
  #choice?: Promise<void>;
  #stop?: AbortController;
  #callers = 0;
  #idleTimer?: NodeJS.Timeout;

  constructor(private readonly transport: Transport) {}

  /** A single IP address has no other to be compared with, so its first response decides. */
  get needsChoice(): boolean {
    const { addresses, dialer } = this.transport;
    return this.id === undefined && (addresses.length > 1 || dialer.known(addresses[0]!)?.length !== 1);
  }

  /** As after a restore. Time alone does not show that, because an idle client has not tried its addresses. */
  get isGone(): boolean {
    return this.transport.addresses.every((address) => this.#givenUp.has(address));
  }

  /** The choice outlasts its last caller, whose timeout may be short. But not for long: a dial delays the exit. */
  async awaitChoice(limit: Limit): Promise<void> {
    throwIfAborted(limit.signals);
    clearTimeout(this.#idleTimer);
    this.#choice ??= this.#choose().catch(except("cancelled")).finally(() => {
      this.stopChoice();
      this.#choice = undefined;
    });
    this.#callers++;
    await bounded(this.#choice, limit).finally(() => {
      if (--this.#callers === 0) this.#idleTimer = setTimeout(() => this.stopChoice(), PATIENCE_MS).unref();
    });
  }

  stopChoice(): void {
    this.#stop?.abort();
  }

  /** Notes the cluster of a member that has responded, and returns whether it is the client's. */
  recognizes(id: string): boolean {
    this.id ??= id;
    if (id === this.id) this.#givenUp.clear();
    this.#foreignSince = id === this.id ? Infinity : Math.min(this.#foreignSince, performance.now());
    return id === this.id;
  }

  noteFailure(address: Address): void {
    if (performance.now() >= this.#foreignSince + FOREIGN_MS_MAX) this.#givenUp.add(address);
  }

  /** Takes the cluster of a majority, or else the only one that responds. */
  async #choose(): Promise<void> {
    this.#stop = new AbortController();
    const { transport } = this, { addresses, dialer } = transport, limit = inBackground(Infinity, this.#stop.signal);
    if (addresses.length === 1) await bounded(dialer.ipsOf(addresses[0]!), limit);
    if (!this.needsChoice) return;
    const votes: Votes = { ids: new Map(addresses.map((address) => [address, new Set()])), final: new Set() };
    const clusters = () => new Set(votes.ids.values().flatMap((ids) => ids));
    const { probes } = await this.#poll(votes, limit);
    if (clusters().size === 0) {
      // An ordinary call waits for the first member, or fails with the cause. A slow probe may still be first.
      const call = transport.send<string>({ ...PROBE }, "", limit).then(({ address, body }) => {
        votes.ids.get(address)!.add(body);
        if (dialer.known(address)?.length === 1) votes.final.add(address);
      });
      await Promise.race([call, Promise.any(probes).catch(() => call)]);
      await this.#poll(votes, limit);
    }
    throwIfAborted(limit.signals);
    const id = clusters().size === 1 ? [...clusters()][0] : this.#majority(votes, addresses);
    if (id === undefined) {
      const listing = [...votes.ids].flatMap(([{ text }, ids]) => [...ids].map((each) => `${text} to ${each}`));
      throw new CoordError("wrongCluster", `the endpoints belong to different clusters (${listing.sort().join(", ")})` +
        ": check them, and the members' --initial-cluster");
    }
    this.id ??= id;
    transport.directory.moveTo(addresses.find((address) => voteOf(votes, address) === id)!);
  }

  /** Asks each address whose vote is open, until a majority agrees, or each has responded, failed or stayed silent. */
  async #poll(votes: Votes, limit: Limit): Promise<{ probes: Promise<void>[] }> {
    throwIfAborted(limit.signals);  // the addresses may have changed
    const { transport } = this, done = new AbortController(), signals = [...limit.signals, done.signal];
    // The probes are returned, because a slow one outlasts this wait.
    const probes = transport.addresses.filter((address) => !votes.final.has(address)).map(async (address) => {
      await this.#ask(address, votes.ids.get(address)!, limit);
      if (this.#majority(votes, [...votes.final.add(address)])) done.abort();
    });
    void Promise.allSettled(probes).then(() => done.abort());
    const stepMs = Math.min(PATIENCE_MS, transport.settings.timeout / 2) / STEPS;
    for (let step = 0; step < STEPS && !done.signal.aborted; step++) await pause(inBackground(stepMs, ...signals));
    throwIfAborted(limit.signals);
    return { probes };
  }

  /** Asks each of its IP addresses, and resolves when its vote is final. It rejects if all of them fail. */
  async #ask(address: Address, ids: Set<string>, limit: Limit): Promise<void> {
    const { transport } = this, ips = await transport.dialer.ipsOf(address), most = Promise.withResolvers<void>();
    let responses = 0;
    const probes = (ips.length > 1 ? ips : [undefined]).map(async (ip) => {
      ids.add((await transport.send<string>({ ...PROBE, onlyAt: address, ip }, "", limit)).body);
      if (2 * ++responses > ips.length) most.resolve();
    });
    await Promise.race([most.promise, Promise.allSettled(probes)]);
    await Promise.any(probes);
  }

  #majority(votes: Votes, voters: Address[]): string | undefined {
    const all = voters.map((address) => voteOf(votes, address));
    return all.find((id) => id && 2 * all.filter((other) => other === id).length > this.transport.addresses.length);
  }
}

/** A name that leads to two clusters votes for neither. */
function voteOf({ ids }: Votes, address: Address): string | undefined {
  const [id, other] = ids.get(address) ?? [];
  return other ? undefined : id;
}
