// The calls of ../openapi.json that the console makes, and their types.

import { containsIgnoringCase, fromJson, fromText, toArray } from "./bytes.js";
import { ApiError, basic, readEvents, requestDownload, requestJson, requestText } from "./request.js";
import { allowed, contains, isPrefix, isSingle, prefixRange } from "./rights.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */
/** @typedef {import("./bytes.js").JsonBytes} JsonBytes */
/** @typedef {import("./request.js").Query} Query */
/** @typedef {import("./rights.js").Range} Range */

/**
 * @typedef {{key: Bytes, value: Bytes, createRevision: number, modRevision: number, version: number,
 *   lease: string | null, expires: string | null}} Item
 * @typedef {{path: Bytes, isFolder: boolean}} Entry
 * @typedef {{keys: number | null, bytes: number}} Usage of a folder, or the size of a key's value
 * @typedef {{revision: number, time: string | null, author: Bytes, value: Bytes | null,
 *   version: number | undefined}} Version `value` is null for a deletion.
 * @typedef {{type: "put" | "delete", key: JsonBytes, value?: JsonBytes, mod_revision: number}} Change
 */

/**
 * @typedef {{name: string, id: string, role: "leader" | "voter" | "learner", endpoint: string, active?: boolean,
 *   replication?: string, behind?: number, caught_up?: boolean, obstacle?: string, down_since?: string,
 *   down_reason?: string, draining?: boolean}} Member
 * @typedef {{cluster: string, member: string, leader: string | null, term: number, members: Member[],
 *   no_room?: string}} Members
 * @typedef {{setting: string, prefix: JsonBytes | null, limit: number, used: number, refused: number}} Quota
 * @typedef {{role: string, commit_index: number, applied_index: number, revision: number,
 *   compact_revision: number, version: string, uptime_ms: number,
 *   log_bytes: number, state_bytes: number, leases: number, watches: number, connections: number,
 *   disk_free_bytes: number, disk_reserve_bytes: number, quotas: Quota[], warnings: string[],
 *   feature_level: number, load?: Load}} Status
 * @typedef {{bounds_us: number[], requests: number[], log_syncs: number[], failed_requests: number,
 *   resident_bytes: number}} Load
 * @typedef {{name: string, message: string}} Missing a member that did not answer
 * @typedef {{time: string, kind: string, warning: boolean, text: string}} ClusterEvent
 * @typedef {{name: string, cluster: string | null, differs: boolean,
 *   members: {name: string, value: string | null, own: string | null, source: string}[]}} Setting
 */

/**
 * @typedef {object} Activity a connection, a watch or a row of top, each with some of these fields
 * @property {string} id @property {string | null} member @property {string | null} user @property {string} host
 * @property {string | null} address @property {string | null} name @property {number | null} pid
 * @property {string | null} protocol @property {string | null} connection
 * @property {string} kind @property {JsonBytes} key @property {number} key_bytes @property {JsonBytes | null} end
 * @property {number} ranges @property {number} age_ms @property {number} idle_ms @property {number} watches
 * @property {number} lag
 * @property {Record<"requests" | "reads" | "writes" | "refused" | "events" | "read_bytes" | "written_bytes",
 *   number>} rates
 */

/**
 * @typedef {{name: JsonBytes, host: JsonBytes, pid: number}} Process
 * @typedef {Process & {session: string, token: number, since: string | null, mode: string, take: number,
 *   name_count: number, delay_ms: number, user: string | null, stopping?: boolean}} Holder
 * @typedef {{name: JsonBytes, mode?: string, permits?: number, value?: JsonBytes, holders: Holder[],
 *   waiters: Holder[], delayed: Holder[]}} Lock
 * @typedef {Process & {session: string, token: number, since: string | null, ended: string | null, cause: string,
 *   by: string | null, user: string | null, value: JsonBytes | null}} PastHold
 * @typedef {{name: JsonBytes, election: boolean}} LockName
 * @typedef {Process & {session: string, value: JsonBytes, leaving: boolean, id?: JsonBytes | null,
 *   standby?: boolean}} Worker
 * @typedef {{number: number, session: string | null, token: number | null, wanted: boolean, wanted_ms: number,
 *   delay_ms: number, trouble?: "failing" | "hung" | "waiting" | null, trouble_ms?: number,
 *   reason?: JsonBytes | null, worker_id?: JsonBytes | null, lent_by?: string | null, stopping?: boolean}} Shard
 * @typedef {{name: JsonBytes, shard_count: number, worker_count: number, moving: number, unowned: number,
 *   failing?: number, hung?: number, waiting?: number, workers?: Worker[], shards?: Shard[]}} Group
 * @typedef {{id: JsonBytes, key: string, outcome: string, attempts: number, started: string | null,
 *   ended: string | null, host: string | null, pid: number | null, reason: string | null,
 *   no_retry: boolean}} Run
 * @typedef {{name: JsonBytes, running: boolean, failed: boolean, overdue: boolean, last_done: string | null,
 *   expect_every_ms: number | null, run_count: number, runs: Run[], undone?: Run[], cursor?: string | null,
 *   older_ids?: number}} Job
 * @typedef {Process & {id: string, ttl_ms: number, remaining_ms: number, session: boolean, attached_keys: number,
 *   held: LockName[], waiting: LockName[], granted: string | null, owner: string | null,
 *   keys?: JsonBytes[]}} Lease
 */

/**
 * @typedef {{enabled: boolean, user: string | null, admin: boolean, ttl_ms: number, token?: string,
 *   roles?: Role[]}} Login
 * @typedef {{name: string, roles: string[], has_password: boolean, identities?: string[]}} User
 * @typedef {{user: string, identity: string | null, fingerprint: string, issuer: string, issued: string | null,
 *   expires: string | null, kept: boolean, connections: number, hosts: string[]}} ConnectedLogin
 * @typedef {{right: string, deny: boolean, key?: JsonBytes, prefix?: boolean, from?: JsonBytes,
 *   end?: JsonBytes}} Rule
 * @typedef {{name: string, rules: Rule[]}} Role
 * @typedef {{locks: Lock, elections: Lock, groups: Group, jobs: Job, leases: Lease,
 *   users: User, roles: Role}} Listed
 */

// Keys go in the query, because browsers remove "." and ".." from paths.
const kKeys = "/v1/kv/";
const kVersionsPerPage = 20;
export const kMatchesPerPage = 100;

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
      expires: "remaining_ms" in item ? new Date(Date.now() + item.remaining_ms).toISOString() : null,
    };
  } catch (error) {
    if (error instanceof ApiError && error.status === 304) return known;
    if (error instanceof ApiError && error.code === "notFound") return null;
    throw error;
  }
}

/**
 * Writes a key if it is still `expected`. Otherwise returns its current state.
 * @param {Bytes} key @param {Item | null} expected null: it must not exist @param {Bytes | null} value null deletes
 * @param {string} ttl a duration, or "never"; "" keeps the key's lease or TTL
 * @returns {Promise<{succeeded: boolean, current: Item | null}>}
 */
export async function swap(key, expected, value, ttl = "") {
  /** @type {Record<string, string>} */
  const headers = expected ? { "If-Match": `"${expected.modRevision}"` } : { "If-None-Match": "*" };
  const query = { key, ttl: ttl !== "never" && fromText(ttl), keep_lease: !ttl && expected !== null };
  try {
    if (value === null) await requestText("DELETE", kKeys, { query: { key }, headers });
    else await requestText("PUT", kKeys, { query, headers, body: toArray(value) });
    return { succeeded: true, current: null };
  } catch (error) {
    if (error instanceof ApiError && error.status === 412) return { succeeded: false, current: await getKey(key) };
    throw error;
  }
}

/** @param {Range} range @returns {Query} */
const rangeQuery = (range) => (isPrefix(range) ? { key: range.from, prefix: true } : { prefix: true, ...range });

/**
 * The keys and subfolders directly below `prefix` that the user may read, in order from `start` on: at
 * least `count`, if there are.
 * @param {Bytes} prefix @param {Bytes} start @param {number} count @param {AbortSignal} signal
 */
export async function listFolder(prefix, start, count, signal) {
  /** @type {Map<Bytes, Entry>} */
  const entries = new Map();
  for (const range of allowed("read", prefix)) {
    const from = range.from < start ? start : range.from;
    if (entries.size >= count || !contains(range, from)) continue;
    const bounds = { from: from !== prefix && from, end: range.end !== prefixRange(prefix).end && range.end };
    const query = { key: prefix, prefix: true, ...bounds, separator: "/", keys_only: true, limit: count };
    /** @type {string | null} */
    let cursor = null;
    do {
      /** @type {{items: {key: JsonBytes}[], prefixes?: JsonBytes[], cursor: string | null}} */
      const page = await get(kKeys, signal, { ...query, cursor });
      for (const path of page.items.map(({ key }) => fromJson(key))) entries.set(path, { path, isFolder: false });
      for (const path of (page.prefixes ?? []).map(fromJson)) entries.set(path, { path, isFolder: true });
      cursor = page.cursor;
    } while (cursor !== null && entries.size < count);
  }
  return [...entries.values()].sort((a, b) => (a.path < b.path ? -1 : 1));
}

/**
 * The sizes of the entries directly below `prefix`, at least through `last`. The member scans all their keys.
 * @param {Bytes} prefix @param {Bytes} last @param {AbortSignal} signal
 */
export async function measureFolder(prefix, last, signal) {
  /** @type {Map<Bytes, Usage>} */
  const sizes = new Map();
  let cursor = null;
  do {
    /** @type {{items: any[], cursor: string | null}} */
    const page = await get("/v1/keys/", signal, { key: prefix, separator: "/", cursor });
    for (const { key, prefix: isFolder, keys, bytes, size } of page.items) {
      sizes.set(fromJson(key), isFolder ? { keys, bytes } : { keys: null, bytes: size });
    }
    cursor = page.items.some(({ key }) => fromJson(key) >= last) ? null : page.cursor;
  } while (cursor !== null);
  return sizes;
}

/**
 * The keys of a range that contain `part`, ignoring the case of ASCII letters. A page may be empty.
 * @param {Range} range @param {Bytes} part @param {string | null} cursor @param {AbortSignal} signal
 * @returns {Promise<{items: {key: Bytes, size?: number}[], cursor: string | null}>}
 */
export async function searchKeys(range, part, cursor, signal) {
  const search = { key: range.from, contains: part, ignore_case: true, limit: kMatchesPerPage, cursor };
  // The member searches only whole prefixes.
  /** @type {{items: {key: JsonBytes, size?: number}[], cursor: string | null}} */
  const page = await (isPrefix(range)
    ? get("/v1/keys/", signal, search)
    : get(kKeys, signal, { ...rangeQuery(range), keys_only: true, limit: 1000, cursor }));
  const items = page.items.map(({ key, size }) => ({ key: fromJson(key), size }));
  return { items: items.filter(({ key }) => containsIgnoringCase(key, part)), cursor: page.cursor };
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
 * @param {Range} range @param {number | null} after null: from now on @param {AbortSignal} signal
 * @param {(message: {revision: number, events: Change[]}) => void} onRevision
 */
export function watch(range, after, signal, onRevision, progress = "1s") {
  return readEvents(kKeys, { ...rangeQuery(range), after, progress }, signal, onRevision);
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

/**
 * @template {"locks" | "elections" | "groups" | "jobs"} K
 * @param {K} kind @param {Bytes} name @param {AbortSignal} signal @param {Query} query
 * @returns {Promise<Listed[K] | null>}
 */
export function getNamed(kind, name, signal, query = {}) {
  /** @param {unknown} error */
  const none = (error) => (error instanceof ApiError && error.status === 404 ? null : Promise.reject(error));
  return get(`/v1/${kind}/`, signal, { name, ...query }).catch(none);
}

/**
 * @template {"locks" | "elections" | "groups" | "jobs"} K
 * @param {K} kind @param {Range} range a prefix or one name @param {string | null} cursor @param {AbortSignal} signal
 * @returns {Promise<{items: Listed[K][], cursor: string | null}>}
 */
export async function listNamed(kind, range, cursor, signal) {
  if (!isSingle(range)) return list(kind, { prefix: range.from, cursor }, signal);
  const item = await getNamed(kind, range.from, signal);
  return { items: item ? [item] : [], cursor: null };
}

/**
 * Takes the shard from its owner or, if it has none, ends its wait.
 * @param {Bytes} name @param {Shard} shard its token, or the lack of one, spares any later owner
 */
export const breakShard = (name, { number, token, session }) =>
  requestText("DELETE", "/v1/groups/", { query: { name, shard: number, token, break: true, skip_delay: !session } });

/**
 * @param {"locks" | "elections"} kind @param {Bytes} name @param {string | null} cursor @param {AbortSignal} signal
 * @returns {Promise<{holds: PastHold[], history_since: string | null, unlisted: number, cursor: string | null}>}
 */
export const lockHistory = (kind, name, cursor, signal) =>
  get(`/v1/${kind.slice(0, -1)}-history/`, signal, { name, cursor, limit: kVersionsPerPage });

/**
 * @param {"locks" | "elections"} kind @param {Bytes} name @param {number} token spares any later holder
 * @param {boolean} skipDelay ends the wait for a former holder
 */
export const breakLock = (kind, name, token, skipDelay = false) =>
  requestText("DELETE", `/v1/${kind}/`, { query: { name, token, break: true, skip_delay: skipDelay } });

/**
 * Whether the next holder waits for one that is broken or killed. It does not until an upgrade from 0.9 is finished.
 * @param {AbortSignal} signal
 */
export const breaksWait = async (signal) => (await ownStatus(signal)).feature_level >= 10;

/** @param {"leases" | "connections" | "watches"} kind @param {string} id */
export const end = (kind, id) =>
  requestText("DELETE", `/v1/${kind}/${encodeURIComponent(id)}`, { query: { kill: kind === "leases" } });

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

/** @param {unknown} error */
const unlessUnavailable = (error) => (error instanceof ApiError && error.status >= 500 ? null : Promise.reject(error));

/** @type {Members | null} */
let lastMembers = null;

/** @param {AbortSignal} signal @returns {Promise<Members>} */
export async function members(signal) {
  // By default the member omits the progress after any failure, so a rate limit would look like a lost leader.
  const withProgress = await get("/v1/members", signal, { progress: true, timeout: "1s" }).catch(unlessUnavailable);
  return (lastMembers = withProgress ?? (await get("/v1/members", signal, { progress: "false" })));
}

/** The other members' consoles, as of the last answer to members(). */
export function otherMembers() {
  const others = (lastMembers?.members ?? []).filter(({ id }) => id !== lastMembers?.member);
  return others
    .filter(({ endpoint }) => /^[\w.:[\]-]+$/.test(endpoint))
    .map(({ name, endpoint }) => ({ name, origin: `${location.protocol}//${endpoint}` }));
}

/** @param {string} id @param {AbortSignal} signal @returns {Promise<Status | null>} */
export const memberStatus = (id, signal) =>
  get(`/v1/members/${id}/status`, signal, { timeout: "1s", load: true }).catch(unlessUnavailable);

/** @param {AbortSignal} signal @returns {Promise<Status>} */
export const ownStatus = (signal) => get("/v1/status", signal);

/** @param {string} to a member's name; "": the cluster chooses @returns {Promise<{name: string}>} */
export const moveLeader = (to) => requestJson("POST", "/v1/leader", { query: { to: fromText(to) } });

export async function downloadBackup() {
  // The page cannot see the download's answer, so it first checks the login and the quorum.
  await requestText("GET", "/v1/members", { query: { progress: true, timeout: "2s" } });
  requestDownload("/v1/snapshot");
}

/**
 * @param {number} limit @param {AbortSignal} signal
 * @returns {Promise<{events: ClusterEvent[], more: boolean, missing: Missing[]}>}
 */
export const clusterEvents = (limit, signal) => get("/v1/events", signal, { limit });

/**
 * @param {"top" | "connections" | "watches"} kind @param {Query} query @param {AbortSignal} signal
 * @returns {Promise<Record<"connections" | "watches" | "clients" | "keys" | "flows", Activity[]> &
 *   {total: number, missing: Missing[]}>}
 */
export const activity = (kind, query, signal) => get(`/v1/${kind}`, signal, query);

/**
 * @param {string | undefined} user @param {AbortSignal} signal
 * @returns {Promise<{logins: ConnectedLogin[], more: boolean, cut_off: string | null, missing: Missing[]}>}
 */
export const logins = (user, signal) => get("/v1/logins", signal, { user });

/** @param {AbortSignal} signal @returns {Promise<{settings: Setting[], missing: Missing[]}>} */
export const settings = (signal) => get("/v1/config", signal);

/**
 * Fails unless the cluster's value is still that of the setting.
 * @param {Setting} setting @param {string | null} value null unsets @returns {Promise<{unconfirmed: string[]}>}
 */
export function changeSetting({ name, cluster }, value) {
  const expected = cluster === null ? { if_unset: true } : { if_value: cluster };
  const body = JSON.stringify({ value: value ?? undefined, ...expected });
  return requestJson(value === null ? "DELETE" : "PUT", `/v1/config/${encodeURIComponent(name)}`, { body });
}

/** @param {AbortSignal} signal @returns {Promise<Login>} */
export const currentLogin = (signal) => get("/v1/auth", signal);

/** @param {string} user @param {string} password @returns {Promise<Login>} */
export const logIn = (user, password) => requestJson("POST", "/v1/login", { body: JSON.stringify({ user, password }) });

/**
 * Checks a password by this member's own state, which needs no quorum.
 * @param {import("./request.js").Account} account
 */
export const checkPassword = (account) =>
  requestText("GET", "/v1/auth", { headers: { Authorization: basic(account) } });

/** @param {AbortSignal} signal @returns {Promise<Login>} */
export const renewLogin = (signal) => requestJson("POST", "/v1/login/renew", { signal });

export const logOut = () => requestText("POST", "/v1/logout");
