// Views: local copies of a prefix. The rules are in client/docs/contract.md.

import { asCoordError, CoordError, describe, hasCode, invalid } from "./errors";
import type { Loop } from "./loop";
import { Bell, limitOf, pause, type Scope, throwIfAborted, within } from "./timing";
import type { Bytes, CallOptions, Item, Update, View, ViewUpdate } from "./types";
import { openStream, updates } from "./watch";
import { toBuffer, type WireInteger } from "./wire";

/** The index of a key. It is exact for any bytes, and sorts like them. */
function idOf(key: Bytes): string {
  return toBuffer(key, "the key").toString("latin1");
}

/** A small buffer is a part of a block of 64 KiB, and each key that has changed by itself would keep another alive. */
function unpooled(bytes: Uint8Array): Uint8Array {
  return bytes.length < bytes.buffer.byteLength ? Buffer.from(new Uint8Array(bytes).buffer) : bytes;
}

/** The keys, and the loop that follows them. It does not keep the process alive; only a waiting reader does. */
export class Copy {
  readonly items = new Map<string, Item>();
  /** Undefined until the first list has arrived. */
  revision?: bigint;
  current = false;
  /** The open views. */
  users = 0;
  /** For each iteration: the keys that have changed since its last update, as they were then. */
  readonly readers = new Set<Map<string, Item | undefined>>();
  readonly news = new Bell();
  /** Aborted with the CoordError that the reads then throw. */
  readonly end = new AbortController();
  readonly scope: Scope;
  #needsList = true;

  constructor(private readonly loop: Loop, private readonly prefix: Buffer) {
    this.scope = { signals: [this.end.signal, loop.sessions.closing], background: true };
    void this.#run();
  }

  async #run(): Promise<void> {
    const { loop, scope } = this;
    while (!scope.signals.some((signal) => signal?.aborted)) {
      await loop.repeat(() => this.#follow(), scope).catch((error) => {
        // The program may never read again, and so never see the error.
        if (loop.accepted) loop.log(`${describe(error)}; giving up ${loop.subject}`);
        this.end.abort(asCoordError(error));
      });
    }
  }

  /** Applies one stream until it breaks. */
  async #follow(): Promise<void> {
    const { prefix, scope } = this, { cluster } = this.loop.sessions, list = this.#needsList;
    try {
      // A stream does not show where the history ends and the present begins.
      const { body } = await cluster.call<{ revision: WireInteger }>(
        { method: "GET", path: "kv/", query: { prefix, limit: 1, keysOnly: true } },
        limitOf(cluster.settings.timeout, scope));
      const stream = await openStream(cluster, list ? { prefix, list } : { prefix, after: this.revision }, scope);
      this.loop.accepted = true;
      for await (const update of updates(cluster, stream, list, scope)) {
        const current = update.revision >= BigInt(body.revision);
        if (update.listed && !current) {  // it may be older than the copy
          cluster.transport.leave(stream.address);
          throw new CoordError("noQuorum", `${stream.address.text} lags behind the cluster`);
        }
        this.#apply(update, current);
      }
    } catch (error) {
      this.#needsList ||= hasCode(error, "compacted");
      throw error;
    } finally {
      this.current = false;
      this.news.ring();
    }
  }

  #apply({ revision, listed, events }: Update, current: boolean): void {
    if (listed) for (const id of this.items.keys()) this.#set(id, undefined);
    for (const { type, ...item } of events) {
      delete item.previous;
      if (!listed) [item.keyBytes, item.valueBytes] = [unpooled(item.keyBytes), unpooled(item.valueBytes)];
      this.#set(idOf(item.keyBytes), type === "put" ? item : undefined);
    }
    [this.revision, this.current, this.#needsList] = [revision, current, false];
    this.news.ring();
  }

  #set(id: string, item: Item | undefined): void {
    for (const changed of this.readers) {
      const reported = changed.has(id) ? changed.get(id) : this.items.get(id);
      if (reported?.modRevision === item?.modRevision) changed.delete(id);
      else changed.set(id, reported);
    }
    if (item) this.items.set(id, item);
    else this.items.delete(id);
  }
}

/** One user's access to a copy, which lasts until its last view is closed. */
export class CopyView implements View {
  readonly #copy: Copy;
  readonly #closed = new AbortController();
  readonly #signals: Scope["signals"];

  private constructor(copy: Copy) {
    this.#copy = copy;
    this.#signals = [this.#closed.signal, ...copy.scope.signals];
    copy.users++;
  }

  /** Waits for the first list. */
  static async open(copy: Copy, options: CallOptions): Promise<CopyView> {
    const view = new CopyView(copy);
    try {
      const unknown = Object.keys(options).find((name) => name !== "signal");
      if (unknown) throw invalid(`a view has no option "${unknown}": only signal limits its wait`);
      for (const signals = [options.signal, ...view.#signals]; ;) {
        throwIfAborted(signals);
        if (copy.revision !== undefined) return view;
        await pause(within(Infinity, copy.news.signal, ...signals));
      }
    } catch (error) {
      view.close();
      throw error;
    }
  }

  get current(): boolean {
    return this.#copy.current && !this.#signals.some((signal) => signal?.aborted);
  }

  get revision(): bigint {
    return this.#read().revision!;
  }

  get(key: Bytes): Item | undefined {
    return this.#read().items.get(idOf(key));
  }

  list(): Item[] {
    const { items } = this.#read();
    return [...items.keys()].sort().map((id) => items.get(id)!);
  }

  close(): void {
    if (!this.#closed.signal.aborted && --this.#copy.users === 0) this.#copy.end.abort();
    this.#closed.abort(new CoordError("cancelled", "the view was closed"));
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<ViewUpdate, void, void> {
    const { items, readers, news } = this.#copy, changed = new Map<string, Item | undefined>();
    for (const id of items.keys()) changed.set(id, undefined);
    readers.add(changed);
    try {
      for (let reported: boolean | undefined; !this.#closed.signal.aborted;) {
        const { revision, current } = this;
        if (changed.size === 0 && current === reported) {
          await pause(within(Infinity, news.signal, ...this.#signals));
          continue;
        }
        const events = [...changed.keys()].sort().map((id) => {
          const item = items.get(id), previous = changed.get(id);
          return { ...(item ?? previous!), type: item ? "put" as const : "delete" as const, previous };
        });
        changed.clear();
        yield { revision, current: reported = current, events };
      }
    } finally {
      readers.delete(changed);
    }
  }

  #read(): Copy {
    throwIfAborted(this.#signals);
    return this.#copy;
  }
}
