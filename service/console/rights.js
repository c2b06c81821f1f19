// What the current user may do, so that views ask only for that. The member still decides.

import { fromJson } from "./bytes.js";
import { h, muted, name } from "./dom.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {{from: Bytes, end: Bytes | null}} Range `end` is excluded; null: there is none. */

/**
 * Null for an administrator, and while access control is off.
 * @type {import("./api.js").Rule[] | null}
 */
let rules = null;

/** @param {import("./api.js").Login} login */
export function setRights({ enabled, admin, roles = [] }) {
  rules = enabled && !admin ? roles.flatMap((role) => role.rules) : null;
}

export const isAdmin = () => rules === null;

export function mayBackUp() {
  const own = rules?.filter((rule) => rule.right === "backup");
  return !own || (own.length > 0 && !own.some((rule) => rule.deny));
}

/** @param {Bytes} prefix @returns {Range} */
export function prefixRange(prefix) {
  let size = prefix.length;
  while (prefix[size - 1] === "\xff") size--;
  const end = size > 0 ? prefix.slice(0, size - 1) + String.fromCharCode(prefix.charCodeAt(size - 1) + 1) : null;
  return { from: prefix, end };
}

/** @param {Range} range */
export const isPrefix = ({ from, end }) => end === prefixRange(from).end;

/** @param {Range} range */
export const isSingle = ({ from, end }) => end === `${from}\0`;

/** @param {Range} range @param {Bytes} key */
export const contains = ({ from, end }, key) => from <= key && (end === null || key < end);

/** @param {import("./api.js").Rule} rule @returns {Range} */
export function rangeOf({ key, prefix, from, end }) {
  if (key === undefined) return { from: fromJson(from), end: end === undefined ? null : fromJson(end) };
  return prefix ? prefixRange(fromJson(key)) : { from: fromJson(key), end: `${fromJson(key)}\0` };
}

/**
 * The parts of a prefix on which the user has a right, in order.
 * @param {"read" | "write" | "lock"} right @param {Bytes} prefix
 */
export function allowed(right, prefix) {
  const whole = prefixRange(prefix);
  if (rules === null) return [whole];
  const own = rules.filter((rule) => rule.right === right).map((rule) => ({ ...rangeOf(rule), deny: rule.deny }));
  // The same rules apply to all keys between two neighbouring bounds.
  const bounds = new Set([prefix, ...own.flatMap(({ from, end }) => [from, end ?? from])]);
  const starts = [...bounds].filter((bound) => contains(whole, bound)).sort();
  /** @type {Range[]} */
  const parts = [];
  starts.forEach((from, index) => {
    const applying = own.filter((rule) => contains(rule, from));
    if (applying.length === 0 || applying.some((rule) => rule.deny)) return;
    const end = starts[index + 1] ?? whole.end;
    const last = parts.at(-1);
    if (last?.end === from) last.end = end;
    else parts.push({ from, end });
  });
  return parts;
}

/**
 * The parts of a prefix in which the user can list locks, jobs and groups.
 * @param {Bytes} prefix
 */
export const listableLocks = (prefix) => allowed("lock", prefix).filter((range) => isPrefix(range) || isSingle(range));

/** @param {Bytes} key */
export const mayWrite = (key) => allowed("write", key)[0]?.from === key;

/** @param {Bytes} prefix */
export function mayReadAll(prefix) {
  const [first] = allowed("read", prefix);
  return first?.from === prefix && isPrefix(first);
}

/** @param {Range} range @param {string} nouns */
export function describeRange(range, nouns) {
  const { from, end } = range;
  if (isSingle(range)) return h("span", "", muted("exactly "), name(from));
  if (isPrefix(range)) return h("span", "", muted(from ? `${nouns} starting with ` : `all ${nouns}`), name(from));
  const upper = end === null ? [] : [muted(" before "), name(end)];
  return h("span", "", muted(from ? `${nouns} from ` : nouns), name(from), ...upper);
}
