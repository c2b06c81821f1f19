// Watches, which resume at any member. They have no queue: a slow reader catches up from the cluster's history.

import type { Cluster } from "./cluster";
import { CoordError, except, ignore } from "./errors";
import { LINE_BYTES_MAX, Message } from "./message";
import { bounded, limitOf, onAbort, pause, RETRY_PAUSE_MS, type Scope, throwIfAborted, within } from "./timing";
import type { Response, Stream } from "./transport";
import type { Update, WatchOptions } from "./types";
import { itemOf, type WireInteger, type WireItem } from "./wire";

/** A member reports progress every second, unless it hangs or has lost the quorum. */
const SILENCE_MS_MAX = 2500;
const DATA = "data:", NEWLINE = 10;

interface WireMessage {
  type: string;
  revision: WireInteger;
  events?: (WireItem & { type: "put" | "delete"; previous?: WireItem | null })[];
  error?: { code: string; message: string };
}

export async function* watch(cluster: Cluster, closing: AbortSignal, range: object,
  { signal, after, list = false, ...options }: WatchOptions, opened = false): AsyncGenerator<Update, void, void> {
  const signals = [signal, closing];
  for (; ; await pause(within(RETRY_PAUSE_MS * Math.random(), ...signals))) {
    try {
      const stream = await openStream(cluster, { ...range, ...options, after, list }, { signals });
      opened = true;
      if (!list) after ??= stream.revision;
      for await (const update of updates(cluster, stream, list, { signals })) {
        [after, list] = [update.revision, false];
        if (update.listed || update.events.length > 0) yield update;
      }
    } catch (error) {
      if (signal?.aborted) return;
      throwIfAborted([closing]);
      if (!opened || !cluster.mayPass(error)) throw error;
    }
  }
}

/** The stream must go to `updates`, which closes it. */
export function openStream(cluster: Cluster, query: object, scope: Scope): Promise<Response<Stream>> {
  return cluster.call<Stream>({ method: "GET", path: "kv/", query: { ...query, progress: "1s" }, stream: true },
    limitOf(cluster.settings.timeout, scope));
}

/**
 * Yields the list, if the stream has one, and then each change and each report of progress. It returns when the login
 * has ended: opening a stream again logs in if that can help, and otherwise fails with the same error.
 */
export async function* updates(cluster: Cluster, { body, address }: Response<Stream>, listed: boolean,
  scope: Scope): AsyncGenerator<Update, void, void> {
  const unsubscribe = onAbort(scope.signals, body.close);
  try {
    let events: Update["events"] = [];
    for await (const message of messages(body.parts, scope)) {
      throwIfAborted(scope.signals);
      if (message.error?.code === "unauthenticated") return;
      if (message.error) throw new CoordError(message.error.code, message.error.message);
      for (const event of message.events ?? []) {
        const { type, previous } = event;  // copying the item by a spread would cost more than parsing it
        events.push(Object.assign(itemOf(event), { type, previous: previous ? itemOf(previous) : undefined }));
      }
      if (message.type !== "change" && message.type !== "progress") continue;  // a list ends with a progress
      yield { revision: BigInt(message.revision), listed, events };
      [listed, events] = [false, []];
    }
  } catch (error) {
    throwIfAborted(scope.signals);
    if (cluster.mayPass(error)) cluster.transport.leave(address);
    throw error;
  } finally {
    unsubscribe();
    body.close();
  }
}

/** Parses server-sent events, each of which has one line of data. It ends only with an error. */
export async function* messages(body: AsyncIterable<Buffer>, scope: Scope): AsyncGenerator<WireMessage> {
  const chunks = body[Symbol.asyncIterator]();
  for (let line = new Message(LINE_BYTES_MAX); ;) {
    const chunk = await bounded(chunks.next().catch(ignore), limitOf(SILENCE_MS_MAX, scope))
      .catch(except("deadlineExceeded"));
    if (!chunk || chunk.done) throw new CoordError("connectionLost", "the watch's connection has ended or is silent");
    let start = 0;
    for (let end; (end = chunk.value.indexOf(NEWLINE, start)) >= 0; line = new Message(LINE_BYTES_MAX)) {
      line.add(chunk.value.subarray(start, end));
      start = end + 1;
      if (line.start(DATA.length) !== DATA) continue;
      const message = line.json(DATA.length);
      if (!message) throw new CoordError("internal", "a member has sent a malformed event");
      yield message as WireMessage;
    }
    line.add(chunk.value.subarray(start));
  }
}
