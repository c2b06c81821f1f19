// The events view: the latest changes of a prefix, as they happen.
//
// A pause, a hidden tab and a lost connection all close the stream, which later resumes after the
// last revision received. Browsers allow six connections to a host across all tabs, so hidden tabs
// must not keep theirs.

import { watch } from "./api.js";
import { fromJson } from "./bytes.js";
import { badge, button, empty, fill, h, muted, name, notice, pageHeader, table, update } from "./dom.js";
import { clock, count, plural } from "./format.js";
import { ApiError, childOf } from "./request.js";
import { preview } from "./value.js";
import { failure, href, isForbidden, prefixForm, sleep } from "./view.js";

/** @typedef {import("./api.js").Change & {received: Date}} Received */

const kRowsMax = 200;
const kRenderMs = 250;
const kRetryMsMin = 500;
const kRetryMsMax = 5000;

/** @type {import("./dom.js").Column<Received>[]} */
const kColumns = [
  { label: "Key", cell: ({ key }) => h("a", { href: href("keys", { key: fromJson(key) }) }, name(fromJson(key))) },
  { label: "Event", cell: ({ type }) => badge(type === "put" ? "info" : "bad", type) },
  { label: "Value", cell: ({ type, value }) => type === "put" && preview(fromJson(value)) },
  { label: "Revision", class: "number", cell: (change) => String(change.mod_revision) },
  { label: "Received", class: "number", cell: ({ received }) => muted(clock(received)) },
];

/** @type {import("./view.js").View} */
export function eventsView({ prefix = "" }, signal) {
  const feed = new Feed(prefix, signal);
  const header = pageHeader("Events", prefixForm("events", prefix, "Key prefix"));
  return { element: h("div", "stack", header, ...feed.elements) };
}

class Feed {
  #prefix;
  #signal;
  /** Aborted to end the current stream or wait. */
  #attempt;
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
  #empty = empty("No events yet", "Changes of keys appear here as they happen.");

  /** @param {string} prefix @param {AbortSignal} signal */
  constructor(prefix, signal) {
    this.#prefix = prefix;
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
      const error = await watch(this.#prefix, this.#after, signal, ({ revision, events }) => {
        if (!live) {
          update(this.#state, badge("good", "Live"));
          update(this.#problem);
        }
        live = true;
        retryMs = kRetryMsMin;
        this.#receive(revision, events);
      }).catch((/** @type {unknown} */ reason) => reason);
      if (signal.aborted) continue;
      this.#onFailure(error);
      await sleep(retryMs, signal);
      retryMs = Math.min(2 * retryMs, kRetryMsMax);
    }
  }

  /** @param {unknown} error */
  #onFailure(error) {
    update(this.#state, badge("warn", "Reconnecting"));
    if (error instanceof ApiError && ["compacted", "futureRevision"].includes(error.code)) {
      const cause = `The history after revision ${this.#after} is no longer available. The list continues from now.`;
      fill(this.#gap, notice("warn", "Some events are missing", cause));
      this.#after = null;
      return;
    }
    update(this.#problem, failure(error, "Enter a prefix that you may read, such as your application's."));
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
    this.#empty.hidden = this.#total > 0;
    const all = plural(this.#total, "event");
    this.#counter.textContent = this.#total > kRowsMax ? `Last ${count(kRowsMax)} of ${all}` : all;
  }
}
