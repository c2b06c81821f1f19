// The sessions view: sessions and plain leases, and one of them with its keys and locks.

import { breaksWait, end, getLease, list } from "./api.js";
import { containsIgnoringCase, fromJson, fromText } from "./bytes.js";
import {
  badge, button, card, data, empty, facts, h, meter, muted, name, pageHeader, table, text, update,
} from "./dom.js";
import { count, duration, plural, timestamp } from "./format.js";
import { Pages, act, chained, filterForm, href, refreshing } from "./view.js";

/** @typedef {import("./api.js").Lease} Lease */

const kLinksMax = 200;
const kMatchesMin = 50;

/** @type {import("./view.js").View} */
export function sessionsView({ id, find = "" }, signal) {
  return { element: id ? detail(id, signal) : overview(find, signal) };
}

/**
 * Names the process behind a session, and links to the session.
 * @param {import("./api.js").Process} process @param {string} id
 */
export function processLink({ name, host, pid }, id) {
  const link = h("a", { href: href("sessions", { id }) }, data(fromJson(name) || id));
  const place = [fromJson(host), pid > 0 && `pid ${pid}`].filter(Boolean).join(", ");
  return h("span", "", link, " ", h("span", "muted small", data(place)));
}

/**
 * What follows a break or a kill, for its dialog.
 * @param {boolean} waits as breaksWait()
 */
export const aftermath = (waits) =>
  waits
    ? "Nobody takes over until the holder has stopped, or its TTL has passed."
    : "The holder may go on working until it notices.";

/**
 * Why a lock or a shard is not granted again yet.
 * @param {{stopping?: boolean, delay_ms: number}} former
 */
export const waitOf = ({ stopping, delay_ms }) =>
  `${stopping ? "Broken, still stopping; the wait" : "Lost; delay"} ends in ${duration(delay_ms)}`;

/** @param {Lease} lease */
function remaining({ remaining_ms, ttl_ms }) {
  const tone = remaining_ms < ttl_ms / 3 ? "warn" : "info";
  const label = `${duration(remaining_ms)} of ${duration(ttl_ms)}`;
  return h("span", "row", meter("Time left", remaining_ms, ttl_ms, tone), label);
}

/** @param {Lease} lease */
const kindOf = (lease) => (lease.session ? badge("info", "Session") : badge("plain", "Lease"));

/** @param {Lease} lease @param {() => void} refresh @param {AbortSignal} signal */
function endButton(lease, refresh, signal) {
  const ask = () => {
    const losses = `deletes ${plural(lease.attached_keys, "key")} and breaks ${plural(lease.held.length, "lock")}`;
    const advice = h("p", "muted", `This ${losses} and any shards. `);
    breaksWait(signal).then((waits) => advice.append(aftermath(waits)), () => {});
    const run = () => end("leases", lease.id).then(() => "Ended");
    return act(`End this ${lease.session ? "session" : "lease"}?`, "End", run, processLink(lease, lease.id), advice);
  };
  return button("End", () => ask().then(refresh), "quiet danger");
}

/** @param {string} find @param {AbortSignal} signal */
function overview(find, signal) {
  const body = h("section", "card slot");
  /** @param {Lease} lease */
  const matches = ({ name, host, owner }) =>
    [fromJson(name), fromJson(host), fromText(owner ?? "")].some((part) => containsIgnoringCase(part, find));
  const pages = new Pages(chained(() => [null], kMatchesMin, async (_, at) => {
    const { items, cursor } = await list("leases", { cursor: at }, signal);
    return { items: items.filter(matches), cursor };
  }));
  const load = async () => {
    const leases = await pages.load();
    if (leases.length === 0) {
      const advice = "Locks and keys can end with a session. Users see their own sessions, administrators all.";
      return update(body, empty("No sessions", find ? "No client, host or user contains this text." : advice));
    }
    leases.sort((a, b) => fromJson(a.name).localeCompare(fromJson(b.name)));
    /** @type {import("./dom.js").Column<Lease>[]} */
    const columns = [
      { label: "Client", cell: (lease) => processLink(lease, lease.id) },
      { label: "Kind", cell: kindOf },
      { label: "User", cell: (lease) => lease.owner && text(lease.owner) },
      { label: "Keys", class: "number", cell: (lease) => count(lease.attached_keys) },
      { label: "Locks", class: "number", cell: (lease) => count(lease.held.length) },
      { label: "Time left", class: "wide", cell: remaining },
      { label: "Action", class: "action", cell: (lease) => endButton(lease, now, signal) },
    ];
    const shown = columns.filter(({ label }) => label !== "User" || leases.some((lease) => lease.owner));
    update(body, table(leases, (lease) => lease.id, shown), pages.footer(now));
  };
  const { problem, now } = refreshing(signal, load, { body });
  const header = pageHeader("Sessions and leases", filterForm("sessions", { find }, { find: "Client, host or user" }));
  return h("div", "stack", header, problem, body);
}

/** @param {string} title @param {number} total @param {Node[]} links */
function linkCard(title, total, links) {
  const rest = total > links.length && h("footer", "muted", `${count(total - links.length)} more`);
  return total > 0 && card(title, h("ul", "field pad", ...links.map((link) => h("li", "", link))), rest);
}

/** @param {string} title @param {import("./api.js").LockName[]} locks */
function lockCard(title, locks) {
  const links = locks.slice(0, kLinksMax).map((lock) => {
    const id = fromJson(lock.name);
    const link = h("a", { href: href("locks", { [lock.election ? "election" : "lock"]: id }) }, name(id));
    return h("span", "", link, lock.election && muted(" (election)"));
  });
  return linkCard(title, locks.length, links);
}

/** @param {string} id @param {AbortSignal} signal */
function detail(id, signal) {
  const body = h("div", "stack");
  const load = async () => {
    const lease = await getLease(id, signal);
    if (!lease) {
      return update(body, h("div", "card", empty("No such session or lease", "It may have expired or been revoked.")));
    }
    const summary = facts([
      ["Kind", kindOf(lease)],
      ["Id", h("span", "mono", lease.id)],
      ["Client", lease.name && data(fromJson(lease.name))],
      ["Host", lease.host && data(fromJson(lease.host))],
      ["Process id", lease.pid > 0 && String(lease.pid)],
      ["User", lease.owner && text(lease.owner)],
      ["Granted", timestamp(lease.granted)],
      ["Time left", remaining(lease)],
    ]);
    const keys = (lease.keys ?? []).slice(0, kLinksMax).map(fromJson);
    update(
      body,
      h("section", "card pad row spread", summary, endButton(lease, now, signal)),
      lockCard("Locks held", lease.held),
      lockCard("Waits for", lease.waiting),
      linkCard("Keys", lease.attached_keys, keys.map((key) => h("a", { href: href("keys", { key }) }, name(key)))),
    );
  };
  const { problem, now } = refreshing(signal, load, { body });
  return h("div", "stack", pageHeader("Session", h("a", { href: href("sessions") }, "All sessions")), problem, body);
}
