// Routing: a view of a group's mirror keys `shards`, `worker/SESSION` and `owner/NUMBER`.

import { crc32 } from "node:zlib";
import { invalid } from "./errors";
import type { Bytes, Group, GroupWorker, Owner, View } from "./types";
import { toBuffer } from "./wire";

/** Returns the number of the key's shard, which is the same in every client. */
export function shardOf(key: Bytes, shards: number): number {
  if (!Number.isInteger(shards) || shards < 1) throw invalid(`the number of shards must be positive, not ${shards}`);
  return crc32(toBuffer(key, "the key")) % shards;
}

export function mirrorOf(name: string): string {
  if (!name || String(name).includes("/@")) throw invalid('the name of a group must not be empty or contain "/@"');
  return `_coord/group/${name}/@`;
}

export class GroupView implements Group {
  constructor(private readonly view: View, private readonly prefix: string) {}

  get current(): boolean {
    return this.view.current;
  }

  ownerOf(key: Bytes): Owner | undefined {
    const count = this.#count();
    return count > 0 ? this.#owner(shardOf(key, count)) : undefined;
  }

  workers(): GroupWorker[] {
    const start = `${this.prefix}worker/`, workers = new Map<string | undefined, GroupWorker>();
    for (const { key, value } of this.view.list()) {
      const session = key.slice(start.length);
      if (key.startsWith(start)) workers.set(session, { session, value, shards: [] });
    }
    for (let shard = 0; shard < this.#count(); shard++) workers.get(this.#owner(shard)?.session)?.shards.push(shard);
    return [...workers.values()];
  }

  close(): void {
    this.view.close();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<GroupWorker[], void, void> {
    // eslint-disable-next-line @typescript-eslint/no-unused-vars
    for await (const _ of this.view) yield this.workers();
  }

  #count(): number {
    return Number(this.view.get(`${this.prefix}shards`)?.value ?? 0);
  }

  #owner(shard: number): Owner | undefined {
    const grant = this.view.get(`${this.prefix}owner/${shard}`);
    // In a large change, a worker's key is deleted some revisions before those of its shards.
    const worker = grant && this.view.get(`${this.prefix}worker/${grant.value}`);
    return worker && { value: worker.value, session: grant.value, shard, token: grant.createRevision };
  }
}
