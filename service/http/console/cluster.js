// The cluster view: health, the members with their lag and disks, warnings and quotas.

import { memberStatus, members } from "./api.js";
import { fromJson } from "./bytes.js";
import { badge, card, h, meter, muted, name, notice, pageHeader, table, text, update } from "./dom.js";
import { count, duration, plural, size } from "./format.js";
import { ApiError } from "./request.js";
import { refreshing } from "./view.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./dom.js").Tone} Tone */
/** @typedef {import("./api.js").Status} Status */
/** @typedef {import("./api.js").Members} Members */
/** @typedef {import("./api.js").Member & {status: Status | null}} Row `status` is null without an answer. */

/** @type {import("./view.js").View} */
export function clusterView(_, signal) {
  const body = h("div", "stack");
  /** @param {unknown} error */
  const noStatus = (error) => (error instanceof ApiError && error.status >= 500 ? null : Promise.reject(error));
  /** @param {import("./api.js").Member} member */
  const withStatus = async (member) => ({ ...member, status: await memberStatus(member.id, signal).catch(noStatus) });
  const load = async () => {
    const cluster = await members(signal);
    const rows = await Promise.all(cluster.members.map(withStatus));
    rows.sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
    update(body, tiles(cluster, rows), ...warnings(rows), memberCard(cluster, rows), quotaCard(rows));
  };
  const { problem } = refreshing(signal, load, { body });
  return { element: h("div", "stack", pageHeader("Cluster"), problem, body) };
}

/**
 * An older member reports no status, but the leader knows that it is active.
 * @param {Row} row
 */
const isUp = (row) => row.active ?? row.status !== null;

/**
 * Only a leader that a majority has just confirmed reports progress.
 * @param {Row[]} rows
 */
const hasLeader = (rows) => rows.some((row) => row.active !== undefined);

/** @param {Status | null} status */
const isDiskFull = (status) => status !== null && status.disk_free_bytes < status.disk_reserve_bytes;

/**
 * Whether it could make up for a voter that stops.
 * @param {Row} row
 */
const isFit = (row) => isUp(row) && row.caught_up !== false && !row.obstacle;

/** @param {Row[]} rows @returns {{tone: Tone, word: string, detail: string}} */
function health(rows) {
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

/** @param {Members} cluster @param {Row[]} rows */
function tiles(cluster, rows) {
  /** @param {string} label @param {Child} figure @param {string} detail */
  const tile = (label, figure, detail, tone = "") =>
    h("div", "card tile", h("dt", "", label), h("dd", `figure ${tone}`, figure), h("dd", "muted small", detail));
  const { tone, word, detail } = health(rows);
  const leader = hasLeader(rows) ? rows.find((row) => row.id === cluster.leader) : undefined;
  const statuses = rows.flatMap((row) => row.status ?? []);
  const newest = leader?.status ?? statuses[0];
  /** @param {"connections" | "watches"} field */
  const sum = (field) => statuses.reduce((total, status) => total + status[field], 0);
  const use = `${plural(sum("watches"), "watch", "watches")}, ${plural(newest?.leases ?? 0, "lease")}`;
  return h(
    "dl",
    "tiles",
    tile("Health", word, detail, tone),
    tile("Leader", leader ? text(leader.name) : "None", `Term ${cluster.term}`),
    newest && tile("Revision", count(newest.revision), `History from ${count(Math.max(1, newest.compact_revision))}`),
    newest && tile("Connections", count(sum("connections")), use),
  );
}

/**
 * Each warning once, with the members that report it.
 * @param {Row[]} rows
 */
function warnings(rows) {
  /** @type {Map<string, string[]>} */
  const reporters = new Map();
  for (const { name, status, obstacle } of rows) {
    const messages = [...(status?.warnings ?? [])];
    if (isDiskFull(status)) messages.push("The disk is full. Free some space, or delete keys and compact.");
    else if (obstacle) messages.push(`It ${obstacle}.`);
    if (status?.feature_level_waits_for) messages.push(`New features wait for: ${status.feature_level_waits_for}`);
    for (const message of messages) reporters.set(message, [...(reporters.get(message) ?? []), name]);
  }
  return [...reporters].map(([message, names]) => notice("warn", `Warning from ${names.join(", ")}`, text(message)));
}

/** @param {Child} first @param {Child} second */
const twoLines = (first, second) => h("div", "", first, h("div", "muted small", second));

/** @param {Row} row */
function stateOf(row) {
  if (!isUp(row)) return badge("bad", "Unreachable");
  if (isDiskFull(row.status)) return badge("bad", "Disk full");
  if (row.replication === "snapshot") return badge("warn", "Receiving snapshot");
  return row.caught_up === false ? badge("warn", "Catching up") : badge("good", "Up");
}

/** @param {Row} row */
function roleOf({ role, status, active }) {
  if (role === "leader" && active) return badge("info", "Leader");
  if (role === "learner") return "Learner";
  return status?.role.endsWith("candidate") ? "Candidate" : status?.role === "follower" ? "Follower" : "Voter";
}

/** @param {Members} cluster @param {Row[]} rows */
function memberCard(cluster, rows) {
  /** @param {(status: Status) => Child} cell @returns {(row: Row) => Child} */
  const ofStatus = (cell) => (row) => (row.status ? cell(row.status) : muted("–"));
  /** @param {Row} row */
  const title = (row) =>
    h("span", "", h("b", "", text(row.name)), row.id === cluster.member && muted(" (this member)"));
  /** @param {Row} row */
  const lag = ({ behind, status }) =>
    twoLines(
      behind === undefined ? muted("–") : plural(behind, "entry", "entries"),
      status && `${count(Math.max(0, status.commit_index - status.applied_index))} to apply`,
    );
  /** @param {Status} status */
  const disk = ({ disk_free_bytes, state_bytes, log_bytes }) =>
    twoLines(`${size(disk_free_bytes)} free`, `state ${size(state_bytes)}, log ${size(log_bytes)}`);
  /** @param {Status} status */
  const uptime = (status) => twoLines(duration(status.uptime_ms), text(`version ${status.version}`));
  return card(
    "Members",
    table(rows, (row) => row.id, [
      { label: "Member", cell: (row) => twoLines(title(row), text(row.endpoint)) },
      { label: "State", cell: stateOf },
      { label: "Role", cell: roleOf },
      { label: "Lag", class: "number", cell: lag },
      { label: "Disk", class: "number", cell: ofStatus(disk) },
      { label: "Connections", class: "number", cell: ofStatus((status) => count(status.connections)) },
      { label: "Uptime", class: "number", cell: ofStatus(uptime) },
    ]),
  );
}

/**
 * Each member has its own quotas: a row shows the highest use, and the refusals of all.
 * @param {Row[]} rows
 */
function quotaCard(rows) {
  /** @param {import("./api.js").Quota} quota */
  const idOf = (quota) => `${quota.setting} ${quota.limit} ${fromJson(quota.prefix)}`;
  /** @type {Map<string, import("./api.js").Quota>} */
  const merged = new Map();
  for (const quota of rows.flatMap((row) => row.status?.quotas ?? [])) {
    const { used = 0, refused = 0 } = merged.get(idOf(quota)) ?? {};
    merged.set(idOf(quota), { ...quota, used: Math.max(used, quota.used), refused: refused + quota.refused });
  }
  if (merged.size === 0) return null;

  /** @param {import("./api.js").Quota} quota */
  const use = ({ setting, used, limit }) => {
    const amount = setting.includes("bytes") ? size : count;
    const tone = used >= limit ? "bad" : used >= 0.8 * limit ? "warn" : "info";
    return h("span", "row", meter(`Use of ${setting}`, used, limit, tone), `${amount(used)} of ${amount(limit)}`);
  };
  /** @param {import("./api.js").Quota} quota */
  const title = (quota) => h("span", "", quota.setting, quota.prefix && muted(" on "), name(fromJson(quota.prefix)));
  return card(
    "Quotas",
    table([...merged.values()], idOf, [
      { label: "Quota", cell: title },
      { label: "Highest use", cell: use },
      { label: "Refused", class: "number", cell: (quota) => count(quota.refused) },
    ]),
  );
}
