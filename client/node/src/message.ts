// A response's body or a watch's line while it arrives, and the limits that keep it from exhausting the memory.

import { constants } from "node:buffer";
import { getHeapStatistics } from "node:v8";
import { CoordError } from "./errors";
import { decodeJson } from "./wire";

/** The text, a copy of it and its parsed strings can each take twice their bytes of the heap. */
const HEAP_SHARE = Math.floor(getHeapStatistics().heap_size_limit / 6);
/** A member's body has at most 16 MiB of data, which escapes can make six times as long. */
const BODY_BYTES_MAX = Math.min(256 * 2 ** 20, HEAP_SHARE);
/** A member does not limit the previous values of one revision. */
export const LINE_BYTES_MAX = Math.min(constants.MAX_STRING_LENGTH, HEAP_SHARE);
/** A transaction reads up to 100,000 keys, with ten values each. Parsed, the three bytes of "{}," take 64. */
const VALUES_MAX = 1_200_000;
/** Fewer bytes fit the heap whatever they hold, and a list's page is not scanned before it is parsed. */
const UNCOUNTED_BYTES_MAX = Math.max(VALUES_MAX, HEAP_SHARE / 64);
const EMPTY = Buffer.alloc(0);
const [QUOTE, BACKSLASH, COMMA, BRACE, BRACKET] = Buffer.from('"\\,{[');

/** The bytes lie in one buffer outside the heap, because a list of tiny parts would take many times their size. */
export class Message {
  #buffer: Buffer = EMPTY;
  length = 0;

  constructor(private readonly bytesMax = BODY_BYTES_MAX) {}

  add(part: Buffer): void {
    const { bytesMax } = this, length = this.length + part.length;
    if (length > bytesMax) throw tooLarge(`${Math.round(bytesMax / 2 ** 20)} MiB`);
    if (this.length === 0) this.#buffer = part;
    else {
      if (length > this.#buffer.length) this.#buffer = Buffer.concat([this.#buffer], Math.min(2 * length, bytesMax));
      part.copy(this.#buffer, this.length);
    }
    this.length = length;
  }

  start(bytes: number): string {
    return this.#buffer.toString("utf8", 0, Math.min(bytes, this.length));
  }

  /** A copy, which does not keep the larger buffer alive. */
  bytes(): Buffer {
    return Buffer.from(this.#buffer.subarray(0, this.length));
  }

  /** Returns nothing unless the bytes after the offset are JSON. */
  json(offset = 0): unknown {
    const bytes = this.#buffer.subarray(offset, this.length);
    if (bytes.length > UNCOUNTED_BYTES_MAX && countValues(bytes) > VALUES_MAX) throw tooLarge(`${VALUES_MAX} values`);
    return decodeJson(bytes.toString());
  }
}

function countValues(json: Buffer): number {
  let count = 0;
  for (let index = 0, inString = false; index < json.length; index++) {
    const byte = json[index];
    if (byte === BACKSLASH) index++;
    else if (byte === QUOTE) inString = !inString;
    else if (!inString && (byte === COMMA || byte === BRACE || byte === BRACKET)) count++;
  }
  return count;
}

function tooLarge(limit: string): CoordError {
  return new CoordError("requestTooLarge", `a response exceeds the client's limit of ${limit}`, "unknown");
}
