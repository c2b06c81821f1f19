// The calls of ../openapi.json that the console makes, and their types.

import { fromJson, toArray } from "./bytes.js";
import { ApiError, readEvents, requestJson, requestText } from "./request.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {import("./bytes.js").JsonBytes} JsonBytes */
/** @typedef {import("./request.js").Query} Query */

/**
 * @typedef {{key: Bytes, value: Bytes, createRevision: number, modRevision: number, version: number,
 *   lease: string | null}} Item
 * @typedef {{path: Bytes, isFolder: boolean}} Entry
 * @typedef {{revision: number, time: string | null, author: Bytes, value: Bytes | null,
 *   version: number | undefined}} Version `value` is null for a deletion.
 * @typedef {{type: "put" | "delete", key: JsonBytes, value?: JsonBytes, mod_revision: number}} Change
 */

/**
 * @typedef {{name: string, id: string, role: "leader" | "voter" | "learner", endpoint: string, active?: boolean,
 *   replication?: string, behind?: number, caught_up?: boolean, obstacle?: string}} Member
 * @typedef {{cluster: string, member: string, leader: string | null, term: number, members: Member[]}} Members
 * @typedef {{setting: string, prefix: JsonBytes | null, limit: number, used: number, refused: number}} Quota
 * @typedef {{role: string, commit_index: number, applied_index: number, revision: number,
 *   compact_revision: number, version: string, feature_level_waits_for: string | null, uptime_ms: number,
 *   log_bytes: number, state_bytes: number, leases: number, watches: number, connections: number,
 *   disk_free_bytes: number, disk_reserve_bytes: number, quotas: Quota[], warnings: string[]}} Status
 */

/**
 * @typedef {{name: JsonBytes, host: JsonBytes, pid: number}} Process
 * @typedef {Process & {session: string, token: number, since: string | null, mode: string, take: number,
 *   name_count: number, delay_ms: number}} Holder
 * @typedef {{name: JsonBytes, mode?: string, permits?: number, value?: JsonBytes, holders: Holder[],
 *   waiters: Holder[], delayed: Holder[]}} Lock
 * @typedef {{name: JsonBytes, election: boolean}} LockName
 * @typedef {Process & {id: string, ttl_ms: number, remaining_ms: number, session: boolean, attached_keys: number,
 *   held: LockName[], waiting: LockName[], granted: string | null, owner: string | null,
 *   keys?: JsonBytes[]}} Lease
 */

/**
 * @typedef {{enabled: boolean, user: string | null, admin: boolean, ttl_ms: number, token?: string}} Login
 * @typedef {{name: string, roles: string[], has_password: boolean}} User
 * @typedef {{right: string, deny: boolean, key?: JsonBytes, prefix?: boolean, from?: JsonBytes,
 *   end?: JsonBytes}} Rule
 * @typedef {{name: string, rules: Rule[]}} Role
 * @typedef {{locks: Lock, elections: Lock, leases: Lease, users: User, roles: Role}} Listed
 */

// Keys go in the query, because browsers remove "." and ".." from paths.
const kKeys = "/v1/kv/";
const kVersionsPerPage = 20;

/** @param {string} path @param {AbortSignal} signal @param {Query} query */
const get = (path, signal, query = {}) => requestJson("GET", path, { query, signal });

/**
 * @param {Bytes} key @param {AbortSignal | undefined} signal
 * @param {Item | null | undefined} known is returned, without transferring the value, if it is current
 * @returns {Promise<Item | null>}
 */
export async function getKey(key, signal = undefined, known = null) {
  /** @type {Record<string, string>} */
  const headers = known ? { "If-None-Match": `"${known.modRevision}"` } : {};
  try {
    const item = await requestJson("GET", kKeys, { query: { key }, headers, signal });
    return {
      key,
      value: fromJson(item.value),
      createRevision: item.create_revision,
      modRevision: item.mod_revision,
      version: item.version,
      lease: item.lease === "0" ? null : item.lease,
    };
  } catch (error) {
    if (error instanceof ApiError && error.status === 304) return known;
    if (error instanceof ApiError && error.code === "notFound") return null;
    throw error;
  }
}

/**
 * Writes a key, keeping its lease, if it is still `expected`. Otherwise returns its current state.
 * @param {Bytes} key @param {Item | null} expected null: it must not exist @param {Bytes | null} value null deletes
 * @returns {Promise<{succeeded: boolean, current: Item | null}>}
 */
export async function swap(key, expected, value) {
  /** @type {Record<string, string>} */
  const headers = expected ? { "If-Match": `"${expected.modRevision}"` } : { "If-None-Match": "*" };
  try {
    if (value === null) await requestText("DELETE", kKeys, { query: { key }, headers });
    else await requestText("PUT", kKeys, { query: { key, lease: expected?.lease }, headers, body: toArray(value) });
    return { succeeded: true, current: null };
  } catch (error) {
    if (error instanceof ApiError && error.status === 412) return { succeeded: false, current: await getKey(key) };
    throw error;
  }
}

/**
 * The keys and subfolders directly below `prefix`, in order from `from` on: at least `count`, if there are.
 * @param {Bytes} prefix @param {Bytes} from @param {number} count @param {AbortSignal} signal
 */
export async function listFolder(prefix, from, count, signal) {
  const query = { key: prefix, prefix: true, from: from !== prefix && from, separator: "/", keys_only: true };
  /** @type {Entry[]} */
  const entries = [];
  /** @type {string | null} */
  let cursor = null;
  do {
    /** @type {{items: {key: JsonBytes}[], prefixes?: JsonBytes[], cursor: string | null}} */
    const page = await get(kKeys, signal, { ...query, limit: count, cursor });
    for (const { key } of page.items) entries.push({ path: fromJson(key), isFolder: false });
    for (const folder of page.prefixes ?? []) entries.push({ path: fromJson(folder), isFolder: true });
    cursor = page.cursor;
  } while (cursor !== null && entries.length < count);
  return entries.sort((a, b) => (a.path < b.path ? -1 : 1));
}

/**
 * @param {Bytes} key @param {string | null} cursor @param {AbortSignal} signal
 * @returns {Promise<{items: Version[], cursor: string | null}>}
 */
export async function keyHistory(key, cursor, signal) {
  const page = await get("/v1/history/", signal, { key, cursor, limit: kVersionsPerPage });
  const items = page.versions.map((/** @type {any} */ { revision, time, author, deleted, value, version }) => ({
    revision,
    time,
    version,
    author: fromJson(author),
    value: deleted ? null : fromJson(value),
  }));
  return { items, cursor: page.cursor };
}

/**
 * Reports whole revisions, and progress without changes, until it fails.
 * @param {Bytes} prefix @param {number | null} after null: from now on @param {AbortSignal} signal
 * @param {(message: {revision: number, events: Change[]}) => void} onRevision
 */
export function watch(prefix, after, signal, onRevision) {
  return readEvents(kKeys, { key: prefix, prefix: true, after, progress: "5s" }, signal, onRevision);
}

/**
 * @template {keyof Listed} K
 * @param {K} kind @param {Query} query @param {AbortSignal} signal
 * @returns {Promise<{items: Listed[K][], cursor: string | null}>}
 */
export async function list(kind, query, signal) {
  const page = await get(`/v1/${kind}`, signal, query);
  return { items: page[kind], cursor: page.cursor };
}

/** @param {string} id in decimal @param {AbortSignal} signal @returns {Promise<Lease | null>} */
export async function getLease(id, signal) {
  if (!/^\d+$/.test(id)) return null;
  try {
    return await get(`/v1/leases/${id}`, signal);
  } catch (error) {
    if (error instanceof ApiError && (error.status === 404 || error.status === 410)) return null;
    throw error;
  }
}

/** @type {Members | null} */
let lastMembers = null;

/** @param {AbortSignal} signal @returns {Promise<Members>} */
export async function members(signal) {
  return (lastMembers = await get("/v1/members", signal));
}

/** The other members' consoles, as of the last answer to members(). */
export function otherMembers() {
  const others = (lastMembers?.members ?? []).filter(({ id }) => id !== lastMembers?.member);
  return others
    .filter(({ endpoint }) => /^[\w.:[\]-]+$/.test(endpoint))
    .map(({ name, endpoint }) => ({ name, origin: `${location.protocol}//${endpoint}` }));
}

/** @param {string} id @param {AbortSignal} signal @returns {Promise<Status>} */
export const memberStatus = (id, signal) => get(`/v1/members/${id}/status`, signal, { timeout: "1s" });

/** @param {AbortSignal} signal */
export const metrics = (signal) => requestText("GET", "/metrics", { signal, headers: { Accept: "text/plain" } });

/** @param {AbortSignal} signal @returns {Promise<Login>} */
export const currentLogin = (signal) => get("/v1/auth", signal);

/** @param {string} user @param {string} password @returns {Promise<Login>} */
export const logIn = (user, password) => requestJson("POST", "/v1/login", { body: JSON.stringify({ user, password }) });

/** @param {AbortSignal} signal @returns {Promise<Login>} */
export const renewLogin = (signal) => requestJson("POST", "/v1/login/renew", { signal });

export const logOut = () => requestText("POST", "/v1/logout");
