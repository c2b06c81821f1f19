// Samples the members and their statuses while the console is open, for the header, the cluster view
// and the charts.

import { currentLogin, memberStatus, members } from "./api.js";
import { h, loading, update } from "./dom.js";
import { plural } from "./format.js";
import { ApiError } from "./request.js";
import { isAdmin, setRights } from "./rights.js";
import { currentAddress, refreshing } from "./view.js";

/** @typedef {import("./api.js").Status} Status */
/** @typedef {import("./api.js").Member & {status: Status | null}} Row `status` is null without an answer. */
/** @typedef {{ms: number, cluster: import("./api.js").Members, rows: Row[]}} Sample */

export const kSampledMsMax = 10 * 60_000;

/**
 * Oldest first.
 * @type {Sample[]}
 */
export const samples = [];
const updates = new EventTarget();
let refresh = { problem: h("div"), now() {} };

/** @param {AbortSignal} signal @param {(sample: Sample | null) => void} onSample null: the request failed */
export function startMonitor(signal, onSample) {
  // Another user may have logged in.
  samples.length = 0;
  /** @param {unknown} error */
  const noStatus = (error) => (error instanceof ApiError && error.status >= 500 ? null : Promise.reject(error));
  /** @param {import("./api.js").Member} member */
  const withStatus = async (member) => ({ ...member, status: await memberStatus(member.id, signal).catch(noStatus) });
  const load = async () => {
    /** @type {Sample | null} */
    let sample = null;
    try {
      const cluster = await members(signal);
      const ms = Date.now();
      const rows = await Promise.all(cluster.members.map(withStatus));
      rows.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
      sample = { ms, cluster, rows };
      samples.push(sample);
      while (samples[0].ms < ms - kSampledMsMax) samples.shift();
    } finally {
      if (!signal.aborted) onSample(sample);
      updates.dispatchEvent(new Event("sampled"));
    }
    // A user who was just granted a right must not need a new login.
    if (!isAdmin()) setRights(await currentLogin(signal));
  };
  refresh = refreshing(signal, load, { whileHidden: () => currentAddress().view === "charts" });
}

/**
 * Shows the newest sample in `body`, now and whenever there is another.
 * @param {AbortSignal} signal @param {HTMLElement} body @param {(sample: Sample) => import("./dom.js").Child[]} render
 */
export function following(signal, body, render) {
  const show = () => update(body, ...(samples.length > 0 ? render(samples[samples.length - 1]) : []));
  if (samples.length > 0) show();
  else body.append(loading());
  updates.addEventListener("sampled", show, { signal });
  return refresh;
}

/**
 * A member may report no status although the leader knows that it is active.
 * @param {Row} row
 */
export const isUp = (row) => row.active ?? row.status !== null;

/**
 * Only a leader that a majority has just confirmed reports progress.
 * @param {Row[]} rows
 */
export const hasLeader = (rows) => rows.some((row) => row.active !== undefined);

/** @param {Status | null} status */
export const isDiskFull = (status) => status !== null && status.disk_free_bytes < status.disk_reserve_bytes;

/**
 * Whether it could make up for a voter that stops.
 * @param {Row} row
 */
const isFit = (row) => isUp(row) && row.caught_up !== false && !row.obstacle;

/** @param {Row[]} rows @returns {{tone: import("./dom.js").Tone, word: string, detail: string}} */
export function health(rows) {
  const voters = rows.filter((row) => row.role !== "learner");
  const up = voters.filter(isUp).length;
  const quorum = Math.floor(voters.length / 2) + 1;
  if (up < quorum) return { tone: "bad", word: "No quorum", detail: `${up} of ${voters.length} voters reachable` };
  if (!hasLeader(rows)) return { tone: "bad", word: "No leader", detail: "Requests wait for one" };
  const spare = voters.filter(isFit).length - quorum;
  const detail = spare <= 0 ? "Tolerates no failure" : `Tolerates ${plural(spare, "failure")}`;
  const sound = voters.every(isFit) && rows.every((row) => isUp(row) && !isDiskFull(row.status));
  return sound ? { tone: "good", word: "Healthy", detail } : { tone: "warn", word: "Degraded", detail };
}
