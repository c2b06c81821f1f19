// The locks view: locks and elections with their holders, fencing tokens and queues.

import { breakLock, breaksWait, getLease, getNamed, listNamed } from "./api.js";
import { fromJson } from "./bytes.js";
import { badge, button, card, empty, h, muted, name, pageHeader, table, text, update } from "./dom.js";
import { count, exactDuration, plural, timestamp } from "./format.js";
import { pastHolds } from "./holds.js";
import { allowed, describeRange, isAdmin, isPrefix, isSingle } from "./rights.js";
import { aftermath, processLink, waitOf } from "./sessions.js";
import { preview } from "./value.js";
import { Pages, act, chained, filterForm, href, refreshing } from "./view.js";

/** @typedef {import("./api.js").Lock} Lock */

// The holders, and the waiters, that a lock shows at first. Each "Show more" adds ten times as many.
const kClaimsShown = 5;
const kLocksMin = 50;
// How many of a session's locks are searched for those of a set.
const kSetSearchMax = 100;
// How many of a job's runs are searched for the running one: the largest page.
const kRunSearchMax = 256;

/** @type {import("./view.js").View} */
export function locksView({ prefix = "", lock, election }, signal) {
  const one = filterForm("locks", { lock, election }, { lock: "History of lock", election: "History of election" });
  const header = pageHeader("Locks and elections", filterForm("locks", { prefix }, { prefix: "Name prefix" }), one);
  /** @param {"locks" | "elections"} kind @param {string | undefined} only */
  const cards = (kind, only) => {
    if (only) return [section(kind, prefix, only, signal), pastHolds(kind, only, signal)];
    return lock || election ? [] : [section(kind, prefix, only, signal)];
  };
  return { element: h("div", "stack", header, ...cards("locks", lock), ...cards("elections", election)) };
}

/**
 * @param {"locks" | "elections"} kind @param {string} prefix
 * @param {string | undefined} only a name that replaces the prefix @param {AbortSignal} signal
 */
function section(kind, prefix, only, signal) {
  const body = h("div");
  /** @param {import("./rights.js").Range} range */
  const isListable = (range) => isPrefix(range) || isSingle(range);
  const ranges = () => (only ? [{ from: only, end: `${only}\0` }] : allowed("lock", prefix));
  const listable = () => ranges().filter(isListable);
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
    return h("article", { class: "lock", "data-id": id }, heading(lock), claims(lock, limit, now, signal), more);
  };
  const load = async () => {
    const locks = await pages.load();
    const title = kind === "locks" ? "No lock is held" : "No election has a leader";
    const scope = isAdmin() ? prefix && "with this prefix" : "among the names that you may lock";
    const none = locks.length === 0 && empty(title, only ? h("span", "", "with the name ", name(only)) : scope);
    const omitted = ranges().filter((range) => !isListable(range));
    const notes = omitted.map((range) => h("footer", "muted", "Enter a prefix to see ", describeRange(range, "names")));
    update(body, ...locks.map(block), none, pages.footer(now), ...notes);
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
  const id = fromJson(lock.name);
  const history = h("a", { href: href("locks", lock.mode ? { lock: id } : { election: id }) }, "History");
  return h("header", "row", h("h3", "", name(id)), kind, queue, history);
}

/**
 * What a holder or waiter has requested.
 * @param {Lock} lock @param {import("./api.js").Holder} claim
 */
function terms({ mode, permits = 1 }, claim) {
  const share = permits > 1 ? plural(claim.take, "permit") : mode && claim.mode;
  const set = claim.name_count > 1 && `in a set of ${count(claim.name_count)} locks`;
  return [share, set, claim.delay_ms > 0 && `delay ${exactDuration(claim.delay_ms)}`].filter(Boolean).join(", ");
}

/**
 * What becomes of the lock without `holder`, by the rule of Locks::has_room().
 * @param {Lock} lock @param {import("./api.js").Holder} holder @param {boolean} waits as breaksWait()
 */
function succession({ mode, permits = 1, holders, delayed, waiters: [next] }, holder, waits) {
  const others = [...holders, ...delayed].filter(({ token }) => token !== holder.token);
  const kept = holders.length > 1 ? `${plural(holders.length - 1, "other holder")} will keep it. ` : "";
  const delay = holder.delay_ms > 0 && `delay of ${exactDuration(holder.delay_ms)}`;
  if (!next) return `${kept}Nobody is queued.${delay ? ` A ${delay} ${waits ? "applies" : "starts"}.` : ""}`;
  const fits = mode === "shared" || others.reduce((sum, { take }) => sum + take, next.take) <= permits;
  if (others.length > 0 && !(next.mode === mode && fits)) return `${kept}The next in the queue must go on waiting.`;
  const condition = next.name_count > 1 ? ", if its other locks are free" : "";
  const when = [waits && "when this holder has stopped", delay && `after a ${delay}`].filter(Boolean).join(", and ");
  return `${kept}The next in the queue can take it ${when || "at once"}${condition}.`;
}

/** @param {Lock} lock @param {import("./api.js").Holder} holder @param {AbortSignal} signal */
async function effectOfBreak(lock, holder, signal) {
  const job = lock.mode ? await getNamed("jobs", fromJson(lock.name), signal, { limit: kRunSearchMax }) : null;
  const isLastAttempt = job?.runs.some((run) => run.outcome === "running" && run.no_retry);
  const waits = await breaksWait(signal);
  const last = "This run of the job allows no retry. It stays undone, and the callers that wait for it give up.";
  return `${isLastAttempt ? last : succession(lock, holder, waits)} ${aftermath(waits)}`;
}

/**
 * The names of the locks that were granted together, which share their token.
 * @param {import("./api.js").Holder} holder @param {AbortSignal} signal
 */
async function namesInSet({ session, token }, signal) {
  const held = (await getLease(session, signal))?.held.filter(({ election }) => !election) ?? [];
  const names = held.slice(0, kSetSearchMax).map((lock) => fromJson(lock.name));
  const locks = await Promise.all(names.map((id) => getNamed("locks", id, signal)));
  return names.filter((_, index) => locks[index]?.holders.some((other) => other.token === token));
}

/** @param {import("./api.js").Holder} holder @param {AbortSignal} signal */
function lostSet(holder, signal) {
  const list = h("ul", "set");
  /** @param {string[]} names */
  const show = (names) => {
    const unknown = holder.name_count - names.length;
    update(list, ...names.map((id) => h("li", "", name(id))), unknown > 0 && muted(`${count(unknown)} not shown`));
  };
  namesInSet(holder, signal).then(show, () => show([]));
  return h("div", "", `The holder loses its whole set of ${count(holder.name_count)} locks:`, list);
}

/** @param {Lock} lock @param {import("./api.js").Holder} holder @param {AbortSignal} signal */
function askToBreak(lock, holder, signal) {
  const id = fromJson(lock.name);
  const run = () => breakLock(lock.mode ? "locks" : "elections", id, holder.token).then(() => "Broken");
  const subject = h("p", "", name(id), muted(" is held by "), processLink(holder, holder.session));
  const set = holder.name_count > 1 && lostSet(holder, signal);
  const advice = h("p", "muted");
  effectOfBreak(lock, holder, signal)
    .catch(() => "The effect on the queue is unknown.")
    .then((effect) => advice.append(effect));
  return act(lock.mode ? "Break this lock?" : "Depose this leader?", "Break", run, subject, set, advice);
}

/** @param {Lock} lock @param {import("./api.js").Holder} former */
function askToEndWait(lock, former) {
  const kind = lock.mode ? "locks" : "elections";
  const run = () => breakLock(kind, fromJson(lock.name), former.token, true).then(() => "Ended");
  const advice = h("p", "muted", "If this former holder still works, the next one works beside it.");
  return act("End the wait?", "End", run, processLink(former, former.session), advice);
}

/** @param {Lock} lock @param {number} limit @param {() => void} refresh @param {AbortSignal} signal */
function claims(lock, limit, refresh, signal) {
  /** @param {import("./api.js").Holder} row */
  const breaker = (row) => {
    /** @param {import("./api.js").Holder[]} list */
    const isIn = (list) => isAdmin() && list.some(({ token }) => token === row.token);
    if (isIn(lock.delayed)) return button("End the wait", () => askToEndWait(lock, row).then(refresh), "quiet danger");
    return isIn(lock.holders) && button("Break", () => askToBreak(lock, row, signal).then(refresh), "quiet danger");
  };
  const title = lock.mode ? "Holder" : "Leader";
  const rows = [
    ...lock.holders.slice(0, limit).map((holder) => ({ ...holder, place: badge("good", title) })),
    ...lock.delayed.slice(0, limit).map((former) => ({ ...former, delay_ms: 0, place: badge("warn", waitOf(former)) })),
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
