// The locks view: locks and elections with their holders, fencing tokens and queues.

import { breakLock, listNamed } from "./api.js";
import { fromJson } from "./bytes.js";
import { badge, button, card, empty, h, muted, name, pageHeader, table, text, update } from "./dom.js";
import { count, duration, plural, timestamp } from "./format.js";
import { allowed, describeRange, isAdmin, isPrefix, isSingle } from "./rights.js";
import { processLink } from "./sessions.js";
import { preview } from "./value.js";
import { Pages, act, chained, filterForm, refreshing } from "./view.js";

/** @typedef {import("./api.js").Lock} Lock */

// The holders, and the waiters, that a lock shows at first. Each "Show more" adds ten times as many.
const kClaimsShown = 5;
const kLocksMin = 50;

/** @type {import("./view.js").View} */
export function locksView({ prefix = "" }, signal) {
  const header = pageHeader("Locks and elections", filterForm("locks", { prefix }, { prefix: "Name prefix" }));
  return { element: h("div", "stack", header, section("locks", prefix, signal), section("elections", prefix, signal)) };
}

/** @param {"locks" | "elections"} kind @param {string} prefix @param {AbortSignal} signal */
function section(kind, prefix, signal) {
  const body = h("div");
  /** @param {import("./rights.js").Range} range */
  const isListable = (range) => isPrefix(range) || isSingle(range);
  const listable = () => allowed("lock", prefix).filter(isListable);
  const pages = new Pages(chained(listable, kLocksMin, (range, cursor) => listNamed(kind, range, cursor, signal)));
  /**
   * How many holders and waiters are shown, by name.
   * @type {Map<string, number>}
   */
  const limits = new Map();

  /** @param {Lock} lock */
  const block = (lock) => {
    const id = fromJson(lock.name);
    const limit = limits.get(id) ?? kClaimsShown;
    const lists = [lock.holders, lock.delayed, lock.waiters];
    const hidden = lists.reduce((sum, { length }) => sum + Math.max(0, length - limit), 0);
    const grow = () => {
      limits.set(id, limit + 10 * kClaimsShown);
      now();
    };
    const more =
      hidden > 0 && h("div", "row pad", button("Show more", grow, "quiet"), muted(`${count(hidden)} not shown`));
    return h("article", { class: "lock", "data-id": id }, heading(lock), claims(lock, limit, now), more);
  };
  const load = async () => {
    const locks = await pages.load();
    const title = kind === "locks" ? "No lock is held" : "No election has a leader";
    const scope = isAdmin() ? prefix && "with this prefix" : "among the names that you may lock";
    const omitted = allowed("lock", prefix).filter((range) => !isListable(range));
    const notes = omitted.map((range) => h("footer", "muted", "Enter a prefix to see ", describeRange(range, "names")));
    update(body, ...locks.map(block), locks.length === 0 && empty(title, scope), pages.footer(now), ...notes);
  };
  const { problem, now } = refreshing(signal, load, { body });
  return card(kind === "locks" ? "Locks" : "Elections", problem, body);
}

/** @param {Lock} lock */
function heading(lock) {
  const { permits = 1 } = lock;
  const taken = lock.holders.reduce((sum, { take }) => sum + take, 0);
  const held = permits > 1 ? `${count(taken)} of ${plural(permits, "permit")}` : taken > 0 ? lock.mode : "";
  const kind = lock.mode
    ? badge("plain", held || "no holder")
    : h("span", "", muted("publishes "), preview(fromJson(lock.value)));
  const queue = lock.waiters.length > 0 && badge("warn", `${count(lock.waiters.length)} waiting`);
  return h("header", "row", h("h3", "", name(fromJson(lock.name))), kind, queue);
}

/**
 * What a holder or waiter has requested.
 * @param {Lock} lock @param {import("./api.js").Holder} claim
 */
function terms({ mode, permits = 1 }, claim) {
  const share = permits > 1 ? plural(claim.take, "permit") : mode && claim.mode;
  const set = claim.name_count > 1 && `in a set of ${count(claim.name_count)} locks`;
  return [share, set, claim.delay_ms > 0 && `delay ${duration(claim.delay_ms)}`].filter(Boolean).join(", ");
}

/** @param {Lock} lock @param {import("./api.js").Holder} holder */
function askToBreak(lock, holder) {
  const id = fromJson(lock.name);
  const run = () => breakLock(lock.mode ? "locks" : "elections", id, holder.token).then(() => "Broken");
  const subject = h("p", "", name(id), muted(" is held by "), processLink(holder, holder.session));
  const next = holder.delay_ms > 0 ? `after a delay of ${duration(holder.delay_ms)}` : "at once";
  const advice = `The next in the queue gets it ${next}. The holder may go on working until it notices.`;
  return act(lock.mode ? "Break this lock?" : "Depose this leader?", "Break", run, subject, h("p", "muted", advice));
}

/** @param {Lock} lock @param {number} limit @param {() => void} refresh */
function claims(lock, limit, refresh) {
  /** @param {import("./api.js").Holder} row */
  const breaker = (row) =>
    isAdmin() &&
    lock.holders.some(({ token }) => token === row.token) &&
    button("Break", () => askToBreak(lock, row).then(refresh), "quiet danger");
  const title = lock.mode ? "Holder" : "Leader";
  const rows = [
    ...lock.holders.slice(0, limit).map((holder) => ({ ...holder, place: badge("good", title) })),
    ...lock.delayed.slice(0, limit).map((former) => {
      return { ...former, delay_ms: 0, place: badge("warn", `Lost; delay ends in ${duration(former.delay_ms)}`) };
    }),
    ...lock.waiters.slice(0, limit).map((waiter, index) => ({ ...waiter, place: muted(`Queued ${index + 1}`) })),
  ];
  /** @type {import("./dom.js").Column<(typeof rows)[number]>[]} */
  const columns = [
    { label: "Place", cell: (row) => row.place },
    { label: "Session", cell: (row) => processLink(row, row.session) },
    { label: "User", cell: (row) => row.user && text(row.user) },
    { label: "Request", cell: (row) => terms(lock, row) },
    { label: "Fencing token", cell: (row) => row.token > 0 && h("span", "mono", String(row.token)) },
    { label: "Since", cell: (row) => timestamp(row.since) },
    { label: "Action", class: "action", cell: breaker },
  ];
  const shown = columns.filter(({ label }) => label !== "User" || rows.some((row) => row.user));
  return table(rows, (row) => `${row.session}/${row.token}`, shown);
}
