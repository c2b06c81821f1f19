// The cluster view: failed work, health, the members with their lag and disks, warnings, recent events and quotas.

import { downloadBackup, moveLeader } from "./api.js";
import { fromJson } from "./bytes.js";
import {
  badge, button, card, field, h, meter, muted, name, notice, pageHeader, table, text, twoLines, update,
} from "./dom.js";
import { failures } from "./failures.js";
import { count, duration, plural, size, timestamp } from "./format.js";
import { following, hasLeader, health, isDiskFull, isStale, isUp, samples } from "./monitor.js";
import { isAdmin, mayBackUp } from "./rights.js";
import { timeline } from "./timeline.js";
import { act } from "./view.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./api.js").Status} Status */
/** @typedef {import("./api.js").Members} Members */
/** @typedef {import("./monitor.js").Row} Row */

const kEventsShown = 5;

/** @type {import("./view.js").View} */
export function clusterView(_, signal) {
  const body = h("div", "stack");
  const refusal = h("div", "slot");
  const quotas = h("div", "slot");
  const { problem, now } = following(signal, body, ({ cluster, rows }) => {
    const reason = !isStale() && cluster.no_room;
    update(refusal, reason && notice("bad", "Puts and new locks are refused", text(reason)));
    update(quotas, quotaCard(rows));
    quotas.classList.toggle("stale", isStale());
    return [tiles(cluster, rows), ...warnings(rows), memberCard(cluster, rows)];
  });
  const header = pageHeader(
    "Cluster",
    isAdmin() && button("Move the leader", () => askToMoveLeader().then(now)),
    mayBackUp() && button("Download a backup", askToBackUp),
  );
  const events = card("Recent events", ...timeline(kEventsShown, signal));
  return { element: h("div", "stack cluster", header, problem, refusal, ...failures(signal), body, events, quotas) };
}

function askToMoveLeader() {
  const candidates = (samples.at(-1)?.rows ?? []).filter((row) => row.role === "voter" && isUp(row) && !row.draining);
  const options = candidates.map((row) => h("option", { value: row.name }, row.name));
  const target = h("select", "", h("option", { value: "" }, "The best one"), ...options);
  const advice = h("p", "muted", "Writes wait during the transfer. Sessions, locks and watches continue.");
  const move = async () => `${(await moveLeader(target.value)).name} is the leader`;
  return act("Move the leadership to another member?", "Move", move, field("New leader", target), advice);
}

function askToBackUp() {
  const content = h("p", "", "It holds every key and the hashes of all passwords, and is not encrypted.");
  const advice = h("p", "muted", "To check it: ", h("span", "mono", "coordctl snapshot status coord.backup"));
  const download = () => downloadBackup().then(() => "The browser's list of downloads shows the progress");
  return act("Download a backup?", "Download", download, content, advice);
}

/** @param {Members} cluster @param {Row[]} rows */
function tiles(cluster, rows) {
  /** @param {string} label @param {Child} figure @param {string} detail */
  const tile = (label, figure, detail, tone = "") =>
    h("div", "card tile", h("dt", "", label), h("dd", `figure ${tone}`, figure), h("dd", "muted small", detail));
  const { tone, word, detail } = health();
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
    tile("Leader", isStale() ? "Unknown" : leader ? text(leader.name) : "None", plural(rows.length, "member")),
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
    for (const message of messages) reporters.set(message, [...(reporters.get(message) ?? []), name]);
  }
  return [...reporters].map(([message, names]) => notice("warn", `Warning from ${names.join(", ")}`, text(message)));
}

/** @param {Row} row */
function stateOf(row) {
  if (isStale()) return badge("plain", "Unknown");
  if (!isUp(row)) {
    const since = row.down_since && h("div", "", "since ", timestamp(row.down_since));
    return twoLines(badge("bad", "Unreachable"), h("div", "", since, text(row.down_reason ?? "")));
  }
  if (isDiskFull(row.status)) return badge("bad", "Disk full");
  if (row.replication === "snapshot") return badge("warn", "Receiving snapshot");
  if (row.caught_up === false) return badge("warn", row.role === "leader" ? "Stalled" : "Catching up");
  return row.draining ? badge("warn", "Draining") : badge("good", "Up");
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
