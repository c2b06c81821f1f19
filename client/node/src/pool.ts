// The connections to one address. Those that have carried a renewal are reserved for renewals.

import { Connection } from "./connection";
import type { Dialer } from "./dialer";
import type { Address } from "./settings";

/** Below the 120 s after which a member closes an idle connection. */
const IDLE_MS_MAX = 50_000;

export class Pool {
  readonly #all = new Set<Connection>();
  /** These two lists have the idle connections, the most recently used last. */
  readonly #reserved: Connection[] = [];
  readonly #others: Connection[] = [];

  constructor(private readonly dialer: Dialer, private readonly address: Address) {}

  get hasReserved(): boolean {
    return this.#reserved.length > 0;
  }

  /** A renewal takes any idle connection rather than wait for a handshake, which needs several turns of the loop. */
  take(forRenewal: boolean): Connection {
    for (;;) {
      const connection = (forRenewal ? this.#reserved.pop() : undefined) ?? this.#others.pop() ?? this.#surplus()
        ?? this.dial();
      if (connection.isReusable) return connection;
      connection.close();
    }
  }

  /** Sets a connection aside for the next renewal. */
  reserve(): void {
    this.put(this.take(true), true);
  }

  put(connection: Connection, forRenewal: boolean): void {
    if (connection.isReusable) (forRenewal ? this.#reserved : this.#others).push(connection);
    else connection.close();
  }

  /** Keeps only the newest of the others. A firewall may have forgotten them all, and each would cost a silence. */
  thin(): void {
    for (const connection of this.#others.splice(0, this.#others.length - 1)) connection.close();
  }

  close(): void {
    for (const connection of this.#all) connection.close();
  }

  dial(ip?: string): Connection {
    const connection = new Connection(this.dialer.dial(this.address, ip)), lists = [this.#reserved, this.#others];
    this.#all.add(connection);
    connection.socket.setTimeout(IDLE_MS_MAX).on("timeout", () => {
      if (lists.some((idle) => idle.includes(connection))) connection.close();
    }).on("close", () => {
      this.#all.delete(connection);
      for (const idle of lists) if (idle.includes(connection)) idle.splice(idle.indexOf(connection), 1);
    });
    return connection;
  }

  /** After a slow spell, the renewals may have all the connections that a member allows. They keep only one. */
  #surplus(): Connection | undefined {
    return this.#reserved.length > 1 ? this.#reserved.shift() : undefined;
  }
}
