// The events view: the latest changes of a prefix, past and as they happen, or the cluster's events.
//
// A pause, a hidden tab and a lost connection all close the stream, which later resumes after the
// last revision received. Browsers allow six connections to a host across all tabs, so hidden tabs
// must not keep theirs.

import { ownStatus, watch } from "./api.js";
import { fromJson } from "./bytes.js";
import {
  badge, button, empty, fill, h, muted, name, notice, pageHeader, switcher, table, text, update,
} from "./dom.js";
import { clock, count, plural } from "./format.js";
import { ApiError, childOf } from "./request.js";
import { allowed, describeRange, isAdmin } from "./rights.js";
import { timeline } from "./timeline.js";
import { preview } from "./value.js";
import { failure, filterForm, href, isForbidden, kLateMs, sleep } from "./view.js";

/** @typedef {import("./api.js").Change} Change */
/** @typedef {import("./rights.js").Range} Range */
/** @typedef {Change & {received?: Date}} Received `received` is missing for past changes. */

const kRowsMax = 200;
const kRenderMs = 250;
const kRetryMsMin = 500;
const kRetryMsMax = 5000;
const kClusterEventsShown = 50;

/** @type {import("./dom.js").Column<Received>[]} */
const kColumns = [
  { label: "Key", cell: ({ key }) => h("a", { href: href("keys", { key: fromJson(key) }) }, name(fromJson(key))) },
  { label: "Event", cell: ({ type }) => badge(type === "put" ? "info" : "bad", type) },
  { label: "Value", cell: ({ type, value }) => type === "put" && preview(fromJson(value)) },
  { label: "Revision", class: "number", cell: (change) => String(change.mod_revision) },
  { label: "Received", class: "number", cell: ({ received }) => muted(received ? clock(received) : "earlier") },
];

/** @type {import("./view.js").View} */
export function eventsView({ prefix = "", from, of }, signal) {
  const parts = switcher("Events of", [
    { label: "Keys", href: href("events", { prefix }), current: !of },
    { label: "Cluster", href: href("events", { prefix, of: "cluster" }), current: Boolean(of) },
  ]);
  if (of) {
    const events = h("section", "card", ...timeline(kClusterEventsShown, signal));
    return { element: h("div", "stack", pageHeader("Events"), parts, events) };
  }
  const ranges = allowed("read", prefix);
  const range = ranges.find((other) => other.from === from) ?? ranges[0];
  const choices = ranges.map((other) => {
    const label = describeRange(other, "keys");
    return { label, href: href("events", { prefix, from: other.from }), current: other === range };
  });
  const header = pageHeader("Events", filterForm("events", { prefix }, { prefix: "Key prefix" }));
  const feed = range ? new Feed(range, signal).elements : [h("div", "card", empty("No keys that you may read"))];
  return { element: h("div", "stack", header, parts, !isAdmin() && switcher("Your keys", choices), ...feed) };
}

/**
 * The changes in the revisions after `after` through `through`, oldest first. A watch cannot run
 * backwards, so this gives up, with null, if there are many more than the list can show.
 * @param {Range} range @param {number} after @param {number} through @param {AbortSignal} signal
 * @returns {Promise<Change[] | null>}
 */
function changesBetween(range, after, through, signal) {
  const control = childOf(signal);
  /** @type {Change[]} */
  let changes = [];
  let revisions = 0;
  return new Promise((resolve, reject) => {
    /** @param {{revision: number, events: Change[]}} message */
    const onRevision = ({ revision, events }) => {
      if (control.signal.aborted) return;
      if (revision <= through && events.length > 0) {
        changes = changes.concat(events).slice(-kRowsMax);
        revisions++;
      }
      if (revision < through && revisions <= 4 * kRowsMax) return;
      resolve(revision < through ? null : changes);
      control.abort();
    };
    watch(range, after, control.signal, onRevision, "20ms").catch(reject);
  });
}

/**
 * The changes through a revision, newest first, in parts that reach ever further back.
 * @param {Range} range @param {number} through @param {AbortSignal} signal
 */
async function* pastChanges(range, through, signal) {
  const oldest = Math.max(0, (await ownStatus(signal)).compact_revision - 1);
  for (let span = kRowsMax; through > oldest; ) {
    const after = Math.max(oldest, through - span);
    const changes = await changesBetween(range, after, through, signal);
    span = changes ? 4 * span : Math.ceil((through - after) / 4);
    if (!changes) continue;
    through = after;
    yield changes.reverse();
  }
}

class Feed {
  #range;
  #signal;
  /** Aborted to end the current stream or wait. */
  #attempt;
  /** Aborted when no more past changes are wanted. */
  #past;
  #paused = false;
  /**
   * Everything up to this revision was received; null before the first message.
   * @type {number | null}
   */
  #after = null;
  /**
   * Not yet drawn, oldest first.
   * @type {Received[]}
   */
  #pending = [];
  #total = 0;
  #state = h("span", { role: "status" });
  #counter = h("span", "muted");
  #toggle = button("Pause", () => this.#setPaused(!this.#paused));
  #problem = h("div", "slot");
  #gap = h("div", "slot");
  #table = table([], () => "", kColumns);
  #empty = empty("No events", "Changes of keys appear here as they happen.");

  /** @param {Range} range @param {AbortSignal} signal */
  constructor(range, signal) {
    this.#range = range;
    this.#past = childOf(signal);
    this.#signal = signal;
    this.#attempt = childOf(signal);
    const controls = h("div", "row", this.#toggle, button("Clear", () => this.#clear()));
    const header = h("header", "row spread", h("div", "row", this.#state, this.#counter), controls);
    this.elements = [this.#problem, this.#gap, h("section", "card events", header, this.#table, this.#empty)];
    document.addEventListener("visibilitychange", () => this.#attempt.abort(), { signal });
    update(this.#state, badge("plain", "Connecting"));
    this.#render();
    this.#run();
  }

  /** @param {boolean} paused */
  #setPaused(paused) {
    this.#paused = paused;
    this.#toggle.textContent = paused ? "Resume" : "Pause";
    update(this.#state, badge("plain", paused ? "Paused" : "Connecting"));
    this.#attempt.abort();
    this.#render();
  }

  #clear() {
    this.#past.abort();
    this.#pending = [];
    this.#total = 0;
    fill(this.#table.tBodies[0]);
    fill(this.#gap);
    this.#render();
  }

  async #run() {
    let retryMs = kRetryMsMin;
    while (!this.#signal.aborted) {
      this.#attempt.abort();
      this.#attempt = childOf(this.#signal);
      const { signal } = this.#attempt;
      if (this.#paused || document.hidden) {
        await sleep(60_000, signal);
        continue;
      }
      let live = false;
      let late = 0;
      const onLate = () => {
        live = false;
        update(this.#state, badge("plain", "No answer"));
      };
      const error = await watch(this.#range, this.#after, signal, ({ revision, events }) => {
        if (!live) {
          update(this.#state, badge("good", "Live"));
          update(this.#problem);
        }
        if (this.#after === null) this.#showPast(events.length > 0 ? revision - 1 : revision);
        live = true;
        clearTimeout(late);
        late = setTimeout(onLate, kLateMs);
        retryMs = kRetryMsMin;
        this.#receive(revision, events);
      }).catch((/** @type {unknown} */ reason) => reason);
      clearTimeout(late);
      if (signal.aborted) continue;
      this.#onFailure(error);
      await sleep(retryMs, signal);
      retryMs = Math.min(2 * retryMs, kRetryMsMax);
    }
  }

  /** @param {number} through the revision after which the stream began */
  async #showPast(through) {
    const { signal } = this.#past;
    try {
      for await (const changes of pastChanges(this.#range, through, signal)) {
        if (signal.aborted) break;
        const shown = changes.slice(0, Math.max(0, kRowsMax - this.#total));
        this.#table.tBodies[0].append(...table(shown, () => "", kColumns).tBodies[0].rows);
        this.#total += shown.length;
        this.#render();
        if (this.#total >= kRowsMax) break;
      }
    } catch (error) {
      const isOver = signal.aborted || (error instanceof ApiError && error.code === "compacted");
      const cause = error instanceof Error && text(error.message);
      if (!isOver) fill(this.#gap, notice("warn", "Earlier events are missing", cause));
    }
    this.#past.abort();
    this.#render();
  }

  /** @param {unknown} error */
  #onFailure(error) {
    update(this.#state, badge("warn", "Reconnecting"));
    if (error instanceof ApiError && ["compacted", "futureRevision"].includes(error.code)) {
      const cause = `The history after revision ${this.#after} is no longer available. The list continues from now.`;
      fill(this.#gap, notice("warn", "Some events are missing", cause));
      this.#after = null;
      this.#past.abort();
      return;
    }
    update(this.#problem, failure(error));
    if (isForbidden(error)) this.#setPaused(true);
  }

  /** @param {number} revision @param {import("./api.js").Change[]} changes */
  #receive(revision, changes) {
    this.#after = revision;
    if (changes.length === 0) return;
    if (this.#pending.length === 0) setTimeout(() => this.#render(), kRenderMs);
    const received = new Date();
    for (const change of changes.slice(-kRowsMax)) this.#pending.push({ ...change, received });
    this.#pending.splice(0, this.#pending.length - kRowsMax);
    this.#total += changes.length;
  }

  #render() {
    const body = this.#table.tBodies[0];
    body.prepend(...table(this.#pending.reverse(), () => "", kColumns).tBodies[0].rows);
    this.#pending = [];
    while (body.rows.length > kRowsMax) {
      if (body.lastElementChild?.contains(document.activeElement)) this.#toggle.focus({ preventScroll: true });
      body.deleteRow(-1);
    }
    this.#table.hidden = this.#total === 0;
    this.#empty.hidden = this.#total > 0 || !this.#past.signal.aborted;
    const all = this.#total >= kRowsMax ? `Last ${count(kRowsMax)} events` : plural(this.#total, "event");
    this.#counter.textContent = this.#past.signal.aborted ? all : "Reading the history…";
  }
}
