// Watches, which resume at any member. They have no queue: a slow reader catches up from the cluster's history.

import type { Cluster } from "./cluster";
import { CoordError, hasCode, ignore } from "./errors";
import { bounded, type Limit, onAbort, pause, RETRY_PAUSE_MS, throwIfAborted, within } from "./timing";
import type { Response, Stream } from "./transport";
import type { Update, WatchOptions } from "./types";
import { decodeJson, itemOf, type WireInteger, type WireItem } from "./wire";

/** A member reports progress every second, unless it hangs or has lost the quorum. */
const SILENCE_MS_MAX = 2500;

interface Message {
  type: string;
  revision: WireInteger;
  events?: (WireItem & { type: "put" | "delete"; previous?: WireItem | null })[];
  error?: { code: string; message: string };
}

export async function* watch(cluster: Cluster, closing: AbortSignal, range: object,
  { signal, after, list = false, ...options }: WatchOptions, opened = false): AsyncGenerator<Update, void, void> {
  const signals = [signal, closing];
  for (; ; await pause(within(RETRY_PAUSE_MS * Math.random(), ...signals))) {
    let stream: Response<Stream> | undefined;
    const unsubscribe = onAbort(signals, () => stream?.body.close());
    try {
      const query = { ...range, ...options, after, list, progress: "1s" };
      stream = await cluster.call<Stream>(
        { method: "GET", path: "kv/", query, stream: true }, within(cluster.settings.timeout, ...signals));
      opened = true;
      if (!list) after ??= stream.revision;
      let events: Update["events"] = [];
      for await (const message of messages(stream.body.text, signals)) {
        throwIfAborted(signals);
        if (message.error) throw new CoordError(message.error.code, message.error.message);
        for (const { type, previous, ...item } of message.events ?? []) {
          events.push({ ...itemOf(item), type, previous: previous ? itemOf(previous) : undefined });
        }
        if (message.type !== "change" && message.type !== "progress") continue;  // a list ends with a progress
        after = BigInt(message.revision);
        if (list || events.length > 0) yield { revision: after, listed: list, events };
        [list, events] = [false, []];
      }
    } catch (error) {
      if (signal?.aborted) return;
      throwIfAborted([closing]);
      // Opening it again logs in if that can help, and otherwise fails with the same error.
      if (stream && hasCode(error, "unauthenticated")) continue;
      if (!opened || !cluster.mayPass(error)) throw error;
      if (stream) cluster.transport.leave(stream.address);
    } finally {
      unsubscribe();
      stream?.body.close();
    }
  }
}

/** Parses server-sent events, each of which has one line of data. It ends only with an error. */
export async function* messages(body: AsyncIterable<string>, signals: Limit["signals"]): AsyncGenerator<Message> {
  const chunks = body[Symbol.asyncIterator]();
  for (let partial = ""; ;) {
    const chunk = await bounded(chunks.next().catch(ignore), within(SILENCE_MS_MAX, ...signals));
    if (!chunk || chunk.done) throw new CoordError("connectionLost", "the watch's connection has ended");
    const lines = chunk.value.split("\n");
    lines[0] = partial + lines[0];
    partial = lines.pop()!;
    for (const line of lines.filter((each) => each.startsWith("data:"))) {
      const message = decodeJson(line.slice("data:".length));
      if (!message) throw new CoordError("internal", "a member has sent a malformed event");
      yield message as Message;
    }
  }
}
