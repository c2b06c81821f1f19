// `coord/testing`: a real member for an application's own tests. It needs no test framework.

import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, mkdtempSync, openSync, readFileSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Client } from "./client";
import { Cluster } from "./cluster";
import { CoordError, describe, except, ignore } from "./errors";
import { mirrorOf } from "./group";
import { readSettings } from "./settings";
import { bounded, within } from "./timing";
import type { Request } from "./transport";
import type { ClientOptions } from "./types";
import type { Fields, WireInteger, WireItem } from "./wire";

/** Of a start and of a break, on a busy machine. */
const TIMEOUT_MS = 30_000;
/** Cleans up when its input ends, so also if this process is killed. The last line has the running member's id. */
const WATCHDOG = 'while read line; do member=$line; done; [ -z "$member" ] || kill -KILL "$member"; rm -rf "$0"';

interface WireHolder { session: string; token?: WireInteger; delay_ms: number }

/** A cluster of one member, on a free port of 127.0.0.1 and in a temporary directory. */
export class Server implements AsyncDisposable {
  readonly endpoint: string;
  readonly #directory = mkdtempSync(join(tmpdir(), "coord-"));
  readonly #watchdog = spawn("/bin/sh", ["-c", WATCHDOG, this.#directory],
    { detached: true, stdio: ["pipe", "ignore", "ignore"] });
  readonly #reservation: net.Socket[];
  readonly #flags: string[];
  readonly #clients: Client[] = [];
  #member?: ChildProcess;
  #closed?: Promise<void>;

  private constructor(reservation: net.Socket[], flags: string[]) {
    this.endpoint = `127.0.0.1:${reservation[0]!.localPort}`;
    this.#reservation = reservation;
    // On a given peer port, a new member first listens for a second for a cluster that knows the address.
    this.#flags = [`--data-dir=${join(this.#directory, "data")}`, `--listen-client=${this.endpoint}`,
      "--listen-peer=127.0.0.1:0", ...flags];
    this.#watchdog.unref();
    this.#watchdog.stdin.on("error", ignore);
  }

  /** Starts the `coordd` that the variable COORDD names, or else the one on the PATH, with these further flags. */
  static async start(...flags: string[]): Promise<Server> {
    if (process.platform !== "linux") throw new Error("coordd runs only on Linux");
    const server = new Server(await reservePort(), flags);
    await server.start().catch(async (error: unknown) => {
      await server.close();
      throw error;
    });
    return server;
  }

  /** What the member has logged. */
  get log(): string {
    return readFileSync(join(this.#directory, "log"), "utf8");
  }

  /** Returns a new client that ignores the COORDCTL_ variables, and is closed with the server. */
  client(options: ClientOptions = {}): Client {
    this.#clients.push(new Client({ endpoints: this.endpoint, env: {}, ...options }));
    return this.#clients.at(-1)!;
  }

  /**
   * Takes the lock from its holders. They notice within a quarter of their TTL, or at a guarded write. The next holder
   * starts at once, unless the hold has a `delay`.
   */
  async breakLock(name: string): Promise<void> {
    await this.#breakHolders("locks/", name);
  }

  /** Like `breakLock`, for the leader. */
  async breakElection(name: string): Promise<void> {
    await this.#breakHolders("elections/", name);
  }

  /** Takes the shard from its owner, which may get it again with a new token. */
  async breakShard(name: string, shard: number): Promise<void> {
    const owner = await this.#call<WireItem>("GET", "kv/", { key: `${mirrorOf(name)}owner/${shard}` })
      .catch(except("notFound"));
    if (!owner) throw new CoordError("lockNotFound", `nobody holds shard ${shard} of "${name}"`);
    const { workers } = await this.#call<{ workers: WireHolder[] }>("GET", "groups/", { name });
    const skipDelay = workers.find(({ session }) => session === owner.value)?.delay_ms === 0;
    await this.#call("DELETE", "groups/", { name, shard, token: owner.create_revision, break: true, skipDelay });
  }

  /** Kills the member. Its data and its endpoint stay. */
  async stop(): Promise<void> {
    const member = this.#member;
    if (member?.pid && member.kill("SIGKILL")) await bounded(once(member, "exit"), within(TIMEOUT_MS));
  }

  /** Starts the member after `stop`, and waits until it serves. */
  async start(): Promise<void> {
    if (this.#closed) throw new Error("the server is closed");
    const member = this.#member ??= this.#spawn(), ended = new AbortController();
    member.once("error", (error) => ended.abort(error)).once("exit", () => ended.abort());
    try {
      await this.#call("GET", "kv/", { key: "ready" }, ended.signal).catch(except("notFound", "unauthenticated"));
    } catch (error) {
      await this.stop();
      throw new Error(member.pid ? `coordd did not start:\n${this.log}`
        : `${describe(ended.signal.reason)}: put coordd on the PATH, or set COORDD to its path`, { cause: error });
    }
  }

  /** The cluster is down while the action runs. */
  async outage<T>(action: () => T | PromiseLike<T>): Promise<T> {
    await this.stop();
    try {
      return await action();
    } finally {
      await this.start();
    }
  }

  /** Closes the server's clients, ends the member, and deletes its data. */
  close(): Promise<void> {
    return this.#closed ??= (async () => {
      await Promise.all(this.#clients.map((client) => client.close()));
      await this.stop();
      for (const socket of this.#reservation) socket.destroy();
      this.#watchdog.stdin.end();
      await bounded(once(this.#watchdog, "exit"), within(TIMEOUT_MS));
    })();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #spawn(): ChildProcess {
    const inherited = Object.entries(process.env).filter(([name]) => !/^COORDD?_/.test(name));
    // Flags override these two.
    const env = { ...Object.fromEntries(inherited), COORD_BUSY_POLL_US: "0", COORD_STORAGE_RESERVE: "0" };
    const log = openSync(join(this.#directory, "log"), "a");
    const member = spawn(process.env.COORDD || "coordd", this.#flags, { env, stdio: ["ignore", log, log] });
    closeSync(log);
    member.unref();
    this.#watchdog.stdin.write(`${member.pid ?? ""}\n`);
    return member.once("exit", () => {
      this.#member = undefined;
      this.#watchdog.stdin.write("\n");
    });
  }

  async #breakHolders(path: string, name: string): Promise<void> {
    const shown = await this.#call<{ holders: WireHolder[] }>("GET", path, { name })
      .catch(except("lockNotFound", "noLeaderElected"));
    if (!shown?.holders.length) throw new CoordError("lockNotFound", `nobody holds "${name}"`);
    for (const [token, delay] of new Map(shown.holders.map((holder) => [holder.token, holder.delay_ms]))) {
      await this.#call("DELETE", path, { name, token, break: true, skipDelay: delay === 0 });
    }
  }

  async #call<T>(method: Request["method"], path: string, query: Fields, signal?: AbortSignal): Promise<T> {
    const cluster = new Cluster(readSettings({ endpoints: this.endpoint, env: {} }));
    try {
      return (await cluster.call<T>({ method, path, query }, within(TIMEOUT_MS, signal))).body;
    } finally {
      cluster.transport.close();
    }
  }
}

/**
 * Returns both ends of a connection, the accepted one first. The member can listen on that end's port, and the kernel
 * assigns the port to nothing else, also during an outage.
 */
async function reservePort(): Promise<net.Socket[]> {
  const listener = net.createServer().listen(0, "127.0.0.1");
  await once(listener, "listening");
  const dialed = net.connect((listener.address() as net.AddressInfo).port, "127.0.0.1");
  const [accepted] = await once(listener, "connection") as [net.Socket];
  listener.close();
  return [accepted, dialed].map((socket) => socket.on("error", ignore).unref());
}
