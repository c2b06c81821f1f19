// Checks for mistakes that the types allow or that plain JavaScript makes, and that a member could not notice.

import { invalid } from "./errors";
import { UNGUARDED, type WriteOptions } from "./types";
import type { Fields } from "./wire";

export function callable<T>(work: T): T {
  if (typeof work !== "function") throw invalid("the work must be a function, and the options come after it");
  return work;
}

/** Takes the last arguments of a write. A guard in any other form than the option would have no effect. */
export function writeOptions<T extends WriteOptions>([options = {} as T, ...surplus]: [T?]): T {
  if (typeof options !== "object" || options === null || "held" in options || surplus.length > 0) {
    throw invalid("the options of a write must be one object, such as { guard: lock }");
  }
  return options;
}

/** An option `guard` that is undefined comes from an unset variable, and must not make the write unguarded. */
export function guardOf(options: WriteOptions): string | undefined {
  if (!("guard" in options) || options.guard === UNGUARDED) return undefined;
  const guard = typeof options.guard === "string" ? options.guard : options.guard?.guard;
  if (!guard) throw invalid("the guard must be the work's argument, its field guard, or UNGUARDED");
  return guard;
}

/** Takes the options of a hold, whose only guard is UNGUARDED. The result's `guard` is never sent. */
export function withoutOptOut<T extends { guard?: unknown }>(options: T): T {
  return options.guard === UNGUARDED ? { ...options, guard: undefined } : refuseGuard(options);
}

export function refuseGuard<T extends object>(fields: T): T {
  if (!("guard" in Object(fields))) return fields;
  throw invalid("a guard has no effect here: it belongs in the options of put, delete, cas, increment or txn");
}

/** An empty bound, as from an unset variable, would extend a delete to the first or the last key. */
export function checkDeletion(range: Fields): void {
  const isEmpty = (bound: unknown) => !bound || (ArrayBuffer.isView(bound) && bound.byteLength === 0);
  // Beside an end, a member takes `key` for the start.
  const bounds = "end" in range ? ["prefix", "from", "key", "end"] : ["prefix", "from"];
  const empty = bounds.find((name) => name in range && isEmpty(range[name]));
  if (empty && range.all !== true) throw invalid(`"${empty}" is empty: a delete then needs the option all`);
}

/** Checks a transaction, or any of its parts. */
export function checkTxn(part: unknown): void {
  if (typeof part !== "object" || part === null || ArrayBuffer.isView(part)) return;
  const fields = refuseGuard(part as Fields);
  if (fields.op === "delete" || fields.op === "del") checkDeletion(fields);
  Object.values(fields).forEach(checkTxn);
}
