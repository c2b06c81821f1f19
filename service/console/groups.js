// The groups view: all groups, and for one of them who owns which shards, and which do not run.

import { breakShard, breaksWait, getNamed, listNamed } from "./api.js";
import { fromJson } from "./bytes.js";
import { badge, button, card, data, empty, h, muted, name, pageHeader, table, twoLines, update } from "./dom.js";
import { count, duration, plural } from "./format.js";
import { isAdmin, listableLocks } from "./rights.js";
import { aftermath, processLink, waitOf } from "./sessions.js";
import { preview } from "./value.js";
import { Pages, act, chained, filterForm, href, refreshing } from "./view.js";

/** @typedef {import("./api.js").Group} Group */
/** @typedef {import("./api.js").Shard} Shard */
/** @typedef {import("./api.js").Worker} Worker */

const kGroupsMin = 50;
const kTroublesShown = 20;

/** @type {import("./view.js").View} */
export function groupsView({ group, prefix = "" }, signal) {
  return { element: group ? detail(group, signal) : overview(prefix, signal) };
}

/** @param {Group} group */
export function groupCondition({ moving, unowned, failing = 0, hung = 0, waiting = 0 }) {
  const badges = [
    failing > 0 && badge("bad", `${count(failing)} failing`),
    hung > 0 && badge("bad", `${count(hung)} hung`),
    moving > 0 && badge("warn", `${count(moving)} moving`),
    waiting > 0 && badge("warn", `${count(waiting)} waiting`),
    unowned > waiting && badge("bad", `${count(unowned - waiting)} without an owner`),
  ];
  return h("span", "row", ...badges, !badges.some(Boolean) && badge("good", "Settled"));
}

/** @param {string} prefix @param {AbortSignal} signal */
function overview(prefix, signal) {
  const body = h("div");
  const listable = () => listableLocks(prefix);
  const pages = new Pages(chained(listable, kGroupsMin, (range, cursor) => listNamed("groups", range, cursor, signal)));
  /** @param {string} group */
  const link = (group) => h("a", { href: href("groups", { group }) }, name(group));
  const load = async () => {
    const groups = await pages.load();
    const scope = isAdmin() ? prefix && "with this prefix" : "among the prefixes and names that you may lock";
    const rows = table(groups, (group) => fromJson(group.name), [
      { label: "Name", cell: (group) => link(fromJson(group.name)) },
      { label: "State", cell: groupCondition },
      { label: "Workers", class: "number", cell: (group) => count(group.worker_count) },
      { label: "Shards", class: "number", cell: (group) => count(group.shard_count) },
    ]);
    update(body, groups.length > 0 ? rows : empty("No group has a worker", scope), pages.footer(now));
  };
  const { problem, now } = refreshing(signal, load, { body });
  const header = pageHeader("Groups", filterForm("groups", { prefix }, { prefix: "Name prefix" }));
  return h("div", "stack", header, problem, h("section", "card", body));
}

/** @param {string} id @param {AbortSignal} signal */
function detail(id, signal) {
  const body = h("div", "stack");
  const load = async () => {
    const group = await getNamed("groups", id, signal);
    if (!group) return update(body, empty("This group has no worker", name(id)));
    const size = muted(`${plural(group.shard_count, "shard")}, ${plural(group.worker_count, "worker")}`);
    const title = h("div", "row", h("h2", "", name(id)), size, groupCondition(group));
    update(body, title, troubles(group, now, signal), owners(group));
  };
  const { problem, now } = refreshing(signal, load, { body });
  return h("div", "stack group", pageHeader("Group", h("a", { href: href("groups") }, "All groups")), problem, body);
}

/** @param {Shard} shard */
function tile({ number, token, wanted, trouble }) {
  const title = [`Token ${token}`, wanted && "wanted back", trouble].filter(Boolean).join(", ");
  return h("li", { class: trouble ? "troubled" : wanted && "wanted", title }, String(number));
}

/** @param {Group} group */
function owners({ workers = [], shards = [] }) {
  const tiles = new Map(workers.map(({ session }) => [session, h("ul", "shards")]));
  for (const shard of shards) tiles.get(shard.session ?? "")?.append(tile(shard));
  /** @param {Worker} worker */
  const role = ({ id, leaving, standby }) =>
    h("span", "row", id && name(fromJson(id)), leaving ? "leaving" : standby && "standby");
  /** @type {import("./dom.js").Column<Worker>[]} */
  const columns = [
    { label: "Worker", cell: (row) => twoLines(processLink(row, row.session), role(row)) },
    { label: "Value", cell: (row) => preview(fromJson(row.value)) },
  ];
  if (shards.length > 0) columns.push({ label: "Shards", class: "wide", cell: (row) => tiles.get(row.session) });
  return workers.length > 0 && card("Workers", table(workers, (row) => row.session, columns));
}

/**
 * The shards that fail or hang, then those that are wanted back, each longest first, then those without an owner.
 * @param {Group} group @param {() => void} refresh @param {AbortSignal} signal
 */
function troubles({ name: id, workers = [], shards = [] }, refresh, signal) {
  /** @param {Shard} shard */
  const owner = (shard) => {
    const worker = workers.find(({ session }) => session === shard.session);
    const id = shard.worker_id && name(fromJson(shard.worker_id));
    return twoLines(worker ? processLink(worker, worker.session) : muted("none"), id);
  };
  /** @param {Shard} shard */
  const state = ({ wanted, wanted_ms, delay_ms, trouble, trouble_ms = 0, reason, session, lent_by, stopping }) => {
    if (stopping) return badge("warn", waitOf({ stopping, delay_ms }));
    if (trouble === "waiting") return badge("warn", `Waits ${duration(trouble_ms)} more for its worker`);
    if (trouble) {
      const why = reason ? data(fromJson(reason)) : wanted && "It is wanted back, and its work does not stop.";
      return twoLines(badge("bad", `${trouble === "hung" ? "Hung" : "Failing"} for ${duration(trouble_ms)}`), why);
    }
    if (wanted) return badge("warn", `Wanted back for ${duration(wanted_ms)}`);
    if (session) return twoLines(badge("warn", "Lent"), `It kept failing in session ${lent_by}.`);
    return badge("bad", delay_ms > 0 ? waitOf({ delay_ms }) : "Waits for a worker");
  };
  /** @param {Shard} shard */
  const askToBreak = (shard) => {
    const run = () => breakShard(fromJson(id), shard).then(() => "Broken");
    const effect = shard.session
      ? "The owner loses it. Any delay still applies. "
      : "This ends all waits for it. If its former owner still works, the next one works beside it.";
    const advice = h("p", "muted", effect);
    if (shard.session) breaksWait(signal).then((waits) => advice.append(aftermath(waits)), () => {});
    return act(`Break shard ${shard.number}?`, "Break", run, owner(shard), advice).then(refresh);
  };
  /** @param {Shard} shard */
  const breaker = (shard) => {
    const helps = shard.wanted || shard.stopping || shard.trouble === "waiting";
    return isAdmin() && helps && button("Break", () => askToBreak(shard), "quiet danger");
  };
  /** @param {Shard} shard */
  const stuckMs = ({ session, trouble, trouble_ms = 0 }) => (session && trouble ? trouble_ms : -1);
  const all = shards.filter(({ wanted, session, trouble, lent_by }) => wanted || !session || trouble || lent_by);
  all.sort((a, b) => stuckMs(b) - stuckMs(a) || b.wanted_ms - a.wanted_ms);
  const rows = table(all.slice(0, kTroublesShown), (shard) => String(shard.number), [
    { label: "Shard", cell: (shard) => h("span", "mono", String(shard.number)) },
    { label: "Owner", cell: owner },
    { label: "State", cell: state },
    { label: "Action", class: "action", cell: breaker },
  ]);
  const more = all.length > kTroublesShown && h("footer", "muted", `${count(all.length - kTroublesShown)} not shown`);
  return all.length > 0 && card("Failing or moving", rows, more);
}
