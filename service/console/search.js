// The keys whose names contain a text. It takes the tree's place, and has its methods.

import { kMatchesPerPage, searchKeys } from "./api.js";
import { empty, h, name, update } from "./dom.js";
import { size, timestamp } from "./format.js";
import { allowed } from "./rights.js";
import { Pages, chained, href, refreshing } from "./view.js";

/** @typedef {import("./bytes.js").Bytes} Bytes */

// A search can scan every key, so it is hardly repeated.
const kRefreshMs = 5 * 60_000;

export class Search {
  #body = h("nav", { class: "tree matches", "aria-label": "Keys" });
  /** @type {Bytes | undefined} */
  #selected;
  #render = () => {};

  /** @param {Bytes} prefix @param {Bytes} find @param {AbortSignal} signal */
  constructor(prefix, find, signal) {
    const readable = () => allowed("read", prefix);
    const pages = new Pages(chained(readable, kMatchesPerPage, (range, at) => searchKeys(range, find, at, signal)));
    /** @param {{key: Bytes, size?: number}} match */
    const item = ({ key, size: bytes }) => {
      const link = { class: "node", href: href("keys", { prefix, find, key }) };
      const figure = bytes !== undefined && h("span", "usage", size(bytes));
      const current = key === this.#selected && "true";
      return h("li", { "data-id": key }, h("a", { ...link, "aria-current": current }, name(key), figure));
    };
    const load = async () => {
      const matches = await pages.load();
      const none = matches.length === 0 && empty("No keys", "No name contains this text.");
      const age = h("footer", "muted small", "As of ", timestamp(new Date().toISOString()));
      this.#render = () => update(this.#body, none || h("ul", "", ...matches.map(item)), pages.footer(now), age);
      this.#render();
    };
    const { problem, now } = refreshing(signal, load, { body: this.#body, everyMs: kRefreshMs });
    this.reload = now;
    this.elements = [problem, this.#body];
  }

  /** @param {Bytes | undefined} key */
  select(key) {
    this.#selected = key;
    this.#render();
  }

  /** @param {Bytes} key */
  focus(key) {
    [...this.#body.querySelectorAll("a")].find((link) => link.parentElement?.dataset.id === key)?.focus();
  }
}
