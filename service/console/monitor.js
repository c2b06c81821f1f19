// Samples the members and their statuses while the console is open, for the header, the cluster view
// and the charts.

import { memberStatus, members } from "./api.js";
import { h, loading, update } from "./dom.js";
import { clock, plural } from "./format.js";
import { causeOf, currentAddress, refreshing } from "./view.js";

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
/** Why the newest sample is out of date, in a word; "" if it is current. */
let staleness = "";

export const isStale = () => staleness !== "";

/**
 * @param {AbortSignal} signal @param {() => Promise<void>} checkLogin runs before each sample
 * @param {() => void} onUpdate runs after each sample, and when a sample fails or is late
 */
export function startMonitor(signal, checkLogin, onUpdate) {
  // Another user may have logged in.
  samples.length = 0;
  staleness = "";
  updates.addEventListener("updated", onUpdate, { signal });
  /** @param {string} word */
  const publish = (word) => {
    staleness = word;
    updates.dispatchEvent(new Event("updated"));
  };
  /** @param {import("./api.js").Member} member */
  const withStatus = async (member) => ({ ...member, status: await memberStatus(member.id, signal) });
  const load = async () => {
    await checkLogin();
    const cluster = await members(signal);
    const ms = Date.now();
    const rows = await Promise.all(cluster.members.map(withStatus));
    rows.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    samples.push({ ms, cluster, rows });
    while (samples[0].ms < ms - kSampledMsMax) samples.shift();
    publish("");
  };
  const whileHidden = () => currentAddress().view === "charts";
  refresh = refreshing(signal, load, { whileHidden, onStale: (error) => publish(causeOf(error).word) });
}

/**
 * Shows the newest sample in `body`, now and whenever there is another.
 * @param {AbortSignal} signal @param {HTMLElement} body @param {(sample: Sample) => import("./dom.js").Child[]} render
 */
export function following(signal, body, render) {
  const show = () => {
    body.classList.toggle("stale", isStale());
    update(body, ...(samples.length > 0 ? render(samples[samples.length - 1]) : []));
  };
  if (samples.length > 0 || isStale()) show();
  else body.append(loading());
  updates.addEventListener("updated", show, { signal });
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

/**
 * The cluster's health now, as far as this member knows it.
 * @returns {{tone: import("./dom.js").Tone, word: string, detail: string}}
 */
export function health() {
  const sample = samples.at(-1);
  const since = sample ? ` since ${clock(new Date(sample.ms))}` : "";
  if (!sample || isStale()) return { tone: "bad", word: staleness, detail: `The health is unknown${since}` };
  const { cluster, rows } = sample;
  const voters = rows.filter((row) => row.role !== "learner");
  const up = voters.filter(isUp).length;
  const quorum = Math.floor(voters.length / 2) + 1;
  if (up < quorum) return { tone: "bad", word: "No quorum", detail: `${up} of ${voters.length} voters reachable` };
  if (!hasLeader(rows)) return { tone: "bad", word: "No leader", detail: "Requests wait for one" };
  // A leader is behind only if it commits nothing.
  const isStalled = rows.some((row) => row.role === "leader" && !row.caught_up);
  if (isStalled) return { tone: "bad", word: "Writes stall", detail: "Check the members' disks and links" };
  if (cluster.no_room) return { tone: "bad", word: "Refuses writes", detail: "Reads and deletes work" };
  const spare = voters.filter(isFit).length - quorum;
  const detail = spare <= 0 ? "Tolerates no failure" : `Tolerates ${plural(spare, "failure")}`;
  const isReady = rows.some((row) => !row.draining);
  const sound = isReady && voters.every(isFit) && rows.every((row) => isUp(row) && !isDiskFull(row.status));
  return sound ? { tone: "good", word: "Healthy", detail } : { tone: "warn", word: "Degraded", detail };
}
