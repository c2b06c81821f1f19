// The addresses that get requests. The rules are in client/holders.md.
//
// The client's own addresses come first, because they may be a balancer or the learners of its region. The other
// members are a reserve. One of them stands in only while no own address serves, or after an own one has been removed.

import { shuffled } from "./dialer";
import { except, ignore } from "./errors";
import { type Address, rereadEndpoints } from "./settings";
import { inBackground, PATIENCE_MS, WeakTimer } from "./timing";
import type { Transport } from "./transport";

const REREAD_INTERVAL_MS = 1000;
/** The own addresses get this long to respond to a probe, before the reserve is probed. */
const HEAD_START_MS = 500;
const REVIEW_INTERVAL_MS_MAX = 20_000;

/** "responds" is a member that is not ready, or belongs to another cluster. */
type Health = "serves" | "responds" | "fails";

export class Directory {
  /** The first one is in use, and the second one is the spare. It is never empty. */
  readonly rotation: Address[];
  /** Those of the settings, or of the login file's latest line. */
  #own: Address[];
  /** Those of earlier lines, until they fail a probe while an own one serves. */
  readonly #former = new Set<Address>();
  readonly #standIns = new Set<Address>();
  /** The members' addresses, now and at any time. */
  #listed = new Set<Address>();
  #everListed = new Set<Address>();
  /** By their texts, so that one address is always the same object. */
  readonly #known = new Map<string, Address>();
  readonly #health = new Map<Address, Health>();
  readonly #probing = new Set<Address>();
  readonly #timer = new WeakTimer();
  #inHeadStart = false;
  #rereadAt = 0;

  constructor(private readonly transport: Transport) {
    this.#own = this.#intern(transport.settings.addresses);
    this.rotation = shuffled(this.#own);
  }

  /** Whether a failure of all addresses may yet bring others. */
  get mayGrow(): boolean {
    return !!this.transport.identity.id && (!!this.transport.settings.endpointsFile || this.#reserve().length > 0);
  }

  /** Whether it is one of so few own addresses that each may be a balancer. */
  isAmongFew(address: Address, most: number): boolean {
    return this.#own.length <= most && this.#own.includes(address);
  }

  /** A member that is cut off still answers some reads, so a read does not outweigh its own report. */
  served(address: Address, isRead: boolean): void {
    const health = this.#health.get(address);
    if (health !== "serves" && !(isRead && health === "responds")) this.#note(address, "serves");
  }

  failed(address: Address): void {
    if (this.#health.get(address) !== "responds") this.#note(address, "fails");
    const allFail = this.rotation.every((each) => (this.#health.get(each) ?? "serves") !== "serves");
    if (this.#reread() || allFail || this.#standIns.size > 0) this.#review();
  }

  /** Takes the addresses that the members advertise. */
  list(addresses: Address[]): void {
    this.#listed = new Set(this.#intern(addresses));
    this.#everListed = this.#everListed.union(this.#listed);
    this.#arrange();
    if (this.#hasLostOwn() || this.#standIns.size > 0) this.#review();
  }

  moveTo(address: Address): void {
    this.rotation.push(...this.rotation.splice(0, Math.max(this.rotation.indexOf(address), 0)));
  }

  /** Returns whether the login file has other addresses now. */
  #reread(): boolean {
    const { settings: { endpointsFile }, identity } = this.transport;
    if (!endpointsFile || performance.now() < this.#rereadAt) return false;
    this.#rereadAt = performance.now() + REREAD_INTERVAL_MS;
    const own = this.#intern(rereadEndpoints(endpointsFile) ?? this.#own);
    if (new Set(own).symmetricDifference(new Set(this.#own)).size === 0) return false;
    // Before the cluster is chosen, the old addresses must not take part in that choice.
    if (identity.id) for (const address of this.#own) this.#former.add(address);
    else identity.stopChoice();
    for (const address of this.#own = own) for (const others of [this.#former, this.#standIns]) others.delete(address);
    this.#arrange();
    return true;
  }

  /** Probes the own addresses, and then the reserve if it is needed. It recurs while other addresses are in use. */
  #review(interval = PATIENCE_MS): void {
    const { identity, closed } = this.transport, given = [...this.#own, ...this.#former];
    const hasChoice = this.#former.size + this.#reserve().length > 0;
    if (this.#inHeadStart || !identity.id || !hasChoice || closed.aborted) return;
    this.#inHeadStart = true;
    for (const address of given) void this.#probe(address);
    this.#timer.start(HEAD_START_MS, () => {
      this.#inHeadStart = false;
      const needsStandIns = this.#needsStandIns();
      if (needsStandIns) for (const each of this.#reserve()) if (!this.#standIns.has(each)) void this.#probe(each);
      if (!needsStandIns && this.#former.size === 0) return;
      this.#timer.start(interval, () => this.#review(Math.min(2 * interval, REVIEW_INTERVAL_MS_MAX)));
    });
  }

  /** It sends no password or token, because anybody may have an advertised address in the client's network. */
  async #probe(address: Address): Promise<void> {
    if (this.#probing.has(address)) return;
    this.#probing.add(address);
    const { transport } = this, limit = inBackground(3 * PATIENCE_MS, transport.closed);
    const ask = (path: string) =>
      transport.send<string>({ method: "GET", path, probe: true, onlyAt: address }, "", limit);
    // A proxy may pass on only the API.
    const response = await ask("/readyz").catch(except("unsupported")).then((got) => got ?? ask("members"))
      .catch(ignore);
    this.#probing.delete(address);
    const isMember = !!response && response.body === transport.identity.id;
    if (isMember && this.#reserve().includes(address)) this.#standIns.add(address);
    if (!isMember && this.#serving(this.#own)) this.#former.delete(address);
    this.#note(address, isMember && response.status < 500 ? "serves" : response ? "responds" : "fails");
  }

  #note(address: Address, health: Health): void {
    this.#health.set(address, health);
    this.#arrange();
  }

  /** Derives the rotation, in which the addresses that stay keep their order. */
  #arrange(): void {
    const { rotation } = this, needsStandIns = this.#needsStandIns();
    for (const address of this.#standIns) {
      if (needsStandIns && this.#listed.has(address)) continue;
      this.#standIns.delete(address);
      this.transport.poolOf(address).close();  // or else its watches would stay
    }
    // Beside a stand-in, a dead address would only cost each failover a silence.
    const given = [...this.#own, ...this.#former]
      .filter((address) => this.#standIns.size === 0 || this.#health.get(address) !== "fails");
    const wanted = new Set([...given, ...this.#standIns]), kept = rotation.filter((address) => wanted.has(address));
    rotation.splice(0, Infinity, ...new Set([...kept, ...shuffled([...wanted])]));
    const home = this.#serving(rotation.filter((address) => this.#own.includes(address)));
    if (home && !this.#own.includes(rotation[0]!)) this.moveTo(home);
  }

  #needsStandIns(): boolean {
    return this.#hasLostOwn() || !this.#serving([...this.#own, ...this.#former]);
  }

  /** The other own addresses may be the next to go. */
  #hasLostOwn(): boolean {
    return this.#own.some((address) => this.#everListed.has(address) && !this.#listed.has(address));
  }

  #reserve(): Address[] {
    return [...this.#listed].filter((address) => !this.#own.includes(address) && !this.#former.has(address));
  }

  #serving(addresses: Address[]): Address | undefined {
    return addresses.find((address) => this.#health.get(address) === "serves");
  }

  #intern(addresses: Address[]): Address[] {
    for (const address of addresses) if (!this.#known.has(address.text)) this.#known.set(address.text, address);
    return addresses.map(({ text }) => this.#known.get(text)!);
  }
}
