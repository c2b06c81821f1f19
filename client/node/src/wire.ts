// The encoding of requests and responses, as client/docs/http.md describes it.

import { isUtf8 } from "node:buffer";
import { refuseGuard } from "./arguments";
import { invalid } from "./errors";
import { milliseconds } from "./settings";
import type { Bytes, Duration, Item, Lease, Range } from "./types";

export type Fields = Record<string, unknown>;
export type WireBytes = string | Buffer | { base64: string };
export type WireInteger = number | string;
export interface WireItem {
  key: WireBytes; value?: WireBytes; create_revision?: WireInteger; mod_revision: WireInteger; version?: number;
  lease?: string; remaining_ms?: number;
}

/** The shards that a worker owns. */
export interface Assignment {
  joined: boolean; version: string; revision: WireInteger;
  shards: { number: number; token: WireInteger; wanted: boolean }[];
}

const LAZY_BYTES_MIN = 1024;
const DURATIONS = new Set(["ttl", "delay", "wait", "window", "expectEvery", "elapsed", "returnWithin"]);

/** Translates options to the API's arguments. Unknown ones go along, so that the member refuses a misspelled one. */
function translate(options: object): [string, unknown][] {
  const fields: [string, unknown][] = [];
  for (const [name, given] of Object.entries(options as Fields)) {
    if (given === undefined) continue;
    const value = DURATIONS.has(name) ? `${milliseconds(name, given as Duration)}ms` : given;
    if (name === "prefix") fields.push(["key", value], ["prefix", true]);
    else if (name === "lease") fields.push([name, (value as Lease | null)?.id ?? value]);
    else fields.push([name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`), value]);
  }
  return fields;
}

/** Keys and names go into the query, because a proxy would resolve ".." in a path. */
export function encodeQuery(options: object): string {
  return translate(options).map(([name, value]) => {
    const bytes = toArgument(value, name);
    const escape = (byte: string) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`;
    return `${encodeURIComponent(name)}=${bytes.toString("latin1").replace(/[^\w./,:-]/g, escape)}`;
  }).join("&");
}

export function toArgument(value: unknown, name: string): Buffer {
  return toBuffer(/number|bigint|boolean/.test(typeof value) ? String(value) : value as Bytes, name);
}

export function encodeJson(value: unknown): string {
  if (typeof value === "bigint") return String(value);
  if (typeof value === "number" && !Number.isSafeInteger(value)) throw invalid(`${value} is not an exact integer`);
  // Escapes would make control characters six times as large, and a member refuses half a surrogate pair.
  if (ArrayBuffer.isView(value) || (typeof value === "string" && /[\p{Cc}\p{Cs}]/u.test(value))) {
    return `{"base64":"${toBuffer(value as Bytes).toString("base64")}"}`;
  }
  if (Array.isArray(value)) return `[${value.map(encodeJson).join()}]`;
  if (typeof value !== "object" || value === null) return JSON.stringify(value);
  return `{${translate(value).map(([name, field]) => `${JSON.stringify(name)}:${encodeJson(field)}`).join()}}`;
}

/** Long integers become strings, and so lose no digit. The pattern cannot occur in a string, which escapes quotes. */
export function decodeJson(text: string): unknown {
  try {
    return JSON.parse(text.replace(/([{,]\s*"\w+":\s*)(-?\d{16,})(?=\s*[,}])/g, '$1"$2"'));
  } catch {
    return undefined;
  }
}

/** Returns nothing if a proxy has changed the response. A bare value does not show by itself that it is cut short. */
export function decodeBare(headers: Map<string, string>, value: Buffer, revision: bigint): Partial<WireItem> | void {
  const [created, version, lease = "0", remaining = "0"] =
    ["create-revision", "version", "lease", "remaining-ms"].map((name) => headers.get(`coord-${name}`));
  const modified = headers.get("etag")?.replace(/^W\/|"/g, "");  // it may be weak
  const coding = headers.get("transfer-encoding")?.toLowerCase();
  if (!(coding ? coding === "chunked" : headers.has("content-length")) || headers.has("content-encoding")) return;
  if (![created, modified, version, lease, remaining].every((number) => /^\d+$/.test(number ?? ""))) return;
  if (BigInt(created!) > BigInt(modified!) || BigInt(modified!) > revision) return;
  return { value, create_revision: created, mod_revision: modified, version: Number(version), lease,
    remaining_ms: Number(remaining) || undefined };
}

export function toBuffer(bytes: Bytes, name = "the value"): Buffer {
  if (typeof bytes === "string") return Buffer.from(bytes);
  if (!ArrayBuffer.isView(bytes)) throw invalid(`${name} must be a string or a Uint8Array`);
  return Buffer.from(new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength));  // a copy, for the retries
}

export function toRange(keys: Bytes | Range, kind: "key" | "prefix"): Fields {
  return typeof keys === "object" && !ArrayBuffer.isView(keys) ? refuseGuard(keys) : { [kind]: keys ?? null };
}

function bytesOf(bytes: WireBytes = ""): Buffer {
  if (typeof bytes === "string") return Buffer.from(bytes);
  return "base64" in bytes ? Buffer.from(bytes.base64, "base64") : bytes;
}

export function textOf(bytes: WireBytes = "", decoded?: Buffer): string {
  return typeof bytes === "string" ? bytes : (decoded ?? bytesOf(bytes)).toString();
}

export function itemOf(item: WireItem): Item {
  const keyBytes = bytesOf(item.key), valueBytes = bytesOf(item.value);
  // Decoding binary data as text costs many times more than receiving it.
  const isLazy = typeof item.value !== "string" && valueBytes.length >= LAZY_BYTES_MIN && !isUtf8(valueBytes);
  const result = {
    key: textOf(item.key, keyBytes), value: isLazy ? "" : textOf(item.value, valueBytes), keyBytes, valueBytes,
    createRevision: BigInt(item.create_revision ?? 0), modRevision: BigInt(item.mod_revision),
    version: item.version ?? 0, lease: item.lease === "0" ? undefined : item.lease, remainingMs: item.remaining_ms,
  };
  return isLazy ? withLazyText(result, valueBytes) : result;
}

function withLazyText(item: Item, bytes: Buffer): Item {
  let text: string | undefined;
  return Object.defineProperty(item, "value", { get: () => text ??= bytes.toString(), set: (to: string) => text = to });
}
